import { omitUndefined } from '../../base/members.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import { isClaimed, lastDue } from '../../ledger/format/state.ts'
import { rowKey } from '../../table/row.ts'
import type { Notice } from '../notice.ts'
import { nextRunOf } from '../planned-waits.ts'
import { type Retry, retryOf } from '../show/list-retries.ts'
import type { IndexedRow } from '../store/dynamo-outbox-rows.ts'
import type { Unchecked } from '../unchecked.ts'
import { readSentBack, sentBackNotes } from './after-pauses.ts'
import { type FailedWaits, judgeFailedWaits } from './failed-waits.ts'
import { FAILING_TOO_LONG_MS, isPlanned, type OpenEvent, OVERDUE_ATTEMPTS, wasPostponed } from './open-events.ts'
import { readOpenEvents } from './read-open-events.ts'

/**
 * A handler's normal backlog: the events that wait for a rate limit, or for their next page of work. Includes events
 * that are running after such a wait. Times are in epoch milliseconds.
 */
export type PlannedWaits = {
  readonly name: string
  /**
   * The rate limit that the events are waiting for. Absent if they are only between the pages of a paginated handler.
   */
  readonly limit?: Rate
  readonly count: number
  /** Set if more than `count` events are waiting. The other figures are then based on an unbiased sample. */
  readonly capped?: true
  /** How many of the events did not run when they were due. */
  readonly late: number
  /** When the oldest event began to wait. */
  readonly since: number
  /**
   * When the first waiting event is due. `lastAt` is when the last waiting event is due. Neither covers events that are
   * still queued behind a waiting event in its FIFO group.
   */
  readonly nextAt: number
  readonly lastAt: number
  /**
   * The id of one waiting event. For a paginated handler, `pages` is how many pages it has committed for that event.
   */
  readonly example: string
  readonly pages?: number
  /**
   * A summary of the waiting events whose last call failed, and whose retry now waits for the rate limit. After three
   * failed attempts, an event leaves this backlog, and `status` reports it under `handlers` instead.
   */
  readonly failed?: FailedWaits
  /** How many of the events have already run and were postponed without using an attempt, as after `retryLater`. */
  readonly putOff?: number
}

/** A retrying event. `isOverdue` is true once it has been failing long enough to need attention. */
export type JudgedRetry = Retry & { readonly isOverdue: boolean; readonly isLate: boolean }

/**
 * Tells whether an overdue outbox row of a worker is late for a harmless reason: its event, or another event in its
 * group, waits for a rate limit or for its next page of work.
 */
export type IsDelayExpected = (source: string, row: IndexedRow) => boolean

type RetriesAndWaits = {
  readonly retries: readonly JudgedRetry[]
  /** One summary for each handler and rate limit, with its events. */
  readonly planned: ReadonlyMap<PlannedWaits, readonly OpenEvent[]>
  readonly isDelayExpected: IsDelayExpected
  readonly notes: readonly Notice[]
}

/** The unfinished events of one ledger. `capped` contains the handlers whose waiting events were only sampled. */
type OpenEventLists = {
  readonly waits: readonly OpenEvent[]
  readonly retries: readonly OpenEvent[]
  readonly capped: ReadonlySet<string>
  /** The events that should have run by now. */
  readonly late: ReadonlySet<OpenEvent>
}

/** An event is late if it has not run this long after it was due. */
export const LATE_MS = 120_000

/**
 * Splits a ledger's unfinished events into retries and expected waits. A wait is expected if it is for a rate limit or
 * a paginated handler's next page.
 */
export async function readRetriesAndWaits(ledger: LedgerTable, unchecked: Unchecked): Promise<RetriesAndWaits> {
  const { events, capped } = await readOpenEvents(ledger, unchecked)
  for (const name of capped)
    unchecked.add(`most waiting events of ${name}, because there are so many: \`list\` with --state retrying has all`)

  const now = ledger.clock.now()
  const missed = events.map((event) => ({ event, due: dueOf(event) })).filter(({ due }) => now - due > LATE_MS)
  const sentBack = await readSentBack(ledger, missed)
  const late = new Set(missed.map(({ event }) => event)).difference(sentBack)

  const retries = events.filter((event) => !isPlanned(event))
  const listed = { waits: events.filter(isPlanned), retries, capped, late }
  const backlogs = Map.groupBy(listed.waits, ({ entry, plan }) => JSON.stringify([entry.name, plan?.limit]))
  return {
    retries: retries.map((event) => ({ ...judgeRetry(event, now), isLate: late.has(event) })),
    planned: new Map(Array.from(backlogs.values(), (waits) => [summarize(waits, listed, now), waits])),
    isDelayExpected: explainsRows(listed),
    notes: sentBackNotes(sentBack, now),
  }
}

function judgeRetry(event: OpenEvent, now: number): Omit<JudgedRetry, 'isLate'> {
  return {
    ...retryOf(event.entry, event.row),
    ...omitUndefined({ reason: event.error }),
    isOverdue: isOverdue(event, now),
  }
}

/** A single `retryLater` delay that lasts longer than this needs attention, even if the handler may only be polling. */
const LONGEST_POLL_MS = 600_000

function isOverdue({ entry, row, isPolled }: OpenEvent, now: number): boolean {
  if (row.attempts >= OVERDUE_ATTEMPTS) return true
  if (isPolled) return now - row.changed > LONGEST_POLL_MS
  if (row.turn === undefined && row.paged === undefined) return now - entry.since > FAILING_TOO_LONG_MS

  // With a rate limit or pages of work, a healthy event can be old, so its age says nothing. Instead, report it if it
  // has run several times without committing a page, or if its first failure is more than a minute old.
  const runsSinceLastPage = row.runs - (row.paged?.runs ?? 0)
  const failedAt = row.errors?.[0]?.at ?? row.changed
  return runsSinceLastPage >= OVERDUE_ATTEMPTS || now - failedAt > FAILING_TOO_LONG_MS
}

/**
 * When an event should run next. If the ledger row of a planned wait is claimed, both the lease and the due time must
 * have passed. The lease alone is not enough: after a crash, it can expire long before the rate limit allows the retry.
 */
function dueOf(event: OpenEvent): number {
  const { row } = event
  if (!isPlanned(event)) return nextRunOf(row) ?? 0
  return Math.max(lastDue(row), isClaimed(row) ? row.lease : 0)
}

const pagesOf = ({ plan }: OpenEvent): number => plan?.pages ?? 0

/**
 * Summarizes the waiting events of one handler and rate limit. For a paginated handler, `example` is the event with the
 * most committed pages.
 */
function summarize(waits: readonly OpenEvent[], listed: OpenEventLists, now: number): PlannedWaits {
  const { entry, plan } = waits.reduce((most, one) => (pagesOf(one) > pagesOf(most) ? one : most))
  const dueTimes = waits.map(({ row }) => lastDue(row)).sort((a, b) => a - b)

  return {
    name: entry.name,
    count: waits.length,
    late: waits.filter((event) => listed.late.has(event)).length,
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
  listed: OpenEventLists,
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

/**
 * Returns a check for whether a worker's outbox row is late only because its event or group waits for a rate limit or
 * for its next page of work.
 *
 * If only a sample of a backlog was read, most waiting events are unknown. The check then passes every row from that
 * backlog's sources. This hides no outage, because a stalled backlog is detected from the sample.
 */
function explainsRows({ waits, capped }: OpenEventLists): IsDelayExpected {
  const events = waits.flatMap(({ entry: { id, name, event } }) => (event === undefined ? [] : { id, ...event, name }))
  const partitions = new Set(
    events.map(({ source, id, key = id, group }) =>
      group === undefined ? rowKey({ source, key }).pk : rowKey({ source, group, sequence: 0 }).pk,
    ),
  )
  const sampled = new Set(events.flatMap(({ name, source }) => (capped.has(name) ? source : [])))
  return (source, { pk }) => partitions.has(pk) || sampled.has(source)
}
