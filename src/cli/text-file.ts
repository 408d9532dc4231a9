import { type Flaw, readUserFile } from '../console/loader/user-file.ts'
import { usageError } from './io.ts'

/** Reads a text file in UTF-8 or UTF-16. Throws a usage error that names its flaw, unless that is `tolerated`. */
export function readTextFile(path: string, tolerated: readonly Flaw[] = []): string {
  const { text, fault } = readUserFile(path, ['utf-16', ...tolerated])
  if (fault !== undefined) throw usageError(fault)
  return text
}
