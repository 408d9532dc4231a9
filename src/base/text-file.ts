import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'

export type TextFile = {
  /** The content, without byte order marks. */
  readonly text: string
  readonly encoding: 'UTF-8' | 'UTF-16' | 'Windows-1252'
  /** Set if the encoding had to be guessed, so that some characters may be wrong. */
  readonly warning?: string
}

/**
 * Reads a user's text file, and detects its encoding. On Windows, editors may add a byte order mark or use a legacy
 * code page, and PowerShell's `>` writes UTF-16. Throws on file system errors, but never because of the content.
 */
export function readTextFile(path: string): TextFile {
  const { text: decoded, encoding } = decode(readFileSync(path))
  // Files that were concatenated have a byte order mark at the start of each part.
  const text = decoded.replaceAll('\0', '').replace(/^\uFEFF/gm, '')

  const guessed = (problem: string): TextFile => ({
    text,
    encoding,
    warning: `${path} ${problem}. Characters outside ASCII may be wrong. Save the file as UTF-8.`,
  })
  // NUL characters suggest mixed encodings. For example, PowerShell's `>>` appends UTF-16 to a UTF-8 file.
  if (decoded.includes('\0')) return guessed('seems to be partly UTF-16, or UTF-32')
  if (encoding === 'Windows-1252') return guessed('is not valid UTF-8, and was read as Windows-1252')
  return { text, encoding }
}

function decode(bytes: Buffer): TextFile {
  const utf16 = utf16Variant(bytes)
  if (utf16 !== undefined) return { text: new TextDecoder(utf16).decode(bytes), encoding: 'UTF-16' }
  if (isUtf8(bytes)) return { text: bytes.toString(), encoding: 'UTF-8' }
  // Decode line by line, so that one pasted comment in another encoding does not garble the other lines.
  const lines = bytes.toString('latin1').split('\n')
  return { text: lines.map((line) => decodeLine(Buffer.from(line, 'latin1'))).join('\n'), encoding: 'Windows-1252' }
}

/**
 * Detects UTF-16 by its byte order mark, or by a zero among the first two bytes, which occurs if the first character is
 * ASCII.
 */
function utf16Variant([first, second]: Buffer): 'utf-16le' | 'utf-16be' | undefined {
  if ((first === 0xfe && second === 0xff) || first === 0) return 'utf-16be'
  if ((first === 0xff && second === 0xfe) || second === 0) return 'utf-16le'
  return undefined
}

function decodeLine(line: Buffer): string {
  // Without `stream`, some versions of Node decode Latin-1 instead, which has no € and no curly quotes.
  return isUtf8(line) ? line.toString() : new TextDecoder('windows-1252').decode(line, { stream: true })
}
