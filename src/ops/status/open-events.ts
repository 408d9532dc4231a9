import { omitUndefined } from '../../base/options.ts'
import { readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerRow, Rate } from '../../ledger/ledger-row.ts'
import { behindHandler, type OpenEntry } from '../../ledger/list-open.ts'
import { hasWaited, isActive, isClaimed, isKeptForever, lastDue, stateOf } from '../../ledger/state.ts'
import { failureBeforeTurn, headwayOf, plannedWait, rateOf } from '../planned-waits.ts'
import { NEEDS_ROWS } from '../show/list-retries.ts'
import { openEntries } from '../store/open-lists.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'

/*
 * Reads the retrying and waiting events of a ledger at a bounded cost. The index lists them cheaply, but only the full row
 * says whether an event waits for a rate limit or a page, and why it failed before. So a sample of full rows is read, and
 * the other events of the same handler are assumed to be like them.
 */

/** What an event waits for: a turn under `limit`, or otherwise its next page. */
type Plan = { readonly limit?: Rate; readonly pages?: number }

export type OpenEvent = {
  readonly entry: OpenEntry
  /** The full row if it was read. Otherwise its item in the index. */
  readonly row: LedgerRow
  /** Undefined if the event waits for neither a turn nor a page. */
  readonly plan: Plan | undefined
  /** Why its last call failed, if it now waits for a turn. */
  readonly error: string | undefined
}

/** An event needs attention once it has been failing for this long, or has used up this many attempts. */
export const OVERDUE_MS = 60_000
export const OVERDUE_ATTEMPTS = 3

/** For each handler. A shard is sorted by a hash, so its first entries are an even sample. */
const MAX_PLANNED_IN_SHARD = 1000
/** For each handler and purpose. */
const MAX_ROWS = 500
const CONCURRENT_ROWS = 100

/** Whether `status` reports the event as part of a backlog, and not as a retry. */
export const isPlanned = ({ plan, row }: OpenEvent): boolean => plan !== undefined && row.attempts < OVERDUE_ATTEMPTS

/** Whether an event that waits for its turn has thrown or crashed. After a crash, its row stays claimed until it is due. */
export const hasFailed = (row: LedgerRow, now: number): boolean =>
  row.attempts > 0 || (isClaimed(row) && lastDue(row) > now)

/** Whether it has run without using up an attempt. Earlier rounds and pages count as runs too, so such rows are left out. */
export const wasPostponed = (row: LedgerRow, now: number): boolean =>
  row.runs > 0 && row.round === 0 && !isKeptForever(row) && !isClaimed(row) && !hasFailed(row, now)

/** Reads at most 1,000 full rows and about 8,000 planned waits for each handler. `capped`: the handlers that have more waits. */
export async function readOpenEvents(
  ledger: LedgerTable,
  unchecked: Unchecked,
): Promise<{ readonly events: readonly OpenEvent[]; readonly capped: ReadonlySet<string> }> {
  const events: OpenEvent[] = []
  const capped = new Set<string>()
  /** The index is sorted by shard, then by handler. This counts the planned waits of the current handler in the current shard. */
  let range = { end: '', planned: 0 }
  const sampler = createSampler(ledger, unchecked, (event) => {
    events.push(event)
    if (isPlanned(event)) range.planned += 1
  })
  /** Stops at a range with too many waits, and returns the cursor that skips the rest of it. */
  const readFrom = async (after: string | undefined): Promise<string | undefined> => {
    for await (const entry of openEntries(ledger, { list: 'retrying', after }, unchecked)) {
      const end = behindHandler(entry)
      if (end !== range.end) {
        await sampler.flush()
        range = { end, planned: 0 }
      }
      if (range.planned >= MAX_PLANNED_IN_SHARD) {
        capped.add(entry.name)
        return end
      }
      await sampler.add(entry)
    }
    return undefined
  }
  let cursor = await readFrom(undefined)
  while (cursor !== undefined) cursor = await readFrom(cursor)
  await sampler.flush()
  return { events, capped }
}

/** Why the full row of an event is needed. Undefined if the index and the `known` plan of similar events say enough. */
function purposeOfRead(
  row: LedgerRow,
  known: Plan | undefined,
  since: number,
  now: number,
): 'plan' | 'error' | undefined {
  if (known !== undefined)
    return known.limit !== undefined && (row.runs > 0 || hasFailed(row, now)) ? 'error' : undefined
  const mayHaveWaited = hasWaited(row) || (row.attempts < OVERDUE_ATTEMPTS && now - since > OVERDUE_MS)
  return mayHaveWaited ? 'plan' : undefined
}

type Sampler = {
  /** Reports the event at once, or queues it for a batch read of its full row. */
  readonly add: (entry: OpenEntry) => Promise<void>
  /** Reads and reports the queued events. */
  readonly flush: () => Promise<void>
}

function createSampler(ledger: LedgerTable, unchecked: Unchecked, report: (event: OpenEvent) => void): Sampler {
  const queued: OpenEntry[] = []
  const reads = new Map<string, number>()
  /** Waits of one handler with the same stored reason have the same plan. */
  const plans = new Map<string, Plan>()
  const planKey = ({ name, failure }: LedgerRow): string => `${name} ${failure}`
  /** The last error that was read for each handler: one of a failed attempt, and one of a call that used up none. */
  const errors = new Map<string, string>()
  const errorKey = (row: LedgerRow): string => `${row.name} ${hasFailed(row, ledger.clock.now())}`

  const reportRead = (entry: OpenEntry, row: LedgerRow): void => {
    const plan = planOf(row)
    const error = failureBeforeTurn(row)
    if (plan !== undefined && stateOf(row) === 'waiting')
      plans.set(planKey(row), plan.limit ? { limit: plan.limit } : plan)
    if (error !== undefined) errors.set(errorKey(row), error)
    report({ entry, row, plan, error })
  }

  const flush = async (): Promise<void> => {
    const entries = queued.splice(0)
    if (entries.length === 0) return
    const rows = await ifAllowed(readRows(ledger, entries), NEEDS_ROWS, unchecked)
    for (const [n, entry] of entries.entries()) {
      const row = rows === undefined ? entry.row : rows[n]
      // The index is eventually consistent, so the event may have finished.
      if (row !== undefined && isActive(row)) reportRead(entry, row)
    }
  }

  const add = async (entry: OpenEntry): Promise<void> => {
    const { name, row, since } = entry
    if (row === undefined) return
    const now = ledger.clock.now()
    const plan = hasWaited(row) ? plans.get(planKey(row)) : undefined
    const purpose = purposeOfRead(row, plan, since, now)
    const budget = `${name} ${purpose}`
    const used = reads.get(budget) ?? 0
    if (purpose === undefined || used === MAX_ROWS) {
      const hasError = purpose === 'error' && (hasFailed(row, now) || wasPostponed(row, now))
      return report({ entry, row, plan, error: hasError ? errors.get(errorKey(row)) : undefined })
    }
    reads.set(budget, used + 1)
    queued.push(entry)
    if (queued.length === CONCURRENT_ROWS) await flush()
  }
  return { add, flush }
}

function planOf(row: LedgerRow): Plan | undefined {
  const wait = plannedWait(row)
  const limit = wait === 'turn' && row.turn !== undefined ? rateOf(row.turn) : undefined
  return wait && omitUndefined({ limit, pages: headwayOf(row).pages })
}
