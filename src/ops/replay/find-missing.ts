import { OutboxError } from '../../errors.ts'
import { readMemory, readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { isDone, isGivenUp, placeInHold } from '../../ledger/state.ts'
import { mayTake } from '../../ledger/taken-types.ts'
import { given } from '../../options.ts'
import { eachAtOnce } from '../../pool.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { type CheckedSystem, ledgerNamed } from '../system.ts'
import { type Choice, type Choose, takerOf } from './choose-handlers.ts'
import { type HandlerRow, readHandlers, staysDiscarded, unhandled } from './read-handlers.ts'
import type { ReplayOptions } from './replay-options.ts'
import { firstDelivery, identityOf } from './select-row.ts'
import { walkTable } from './walk-table.ts'

/**
 * Chooses the handlers that have not finished an event. `too-old`: the ledger may have forgotten it. `other-type`: no
 * handler takes its type. Throws `INVALID_USE` if the ledger is empty.
 */
export async function chooseMissing(system: CheckedSystem, tableName: string, options: ReplayOptions): Promise<Choose> {
  const { dynamo, clock } = system
  const { handlers = [] } = options
  const memory = await readMemory(dynamo, tableName)
  if (memory === undefined)
    throw new OutboxError(
      'INVALID_USE',
      `The ledger table ${tableName} is empty, so it does not show which handlers have finished. Replay without \`missing\` (--missing) to run all of them.`,
    )
  const ledger = ledgerNamed(system, tableName)
  const names = [...new Set([...handlers, ...handlers.map(unhandled)])]
  const read = async (id: string): Promise<readonly LedgerRow[]> => {
    const rows = await readRows(
      ledger,
      names.map((name) => ({ id, name })),
    )
    return rows.filter((row) => row !== undefined)
  }
  const newest = options.type === undefined ? await sampleLedger(system, options, read) : undefined
  return async (row) => {
    const { type } = identityOf(row)
    const takers = [...new Set(handlers)].filter((name) => mayTake(newest?.get(name)?.takes, type))
    if (takers.length === 0) return { takers: [], discarded: [], because: 'other-type' }
    return decideMissing(await readHandlers(ledger, takers, row), firstDelivery(row) < clock.now() - memory)
  }
}

function decideMissing(handlers: readonly HandlerRow[], isOld: boolean): Choice {
  const groups = Object.groupBy(handlers, (handler) => {
    const { own, row } = handler
    if (staysDiscarded(handler)) return 'discarded'
    if (isDone(own)) return 'done'
    if (isGivenUp(row) || placeInHold(row) !== undefined) return 'dead'
    return own === undefined && isOld ? 'too-old' : 'missing'
  })
  const { missing = [], discarded = [] } = groups
  const because =
    missing.length > 0 ? undefined : (['too-old', 'dead', 'discarded'] as const).find((why) => groups[why])
  return { takers: missing.map(takerOf), discarded: discarded.map(({ name }) => name), ...given({ because }) }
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
