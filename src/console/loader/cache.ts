import { hash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'

/** Returns the stored result for a file if its `inputs` are the same. Otherwise computes it, and replaces the old one. */
export type Cache = <Result>(file: string, inputs: unknown, compute: () => Result) => Result

/** A cache on disk, in the `node_modules` where `entry` finds tsx. */
export function createCache(entry: string): Cache {
  const candidates = createRequire(entry).resolve.paths('tsx') ?? []
  const modules = candidates.find((folder) => existsSync(join(folder, 'tsx')))
  if (modules === undefined) return (_file, _inputs, compute) => compute()

  const folder = join(modules, '.cache', 'dynamodb-outbox')
  return (file, inputs, compute) => {
    const path = join(folder, hash('sha256', file))
    // The checksum covers the result too, because two processes may write at once.
    const checksumOf = (result: unknown): string => hash('sha256', JSON.stringify([inputs, result]))

    try {
      const stored = JSON.parse(readFileSync(path, 'utf8'))
      if (stored.checksum === checksumOf(stored.result)) return stored.result
    } catch {
      // The entry is missing or incomplete.
    }

    const result = compute()
    try {
      mkdirSync(folder, { recursive: true })
      writeFileSync(path, JSON.stringify({ checksum: checksumOf(result), result }), { mode: 0o600 })
    } catch {
      // The folder may be read-only.
    }

    return result
  }
}
