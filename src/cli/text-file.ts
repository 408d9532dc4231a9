import { readFileSync } from 'node:fs'
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { usageError } from './io.ts'

/**
 * Reads a user's text file: UTF-8, or UTF-16 with a byte order mark, as PowerShell's `>` writes it. Throws a usage error
 * for any other encoding, because a guess could silently change the text.
 */
export function readTextFile(path: string): string {
  const text = decode(path, readFileSync(path))
  // UTF-16 of ASCII text is also valid UTF-8, with a NUL beside each character.
  if (text.includes('\0'))
    throw usageError(
      `${path} contains NUL characters. It may be UTF-32, or UTF-16 without a byte order mark, which PowerShell's >> appends. Save the file as UTF-8.`,
    )

  return text
}

function decode(path: string, bytes: Uint8Array): string {
  const encoding = getBOMEncoding(bytes) ?? 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    throw usageError(
      `${path} is not valid ${encoding.toUpperCase()}. It may have another encoding, such as Windows-1252. Save the file as UTF-8.`,
    )
  }
}
