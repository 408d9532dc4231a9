import { omitUndefined } from '../../base/members.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import { countSince, meanGap, type Series } from '../../ledger/format/series.ts'
import { deferralOf, isClaimed, lastDue } from '../../ledger/format/state.ts'
import { intervalOf } from '../../ledger/rate-limits/dynamo-limits.ts'
import { failureKind } from '../failure-kind.ts'
import { FAILING_TOO_LONG_MS, hasFailed, type OpenEvent, OVERDUE_ATTEMPTS, wasPostponed } from './open-events.ts'

/*
 * Detects that most calls of a rate-limited handler are failing. The usual check for repeated failures is too slow
 * here: each retry goes to the end of the backlog, so it can take hours before any event has failed often enough.
 * `status` reads only unfinished events and cannot count successful calls, so it infers the failure rate in four ways:
 *
 * 1. Compare the failed attempts with the number of calls that the rate limit allowed in the same period.
 * 2. Do the same for calls that used up no attempt, as with `retryLater` or a commit that IAM denied.
 * 3. Look for a stored streak of consecutive failures. This also works for a handler that is far below its limit.
 * 4. Compare the crashes with the handler's scheduled calls. Rule 3 misses crashes, because they reset the streak.
 *
 * Rules 2 and 3 do not apply if the handler may just be using `retryLater` to poll for something.
 */

/** Summarizes the events whose last handler call failed, and whose retry is now waiting in a rate limit's backlog. */
export type FailedWaits = {
  readonly count: number
  /**
   * How many of these events were deferred without using up an attempt, as with `retryLater`. They are also counted in
   * `PlannedWaits.putOff`. Absent if there are none.
   */
  readonly putOff?: number
  /** The time of the earliest failure among these events, in epoch milliseconds. */
  readonly since: number
  /** The most frequent error. `example` is the id of an event that failed with it. */
  readonly failure: string
  readonly example: string
  /**
   * The number of different errors, if `failure` is not the only one.
   * @hidden
   */
  readonly errors?: number
  /**
   * True if more than half of the handler's recent calls failed. A handler that only polls with `retryLater` does not
   * count as failing.
   */
  readonly isMost: boolean
}

/** One handler under one rate limit. */
export type LimitedHandler = {
  readonly limit: Rate
  /** The handler's events in the rate limit's backlog. `retries` contains its other unfinished events. */
  readonly waits: readonly OpenEvent[]
  readonly retries: readonly OpenEvent[]
  /** The combined backlog of all handlers that share the rate limit. `isSample` is true if this list is incomplete. */
  readonly line: readonly OpenEvent[]
  readonly isSample: boolean
}

const MIN_FAILED_ATTEMPTS = 5
const MIN_CALLS = 10
/**
 * The time window for detecting that a rate-limited handler's calls are failing, if the usual window of one minute
 * contains too few calls.
 */
const OUTAGE_MS = 600_000
/**
 * A backlog's call rate is estimated from the calls that are scheduled for the next minute. If the rate limit is so low
 * that there are fewer than this many, later calls are included too.
 */
const MIN_TURNS = 50

/**
 * Summarizes the failures in a rate-limited handler's backlog. Returns undefined if none of its waiting events has
 * failed.
 */
export function judgeFailedWaits(handler: LimitedHandler, now: number): FailedWaits | undefined {
  const failed = handler.waits.filter(({ error }) => error !== undefined)
  const kinds = [...Map.groupBy(failed, ({ error = '' }) => failureKind(error)).values()]
  const main = kinds.sort((a, b) => b.length - a.length)[0]?.[0]
  if (main?.error === undefined) return undefined

  const rules = [mostAttemptsFail, mostCallsCrash]
  if (!mayBePolling(handler, now)) rules.push(mostCallsAreDeferred, hasFailureStreak)
  return {
    count: failed.length,
    ...omitUndefined({ putOff: failed.filter(({ row }) => wasPostponed(row, now)).length || undefined }),
    since: failed.reduce((first, one) => Math.min(first, one.row.errors?.[0]?.at ?? callsOf(one).since), now),
    failure: main.error,
    example: main.entry.id,
    ...(kinds.length > 1 && { errors: kinds.length }),
    isMost: rules.some((rule) => rule(handler, now)),
  }
}

/**
 * Whether more than half of the handler's recent calls were failed attempts. It tests several time windows, one from
 * each failure until now. In a single long window, earlier hours of success could hide a new outage.
 */
function mostAttemptsFail(handler: LimitedHandler, now: number): boolean {
  const isFailed = ({ error, row }: OpenEvent): boolean => error !== undefined && hasFailed(row, now)
  if (!handler.waits.some(isFailed)) return false

  const perMs = callsPerMs(handler, now)
  const newestFirst = handler.line
    .filter(isFailed)
    .map(failedAt)
    .sort((a, b) => b - a)
  return newestFirst.some((at, n) => {
    const failures = n + 1
    const calls = Math.max(FAILING_TOO_LONG_MS, now - at) * perMs
    return failures >= MIN_FAILED_ATTEMPTS && failures > calls / 2
  })
}

function mostCallsAreDeferred(handler: LimitedHandler, now: number): boolean {
  const events = eventsOf(handler)
  if (!events.some(({ row }) => deferralOf(row) !== undefined)) return false

  const failed = events.filter(({ error, row }) => error !== undefined || deferralOf(row) !== undefined).map(callsOf)
  const perMs = callsPerMs(handler, now)
  const windowMs = Math.max(FAILING_TOO_LONG_MS, MIN_CALLS / perMs)
  const recent = failed.reduce((sum, calls) => sum + countSince(calls, now - windowMs), 0)
  return failed.some(({ since }) => now - since > FAILING_TOO_LONG_MS) && recent > (windowMs * perMs) / 2
}

function hasFailureStreak(handler: LimitedHandler, now: number): boolean {
  const nextCallAt = handler.waits.reduce((first, { row }) => Math.min(first, lastDue(row)), Number.POSITIVE_INFINITY)
  return eventsOf(handler).some(({ row: { streak } }) => {
    if (streak === undefined || streak.count < MIN_CALLS) return false
    // A successful call does not clear the stored streak of failures, so the streak may be outdated. Trust it only if
    // its last failure is recent. If the rate limit keeps the handler's next call far away, a failure up to `OUTAGE_MS`
    // ago still counts as recent.
    const quietMs = Math.max(FAILING_TOO_LONG_MS, 3 * meanGap(streak))
    const ageMs = now - streak.at
    const isNextCallFar = nextCallAt - now > quietMs
    const isCurrent = ageMs <= quietMs || (isNextCallFar && ageMs <= OUTAGE_MS)
    return isCurrent && streak.at - streak.since > FAILING_TOO_LONG_MS
  })
}

function mostCallsCrash({ waits }: LimitedHandler, now: number): boolean {
  const crashed = waits.filter(({ row, error }) => error !== undefined && isClaimed(row) && lastDue(row) > now)
  const recent = crashed.map(({ row }) => row.changed).filter((at) => at > now - OUTAGE_MS)
  const turns = waits.filter(({ row }) => lastDue(row) < now + OUTAGE_MS).length

  // Count the distinct minutes with crashes, because a single crash interrupts a whole batch and would look like many
  // failures.
  const minutes = new Set(recent.map((at) => Math.floor(at / FAILING_TOO_LONG_MS)))
  return minutes.size >= MIN_FAILED_ATTEMPTS && recent.length > turns / 2
}

/**
 * Whether the handler may be using `retryLater` to poll for something, rather than to wait out an outage. In a backlog,
 * the two look alike until an event is deferred for the third time. A few quick polls do not mean that most calls fail.
 */
function mayBePolling(handler: LimitedHandler, now: number): boolean {
  const deferrals = eventsOf(handler).flatMap(({ row }) => deferralOf(row) ?? [])
  const polls = deferrals.filter(({ isRequested }) => isRequested)
  const isOutage = polls.some(({ count, since }) => count >= OVERDUE_ATTEMPTS && now - since >= OUTAGE_MS)
  return polls.length > deferrals.length / 2 && !isOutage
}

const eventsOf = ({ waits, retries }: LimitedHandler): readonly OpenEvent[] => [...waits, ...retries]

/**
 * When the event last failed. If only the GSI item was read, it has no list of errors. Then use the ledger row's last
 * update, which is when the retry was scheduled.
 */
const failedAt = ({ row }: OpenEvent): number => (row.attempts > 0 ? row.errors?.at(-1)?.at : undefined) ?? row.changed

const callsOf = (event: OpenEvent): Series =>
  deferralOf(event.row) ?? { count: 1, since: failedAt(event), at: failedAt(event) }

/**
 * Estimates how many calls per millisecond the rate limit allows, from the scheduled times of the next waiting events.
 * The result can be above the configured rate if the limit applies per `key`. It can be below it if only a sample of
 * the backlog was read.
 */
function callsPerMs({ limit, line, isSample }: LimitedHandler, now: number): number {
  const ahead = line.flatMap(({ row }) => (lastDue(row) > now ? lastDue(row) - now : [])).sort((a, b) => a - b)
  const next = ahead.filter((ms, n) => n < MIN_TURNS || ms < FAILING_TOO_LONG_MS)
  const turnsPerMs = next.length / Math.max(FAILING_TOO_LONG_MS, next.at(-1) ?? 0)
  return isSample && turnsPerMs > 0 ? turnsPerMs : Math.max(turnsPerMs, 1 / intervalOf(limit))
}
