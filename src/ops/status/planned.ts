import { given } from '../../base/options.ts'
import { readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerRow, Rate } from '../../ledger/ledger-row.ts'
import { behindHandler, type OpenEntry } from '../../ledger/list-open.ts'
import { hasWaited, isActive, isClaimed, lastDue, stateOf } from '../../ledger/state.ts'
import { rowKey } from '../../table/row.ts'
import { failureBeforeTurn, headwayOf, plannedWait, rateOf } from '../planned-waits.ts'
import { NEEDS_ROWS, type Retry, retryOf } from '../show/list-retries.ts'
import type { IndexedRow } from '../store/dynamo-outbox-rows.ts'
import { openEntries } from '../store/open-lists.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { type FailedWaits, hasFailed, judgeFailedWaits, type Waiting, wasPutOff } from './failed-waits.ts'

/** The events of one handler that wait for a turn or a page, or run after such a wait. Times are in ms since 1970. */
export type PlannedWaits = {
  readonly name: string
  /** The rate limit under which they wait for their turns. Absent if they wait for their next page. */
  readonly limit?: Rate
  readonly count: number
  /** There are more than `count`. The other figures then come from an even sample. */
  readonly capped?: true
  /** Those that were not tried at their time. */
  readonly late: number
  /** When the oldest began to wait. */
  readonly since: number
  /** When the first and the last of them are due. Events behind them in their FIFO groups come later. */
  readonly nextAt: number
  readonly lastAt: number
  /** One of them, and the pages that it has written. */
  readonly example: string
  readonly pages?: number
  /** Those of `count` that have failed, so that it is their retry which waits. After three attempts, they are in `handlers`. */
  readonly failed?: FailedWaits
  /** Those of `count` that were tried before without using up an attempt, as after `retryLater`. */
  readonly putOff?: number
}

/** `isOverdue`: its trouble has lasted long enough to need attention. */
export type JudgedRetry = Retry & { readonly isOverdue: boolean }

/** Whether the outbox row of a worker is that of a planned wait, or stands behind one in its group. */
export type Explains = (source: string, row: IndexedRow) => boolean

type OpenEvents = {
  readonly retries: readonly JudgedRetry[]
  /** Each with its events. */
  readonly planned: ReadonlyMap<PlannedWaits, readonly Waiting[]>
  readonly explains: Explains
}

type Plan = Pick<PlannedWaits, 'limit' | 'pages'>
type Planned = Plan & Waiting

export const LATE_MS = 120_000
const OVERDUE_MS = 60_000
const OVERDUE_ATTEMPTS = 3
/** For each handler. A shard is sorted by a hash, so its first entries are an even sample. */
const MOST_PLANNED_IN_SHARD = 1000
const MOST_ROWS = 500
const ROWS_AT_ONCE = 100

/**
 * Reads the list `retrying` of a ledger, and tells planned waits from retries. For one handler, it reads at most 500 rows,
 * 500 more of events that have failed before their turn, and about 8,000 planned waits from the index.
 */
export async function readOpenEvents(ledger: LedgerTable, unchecked: Unchecked): Promise<OpenEvents> {
  const sorter = createSorter(ledger, unchecked)
  const capped = new Set<string>()
  /** Returns where to go on, if it has stopped at a backlog. */
  const readFrom = async (after: string | undefined): Promise<string | undefined> => {
    let [range, before] = ['', 0]
    for await (const entry of openEntries(ledger, { list: 'retrying', after }, unchecked)) {
      const end = behindHandler(entry)
      if (end !== range) {
        await sorter.flush()
        ;[range, before] = [end, sorter.planned.length]
      }
      if (sorter.planned.length - before >= MOST_PLANNED_IN_SHARD) {
        capped.add(entry.name)
        return end
      }
      await sorter.add(entry)
    }
    return undefined
  }
  for (let after = await readFrom(undefined); after !== undefined; ) after = await readFrom(after)
  await sorter.flush()
  for (const name of capped)
    unchecked.add(`most waiting events of ${name}, because there are so many: \`list\` with --state retrying has all`)
  const groups = Map.groupBy(sorter.planned, ({ entry, limit }) => JSON.stringify([entry.name, limit]))
  const now = ledger.clock.now()
  const failed = judgeFailedWaits(sorter.planned, capped, now)
  const planned = new Map(Array.from(groups.values(), (some) => [summarize(some, capped, now, failed(some)), some]))
  return { retries: sorter.retries, planned, explains: explainsRows(sorter.planned, capped) }
}

/** Beyond a sample, nothing says which rows of that source wait. The sample shows whether they are late. */
function explainsRows(planned: readonly Planned[], capped: ReadonlySet<string>): Explains {
  const events = planned.flatMap(({ entry: { id, name, event } }) =>
    event === undefined ? [] : { id, ...event, name },
  )
  const partitions = new Set(
    events.map(({ source, id, key = id, group }) =>
      group === undefined ? rowKey({ source, key }).pk : rowKey({ source, group, sequence: 0 }).pk,
    ),
  )
  const sampled = new Set(events.flatMap(({ name, source }) => (capped.has(name) ? source : [])))
  return (source, { pk }) => partitions.has(pk) || sampled.has(source)
}

/** Takes the entries of one handler between two calls of `flush`. */
function createSorter(ledger: LedgerTable, unchecked: Unchecked) {
  const retries: JudgedRetry[] = []
  const planned: Planned[] = []
  const rowsRead = new Map<string, number>()
  /** The last error that was read of each handler. It stands for those of the rows that are not read. */
  const errors = new Map<string, string>()
  /** Waits of one handler with the same stored reason have the same plan, so one row stands for all. */
  const plans = new Map<string, Plan>()
  const keyOf = ({ name, failure }: LedgerRow): string => `${name} ${failure}`
  let unread: OpenEntry[] = []

  const sort = (entry: OpenEntry, row: LedgerRow, plan: Plan | undefined): void => {
    const now = ledger.clock.now()
    const own = failureBeforeTurn(row)
    if (own !== undefined) errors.set(row.name, own)
    const error = plan?.limit && hasFailed(row, now) ? errors.get(row.name) : undefined
    if (plan !== undefined && row.attempts < OVERDUE_ATTEMPTS) planned.push({ ...plan, entry, row, error })
    else
      retries.push({ ...retryOf(entry, row), ...given({ reason: error }), isOverdue: isOverdue(row, entry.since, now) })
  }
  const flush = async (): Promise<void> => {
    const entries = unread
    unread = []
    const rows = entries.length === 0 ? [] : await ifAllowed(readRows(ledger, entries), NEEDS_ROWS, unchecked)
    for (const [n, entry] of entries.entries()) {
      const row = rows === undefined ? entry.row : rows[n]
      // The index is a moment old.
      if (row === undefined || !isActive(row)) continue
      const plan = planOf(row)
      if (plan !== undefined && stateOf(row) === 'waiting')
        plans.set(keyOf(row), plan.limit ? { limit: plan.limit } : plan)
      sort(entry, row, plan)
    }
  }
  const add = async (entry: OpenEntry): Promise<void> => {
    const { name, row, since } = entry
    if (row === undefined) return
    const known = hasWaited(row) ? plans.get(keyOf(row)) : undefined
    const now = ledger.clock.now()
    const mayHaveWaited = hasWaited(row) || (row.attempts < OVERDUE_ATTEMPTS && now - since > OVERDUE_MS)
    // Only its row has the error. Such reads are counted apart, so that they leave enough for the plans.
    const needsError = known?.limit !== undefined && hasFailed(row, now)
    const budget = `${name} ${needsError}`
    const read = rowsRead.get(budget) ?? 0
    if ((known !== undefined && !needsError) || !mayHaveWaited || read === MOST_ROWS) return sort(entry, row, known)
    rowsRead.set(budget, read + 1)
    if (unread.push(entry) === ROWS_AT_ONCE) await flush()
  }
  return { add, flush, retries, planned }
}

function planOf(row: LedgerRow): Plan | undefined {
  const wait = plannedWait(row)
  const limit = wait === 'turn' && row.turn !== undefined ? rateOf(row.turn) : undefined
  return wait && given({ limit, pages: headwayOf(row).pages })
}

/** Turns and pages take time without any trouble. After them, only the runs since then count. */
function isOverdue(row: LedgerRow, since: number, now: number): boolean {
  if (row.attempts >= OVERDUE_ATTEMPTS) return true
  if (row.turn === undefined && row.paged === undefined) return now - since > OVERDUE_MS
  const vainRuns = row.runs - (row.paged?.runs ?? 0)
  return vainRuns >= OVERDUE_ATTEMPTS || now - (row.errors?.[0]?.at ?? row.changed) > OVERDUE_MS
}

function summarize(
  all: readonly Planned[],
  capped: ReadonlySet<string>,
  now: number,
  failed: FailedWaits | undefined,
): PlannedWaits {
  const { entry, limit, pages } = all.reduce((most, one) => ((one.pages ?? 0) > (most.pages ?? 0) ? one : most))
  // The lease of a suspect ends before its turn. That of a run ends after it.
  const isLate = ({ row }: Planned): boolean => now - Math.max(lastDue(row), isClaimed(row) ? row.lease : 0) > LATE_MS
  const times = all.map(({ row }) => lastDue(row)).sort((a, b) => a - b)
  const putOff = all.filter(({ row }) => limit !== undefined && wasPutOff(row, now)).length
  return {
    name: entry.name,
    count: all.length,
    late: all.filter(isLate).length,
    since: all.reduce((first, one) => Math.min(first, one.entry.since), now),
    nextAt: times[0] ?? now,
    lastAt: times.at(-1) ?? now,
    example: entry.id,
    ...given({ limit, pages, failed, putOff: putOff || undefined, capped: capped.has(entry.name) || undefined }),
  }
}
