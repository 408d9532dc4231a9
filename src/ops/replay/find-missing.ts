import { OutboxError } from '../../errors.ts'
import { readMemory, readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { isDone, isGivenUp, placeInHold, stateOf } from '../../ledger/state.ts'
import { mayTake } from '../../ledger/taken-types.ts'
import { eachAtOnce } from '../../pool.ts'
import type { PendingRow } from '../../table/read-row.ts'
import type { CheckedSystem } from '../system.ts'
import type { ReplayOptions } from './replay-options.ts'
import { firstDelivery, identityOf } from './select-row.ts'
import { walkTable } from './walk-table.ts'

/**
 * Returns the handlers that have not finished an event, or why it is not sent. `too-old`: the ledger may have forgotten
 * it. `other-type`: no handler takes its type.
 */
export type FindMissing = (row: PendingRow) => Promise<Missing>
type Missing = readonly string[] | 'too-old' | 'other-type' | 'dead' | 'discarded'

/** Reads the consumer's ledger. Throws `INVALID_USE` if it is empty. */
export async function openLedger(
  system: CheckedSystem,
  tableName: string,
  options: ReplayOptions,
): Promise<FindMissing> {
  const { dynamo, clock } = system
  const { handlers = [] } = options
  const memory = await readMemory(dynamo, tableName)
  if (memory === undefined)
    throw new OutboxError(
      'INVALID_USE',
      `The ledger table ${tableName} is empty, so it does not show which handlers have finished. Replay without \`missing\` (--missing) to run all of them.`,
    )
  const names = [...new Set([...handlers, ...handlers.map(unhandled)])]
  const read = async (id: string): Promise<readonly LedgerRow[]> => {
    const rows = await readRows(
      { client: dynamo, tableName, clock },
      names.map((name) => ({ id, name })),
    )
    return rows.filter((row) => row !== undefined)
  }
  const newest = options.type === undefined ? await sampleLedger(system, options, read) : undefined
  return async (row) => {
    const { id, type } = identityOf(row)
    const takers = handlers.filter((name) => mayTake(newest?.get(name)?.takes, type))
    if (takers.length === 0) return 'other-type'
    return decideMissing(takers, await read(id), firstDelivery(row) < clock.now() - memory)
  }
}

/** The ledger's name for "no handler of this consumer". */
const unhandled = (name: string): string => name.replace(/\/.*/, '/-')

function decideMissing(handlers: readonly string[], rows: readonly LedgerRow[], isOld: boolean): Missing {
  const rowOf = (name: string) => rows.find((row) => row.name === name)
  const states = handlers.map((name) => {
    const own = rowOf(name)
    // An event that had no handler is a dead letter of all of them.
    const row = own ?? rowOf(unhandled(name))
    if (stateOf(row) === 'discarded') return 'discarded'
    if (isDone(own)) return 'done'
    if (isGivenUp(row) || placeInHold(row) !== undefined) return 'dead'
    return own === undefined && isOld ? 'too-old' : 'missing'
  })
  const missing = handlers.filter((_, n) => states[n] === 'missing')
  if (missing.length > 0) return missing
  return (['too-old', 'dead', 'discarded'] as const).find((state) => states.includes(state)) ?? []
}

/** Of each type, so many events are looked up from the start of the scan, and so many of the newest. */
const SAMPLE = 10
const READS_AT_ONCE = 8

/** Returns a recent ledger row of each handler. It says which types the handler took then. */
async function sampleLedger(
  system: CheckedSystem,
  options: ReplayOptions,
  read: (id: string) => Promise<readonly LedgerRow[]>,
): Promise<ReadonlyMap<string, LedgerRow>> {
  const samples = new Map<string, readonly { readonly id: string; readonly at: number }[]>()
  const visit = async (row: PendingRow): Promise<boolean> => {
    const { id, type } = identityOf(row)
    const all = [...(samples.get(type) ?? []), { id, at: firstDelivery(row) }]
    const latest = all.slice(SAMPLE).sort((one, other) => other.at - one.at)
    samples.set(type, [...all.slice(0, SAMPLE), ...latest.slice(0, SAMPLE)])
    return true
  }
  const anyTime = { from: 0, to: Number.POSITIVE_INFINITY }
  await walkTable(system, { ...options, ...anyTime, dryRun: true }, { stop: new AbortController(), visit })
  const newest = new Map<string, LedgerRow>()
  await eachAtOnce([...samples.values()].flat(), READS_AT_ONCE, async ({ id }) => {
    // Only a claim sets the lease.
    for (const row of await read(id)) if (row.lease > (newest.get(row.name)?.lease ?? 0)) newest.set(row.name, row)
  })
  return newest
}
