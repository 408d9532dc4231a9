import { spawnSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inject } from 'vitest'

const SCRIPT = join(import.meta.dirname, '../../examples/list-duplicates.mjs')

type Listing = { readonly code: number | null; readonly lines: readonly string[]; readonly err: string }

/** Runs the example script on the result of a search, or on a file's bytes. The period is in epoch milliseconds. */
export function listDuplicates(
  found: { readonly events: readonly object[]; readonly more?: boolean } | Buffer,
  { from, to }: { readonly from: number; readonly to: number },
  ...flags: readonly string[]
): Listing {
  const cwd = mkdtempSync(join(inject('testFiles'), 'duplicates-'))
  writeFileSync(join(cwd, 'events.json'), Buffer.isBuffer(found) ? found : JSON.stringify({ more: false, ...found }))

  const args = [SCRIPT, '--from', new Date(from).toJSON(), '--to', new Date(to).toJSON(), ...flags]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' })
  return { code: status, lines: stdout.split('\n').slice(0, -1), err: stderr }
}
