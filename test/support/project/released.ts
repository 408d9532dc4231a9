import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { TRIES_ALL } from '../../model/runs.ts'

/** Released code, from the git history. `npm test` must not use this: it also runs where there is no history. */

export const ROOT = join(import.meta.dirname, '../../..')

/**
 * The commit of each release, oldest first. Three builds have the version 0.1.0, and docs/operate/upgrading-from-0.1.md
 * says how they differ.
 */
const COMMITS = new Map([
  ['0.1.0-first-build', 'cf28da94700fb10a41010f589020a1bc224f824f'],
  ['0.1.0-second-build', 'a1416037ee77b6bedf8b26f9cc3fe993fbe36faf'],
  ['0.1.0-third-build', '1dce0ea67a338187965bc3f13a3a32b38f05c8cb'],
  ['0.2.0', '4fcef0ae9aa40069df00eb04b5da3f6530d572ac'],
  ['0.3.0', 'fdd27bdf0a0c8a55bd075c60a9c73f8192bcb241'],
  ['0.4.0', '4c754112e1d154802f35bc50fca9c75e28d7a51d'],
  ['0.5.0', '164604695124e5081621c6c0c9a31af80c004bcf'],
  ['0.6.0', '8a120234446956cc48fa4c8fd75cfa23e9a4c043'],
  ['0.7.0', 'b1071db17606be646e114c4c95b2d5062fd467db'],
  ['0.8.0', '215d6e04703414ed60438e1410e03b7c1e12b2b6'],
  ['0.9.0', '5cf58866f885b5e1b6197cc64f3a5f37865d3fd1'],
  ['0.10.0', '77254eac671284d55884229b5c254748c0b2c53d'],
  ['0.11.0', '3286c19d43f4a7a9d12c088aedca4fc2d128a8be'],
  ['0.12.0', '104a9d31d9dd74b22788377b82fec42203be290f'],
  ['0.13.0', '5e2dbe5b734b2b0d2590b26e9b9503558dc19ab5'],
  ['0.14.0', '703e9abec7f4e2566123ada3a2bee8bdec8b41b2'],
  ['0.15.0', 'e3b06db5dd5a370e3d1fa482be52abdb4f3186df'],
  ['0.16.0', 'ac1fe2be9b5cb51db3604c702532033fb599205d'],
  ['0.16.1', '78e3788eba1a875021a2a19e4296ddc94a98114f'],
  ['0.16.2', '0f0c08e0c248c95d8efe67c29218c94df4e7fc16'],
  ['0.16.3', '6abf6709876b80a252b605f0bb13009616550293'],
  ['0.16.4', '0d0a4a418757ddc45a4b9131795a402b0ae88777'],
  ['0.16.5', 'bb30b7a394a228c16cca15d3bceafeb5b803be69'],
  ['0.16.6', '63e66766a5e53a04d792d5e6c77007f17b93c4fd'],
] as const)
export const RELEASES = [...COMMITS.keys()]
export type Release = (typeof RELEASES)[number]

/** This release and all later ones. */
export const since = (first: Release): Release[] => RELEASES.slice(RELEASES.indexOf(first))

/** This release and the newest. */
export const firstAndNewest = (first: Release): Release[] => [...new Set([first, ...RELEASES.slice(-1)])]

/** The releases whose programs a test runs: all since `first`, or two in a sample. Never sample tests of stored data. */
export const programsSince = (first: Release): Release[] => (TRIES_ALL ? since(first) : firstAndNewest(first))

/** An upgrade and a rollback, as `[from, to]`, for this release and all later ones. */
export const bothWaysSince = (first: Release): (readonly [Release | 'main', Release | 'main'])[] =>
  since(first).flatMap((release) => [[release, 'main'] as const, ['main', release] as const])

/** Inside the repository, so that released code finds the installed packages. Git ignores it. */
const PARENT = join(ROOT, '.vitest/released')
const FILES = ['.ci', 'src', 'cdk', 'functions', 'cdk.json', 'package.json', 'tsconfig.json', 'tsdown.config.ts']

/** The folder with the sources of a release. `main` is this checkout. */
export function folderOf(version: Release | 'main'): string {
  if (version === 'main') return ROOT
  const folder = join(PARENT, version)
  if (existsSync(folder)) return folder
  const commit = `${COMMITS.get(version)}`
  const archive = spawnSync('git', ['archive', commit, ...FILES], { cwd: ROOT, maxBuffer: 2 ** 26 })
  if (archive.status !== 0) {
    throw new Error(
      `This test needs the commit ${commit} (${version}) from the git history. Run it in a clone, after \`git fetch --unshallow\`.`,
      { cause: archive.error ?? String(archive.stderr) },
    )
  }
  mkdirSync(PARENT, { recursive: true })
  const unfinished = mkdtempSync(`${folder}-`)
  execFileSync('tar', ['-x', '-f', '-'], { cwd: unfinished, input: archive.stdout })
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

/** Imports files of a version, and returns all their exports: `load('0.2.0', 'src/index.ts', 'src/ops/index.ts')`. */
export async function load(version: Release | 'main', ...files: string[]): Promise<Untyped> {
  const modules = await Promise.all(files.map((file) => import(pathToFileURL(join(folderOf(version), file)).href)))
  return Object.assign({}, ...modules)
}
