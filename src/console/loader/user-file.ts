import { readFileSync } from 'node:fs'
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'

/** A way in which an editor, a shell or a paste can spoil a text file. */
export type Flaw = 'invalid-bytes' | 'nul' | 'utf-16' | 'empty' | 'fence'

export type UserFile = {
  /** Without a byte order mark. */
  readonly text: string
  /** Names the file's first flaw that its reader cannot take, and says what to do. */
  readonly fault: string | undefined
}

const AS_UTF_8 = 'Save the file as UTF-8.'
const FENCE = /^\s*(```|~~~)|\n```/
/** A comment in a source file can contain a fence. */
const BLOCK_COMMENT = /\/\*.*?\*\//gs

/**
 * Reads a user's text file: UTF-8, or UTF-16 with a byte order mark, as PowerShell's `>` writes it. It guesses no other
 * encoding, because that could silently change the text. Throws only if the file cannot be read.
 */
export function readUserFile(path: string, tolerated: readonly Flaw[]): UserFile {
  const bytes = readFileSync(path)
  const encoding = getBOMEncoding(bytes) ?? 'utf-8'
  const text = new TextDecoder(encoding).decode(bytes)

  const flaws: readonly [Flaw, isPresent: boolean, cause: string][] = [
    [
      'invalid-bytes',
      !isValid(bytes, encoding),
      `is not valid ${encoding.toUpperCase()}. It may have another encoding, such as Windows-1252. ${AS_UTF_8}`,
    ],
    // UTF-16 of ASCII text is also valid UTF-8, with a NUL beside each character.
    [
      'nul',
      text.includes('\0'),
      `contains NUL characters. It may be UTF-32, or UTF-16 without a byte order mark, which PowerShell's >> appends. ${AS_UTF_8}`,
    ],
    ['utf-16', encoding !== 'utf-8', `is saved as UTF-16, which Node.js and esbuild cannot read. ${AS_UTF_8}`],
    ['empty', text.trim() === '', 'is empty.'],
    [
      'fence',
      FENCE.test(text.replace(BLOCK_COMMENT, '')),
      'has a Markdown code fence. Keep only what is between its two lines.',
    ],
  ]
  const [, , cause] = flaws.find(([flaw, isPresent]) => isPresent && !tolerated.includes(flaw)) ?? []
  return { text, fault: cause && `${path} ${cause}` }
}

function isValid(bytes: Uint8Array, encoding: string): boolean {
  try {
    new TextDecoder(encoding, { fatal: true }).decode(bytes)
    return true
  } catch {
    return false
  }
}
