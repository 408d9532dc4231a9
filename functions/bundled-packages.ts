import { readFile } from 'node:fs/promises'
import { join } from 'node:path'

type LockEntry = { readonly name: string; readonly version: string; readonly license: string }

const PACKAGE_FOLDER = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/

/** Groups files by the folder of their installed package, and leaves out the project's own files. */
export function groupByPackage(files: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const byFolder = Map.groupBy(files.toSorted(), (file) => PACKAGE_FOLDER.exec(file.replaceAll('\\', '/'))?.[0] ?? '')
  byFolder.delete('')
  return byFolder
}

/**
 * Returns a `package-lock.json` that lists this package and those that `files` belong to, because vulnerability
 * scanners cannot recognize packages inside a bundle.
 *
 * The project's own lock file marks them as `dev`, which scanners ignore. The root has no name, or they would report it
 * as another package.
 */
export async function renderLockFile(files: readonly string[]): Promise<string> {
  const own = await readEntry(join(import.meta.dirname, '..'))
  const packages: Record<string, Partial<LockEntry>> = { '': {}, [`node_modules/${own.name}`]: own }

  for (const folder of groupByPackage(files).keys())
    packages[folder.slice(folder.indexOf('node_modules/'))] = await readEntry(folder)

  return `${JSON.stringify({ lockfileVersion: 3, packages }, null, 2)}\n`
}

async function readEntry(folder: string): Promise<LockEntry> {
  const { name, version, license } = JSON.parse(await readFile(join(folder, 'package.json'), 'utf8'))
  return { name, version, license }
}
