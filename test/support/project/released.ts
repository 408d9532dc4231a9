import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

/** Released code, from the git history. `npm test` must not use this: it also runs where there is no history. */

export const ROOT = join(import.meta.dirname, '../../..')

/** The release whose programs, stacks and manual must work with this checkout, and that can run beside it. */
export const LAST_RELEASE = '0.19.0'

/**
 * The commit of one release for each form of stored data, oldest first, with what sets it apart. Only the last one
 * runs in tests. The others run once, to make their dumps in test/e2e/upgrade/dumps.
 */
const COMMITS = new Map([
  // Row format 1, with hashed ids. The index `pending` has no `id`.
  ['0.1.0-first-build', 'cf28da94700fb10a41010f589020a1bc224f824f'],
  // Row format 1, with random ids. Dead letters are only in the DLQ.
  ['0.1.0-second-build', 'a1416037ee77b6bedf8b26f9cc3fe993fbe36faf'],
  // Row format 2. Dead letters, holds and pauses in the ledger, and named timers.
  ['0.1.0-third-build', '1dce0ea67a338187965bc3f13a3a32b38f05c8cb'],
  // Each consumer's handlers, where each row was sent, and the verifier's state.
  ['0.2.0', '4fcef0ae9aa40069df00eb04b5da3f6530d572ac'],
  // Rate limits, cursors, and the spans of a pause.
  ['0.3.0', 'fdd27bdf0a0c8a55bd075c60a9c73f8192bcb241'],
  // The first cursor, and each consumer's rate limits.
  ['0.4.0', '4c754112e1d154802f35bc50fca9c75e28d7a51d'],
  // A row's `deferral`.
  ['0.5.0', '164604695124e5081621c6c0c9a31af80c004bcf'],
  // Named replays.
  ['0.8.0', '215d6e04703414ed60438e1410e03b7c1e12b2b6'],
  // Other stack frames in stored errors. The verifier's checkpoint has no `searches`.
  ['0.15.0', 'e3b06db5dd5a370e3d1fa482be52abdb4f3186df'],
  // A hold for each handler. Dead letters without `'hold'`, and those of workers, hold nothing.
  ['0.16.6', '63e66766a5e53a04d792d5e6c77007f17b93c4fd'],
  // One hold for all handlers of a consumer, with a parked body for each handler, and the holds of workers.
  ['0.17.0', '118b278d603a27a213ab9102ea404d286cdf3074'],
  // Parked bodies that handlers share, timers with a group, the list of versions, and skipped events.
  ['0.18.0', '06fcaed7caf4e3d03e28710df161a7842977361b'],
  // Rows that stay 21 days, and all later attributes.
  ['0.19.0', '864d2d97cbaa7f08d9fec153fe92d7394e564906'],
] as const)
export const RELEASES = [...COMMITS.keys()]
export type Release = (typeof RELEASES)[number]

/** This release and all later ones. */
export const since = (first: Release): Release[] => RELEASES.slice(RELEASES.indexOf(first))

export const isSince = (first: Release, version: Release | 'main'): boolean =>
  version === 'main' || since(first).includes(version)

/** Inside the repository, so that released code finds the installed packages. Git ignores it. */
const PARENT = join(ROOT, '.vitest/released')

/** Writes all files of a release into a folder. */
export function extract(release: Release, folder: string): void {
  const commit = `${COMMITS.get(release)}`
  const archive = spawnSync('git', ['archive', commit], { cwd: ROOT, maxBuffer: 2 ** 26 })
  if (archive.status !== 0) {
    throw new Error(
      `This test needs the commit ${commit} (${release}) from the git history. Run it in a clone, after \`git fetch --unshallow\`.`,
      { cause: archive.error ?? String(archive.stderr) },
    )
  }
  execFileSync('tar', ['-x', '-f', '-'], { cwd: folder, input: archive.stdout })
}

/** The folder with the sources of a release. `main` is this checkout. */
export function folderOf(version: Release | 'main'): string {
  if (version === 'main') return ROOT
  const folder = join(PARENT, version)
  if (existsSync(folder)) return folder
  mkdirSync(PARENT, { recursive: true })
  const unfinished = mkdtempSync(`${folder}-`)
  extract(version, unfinished)
  try {
    renameSync(unfinished, folder)
  } catch (error) {
    // Another test may have been faster.
    rmSync(unfinished, { recursive: true })
    if (!existsSync(folder)) throw error
  }
  return folder
}

// biome-ignore lint/suspicious/noExplicitAny: the compiler does not see the types of released code
export type Untyped = any

/** Imports files of a version, and returns all their exports: `load('0.19.0', 'src/index.ts', 'src/ops/index.ts')`. */
export async function load(version: Release | 'main', ...files: string[]): Promise<Untyped> {
  const modules = await Promise.all(files.map((file) => import(pathToFileURL(join(folderOf(version), file)).href)))
  return Object.assign({}, ...modules)
}
