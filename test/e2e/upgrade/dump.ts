import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { RELEASES, type Release, ROOT, since } from '../../support/project/released.ts'

/*
 * A dump holds what one release stored: one line of JSON for each scene of the `stored-*.test.ts` files. Tests read it,
 * so that old code need not run on today's dependencies. This runs the named releases, and adds the scenes that their
 * dumps lack:
 *
 *   DUMP=0.17.0,0.18.0 npm run test:upgrade
 */

const DUMP = process.env['DUMP']?.split(',') ?? []
if (DUMP.some((name) => !RELEASES.some((release) => release === name)))
  throw new Error(
    `DUMP takes one or more of ${RELEASES.join(', ')}. Add a new release to test/support/project/released.ts.`,
  )

export const IS_DUMPING = DUMP.length > 0

/** The releases from `first` on whose dumps this run opens. */
export const dumpsSince = (first: Release): Release[] => since(first).filter((one) => !IS_DUMPING || DUMP.includes(one))

/** Returns a scene of a release's dump. `make` runs only with `DUMP`, and must return plain data or bytes. */
export async function dumped<Value>(release: Release, scene: string, make: () => Promise<Value>): Promise<Value> {
  const file = join(import.meta.dirname, 'dumps', `${release}.jsonl`)
  const lines = existsSync(file) ? readFileSync(file, 'utf8').trimEnd().split('\n') : []
  const found = lines.find((line) => line.startsWith(`[${JSON.stringify(scene)},`))
  if (found !== undefined) return JSON.parse(found, fromBase64)[1]
  if (!IS_DUMPING) throw new Error(`The dump lacks "${scene}". Run: DUMP=${release} npm run test:upgrade`)

  // Stored errors have stack frames, which name the folder of this checkout.
  const line = JSON.stringify([scene, await make()], toBase64).replaceAll(ROOT, '/var/task')
  mkdirSync(join(file, '..'), { recursive: true })
  writeFileSync(file, `${[...lines, line].sort().join('\n')}\n`)
  return JSON.parse(line, fromBase64)[1]
}

function toBase64(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const own = this[key]
  return own instanceof Uint8Array ? { base64: Buffer.from(own).toString('base64') } : value
}

function fromBase64(_: string, value: { readonly base64?: string } | null): unknown {
  return value?.base64 === undefined ? value : new Uint8Array(Buffer.from(value.base64, 'base64'))
}
