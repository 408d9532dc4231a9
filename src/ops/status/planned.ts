import { omitUndefined } from '../../base/options.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { Rate } from '../../ledger/ledger-row.ts'
import { isClaimed, lastDue } from '../../ledger/state.ts'
import { rowKey } from '../../table/row.ts'
import { type Retry, retryOf } from '../show/list-retries.ts'
import type { IndexedRow } from '../store/dynamo-outbox-rows.ts'
import type { Unchecked } from '../unchecked.ts'
import { type FailedWaits, judgeFailedWaits } from './failed-waits.ts'
import { isPlanned, type OpenEvent, OVERDUE_ATTEMPTS, OVERDUE_MS, readOpenEvents, wasPostponed } from './open-events.ts'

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

type RetriesAndWaits = {
  readonly retries: readonly JudgedRetry[]
  /** One summary for each handler and rate limit, with its events. */
  readonly planned: ReadonlyMap<PlannedWaits, readonly OpenEvent[]>
  readonly explains: Explains
}

/** The open events of one ledger. `capped`: the handlers of whose waits only a sample was listed. */
type Listed = {
  readonly waits: readonly OpenEvent[]
  readonly retries: readonly OpenEvent[]
  readonly capped: ReadonlySet<string>
}

/** An event is late if it has not run this long after it was due. */
export const LATE_MS = 120_000

/** Splits the open events of a ledger into retries, and planned waits for a turn or a page. */
export async function readRetriesAndWaits(ledger: LedgerTable, unchecked: Unchecked): Promise<RetriesAndWaits> {
  const { events, capped } = await readOpenEvents(ledger, unchecked)
  for (const name of capped)
    unchecked.add(`most waiting events of ${name}, because there are so many: \`list\` with --state retrying has all`)
  const now = ledger.clock.now()
  const listed = { waits: events.filter(isPlanned), retries: events.filter((event) => !isPlanned(event)), capped }
  const backlogs = Map.groupBy(listed.waits, ({ entry, plan }) => JSON.stringify([entry.name, plan?.limit]))
  return {
    retries: listed.retries.map((event) => judgeRetry(event, now)),
    planned: new Map(Array.from(backlogs.values(), (waits) => [summarize(waits, listed, now), waits])),
    explains: explainsRows(listed),
  }
}

function judgeRetry(event: OpenEvent, now: number): JudgedRetry {
  return {
    ...retryOf(event.entry, event.row),
    ...omitUndefined({ reason: event.error }),
    isOverdue: isOverdue(event, now),
  }
}

function isOverdue({ entry, row }: OpenEvent, now: number): boolean {
  if (row.attempts >= OVERDUE_ATTEMPTS) return true
  if (row.turn === undefined && row.paged === undefined) return now - entry.since > OVERDUE_MS
  // Time spent on turns and pages is not a failure, so the age of such an event says nothing.
  const runsSinceLastPage = row.runs - (row.paged?.runs ?? 0)
  const failedAt = row.errors?.[0]?.at ?? row.changed
  return runsSinceLastPage >= OVERDUE_ATTEMPTS || now - failedAt > OVERDUE_MS
}

/** A running event has until its lease ends. The lease of a suspect ends before its turn. */
function isLate({ row }: OpenEvent, now: number): boolean {
  return now - Math.max(lastDue(row), isClaimed(row) ? row.lease : 0) > LATE_MS
}

const pagesOf = ({ plan }: OpenEvent): number => plan?.pages ?? 0

/** `waits`: the events of one handler and rate limit. The one with the most pages is the example. */
function summarize(waits: readonly OpenEvent[], listed: Listed, now: number): PlannedWaits {
  const { entry, plan } = waits.reduce((most, one) => (pagesOf(one) > pagesOf(most) ? one : most))
  const dueTimes = waits.map(({ row }) => lastDue(row)).sort((a, b) => a - b)
  return {
    name: entry.name,
    count: waits.length,
    late: waits.filter((event) => isLate(event, now)).length,
    since: waits.reduce((first, one) => Math.min(first, one.entry.since), now),
    nextAt: dueTimes[0] ?? now,
    lastAt: dueTimes.at(-1) ?? now,
    example: entry.id,
    ...plan,
    ...(plan?.limit && failuresUnder(plan.limit, waits, listed, now)),
    ...(listed.capped.has(entry.name) && { capped: true }),
  }
}

function failuresUnder(
  limit: Rate,
  waits: readonly OpenEvent[],
  listed: Listed,
  now: number,
): Pick<PlannedWaits, 'failed' | 'putOff'> {
  const retries = listed.retries.filter(({ entry }) => entry.name === waits[0]?.entry.name)
  const line = listed.waits.filter(({ plan }) => plan?.limit?.name === limit.name)
  const isSample = line.some(({ entry }) => listed.capped.has(entry.name))
  return omitUndefined({
    failed: judgeFailedWaits({ limit, waits, retries, line, isSample }, now),
    putOff: waits.filter(({ row }) => wasPostponed(row, now)).length || undefined,
  })
}

/** If only a sample of a handler's waits was listed, all rows of their sources count as explained. The sample shows if they are late. */
function explainsRows({ waits, capped }: Listed): Explains {
  const events = waits.flatMap(({ entry: { id, name, event } }) => (event === undefined ? [] : { id, ...event, name }))
  const partitions = new Set(
    events.map(({ source, id, key = id, group }) =>
      group === undefined ? rowKey({ source, key }).pk : rowKey({ source, group, sequence: 0 }).pk,
    ),
  )
  const sampled = new Set(events.flatMap(({ name, source }) => (capped.has(name) ? source : [])))
  return (source, { pk }) => partitions.has(pk) || sampled.has(source)
}
