import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'

/**
 * Zips a prebuilt function with the list of its packages, which scanners read. The list stays inside the zip, because
 * in the user's repository it would cause Dependabot alerts that only our next release can fix.
 */
export async function zipFunction(folder: string): Promise<Uint8Array> {
  const list = join(folder, 'package-lock.json')
  return zip({
    'index.mjs': await readFile(join(folder, 'index.mjs')),
    // Tools that shrink `node_modules` can delete lock files.
    ...(existsSync(list) && { 'package-lock.json': await readFile(list) }),
  })
}

/** The fixed mtime makes the archive reproducible, and Lambda requires its files to be world-readable. */
export function zip(files: Record<string, Uint8Array>): Uint8Array {
  return zipSync(files, { os: 3, attrs: 0o100644 << 16, mtime: new Date(1980, 0, 2) })
}
