import { omitUndefined } from '../../base/options.ts'
import { intervalOf } from '../../ledger/dynamo-limits.ts'
import type { Deferral, Rate } from '../../ledger/ledger-row.ts'
import { countSince, meanGap, type Series } from '../../ledger/series.ts'
import { deferralOf, isClaimed, lastDue } from '../../ledger/state.ts'
import { failureKind } from '../failure-kind.ts'
import { hasFailed, type OpenEvent, OVERDUE_ATTEMPTS, OVERDUE_MS, wasPostponed } from './open-events.ts'

/*
 * Detects that most calls of a rate-limited handler are failing. A retry waits at the end of the backlog, so every call
 * could fail for hours before any event is overdue. Successful calls leave nothing in the GSI `open`, so the failure
 * rate is inferred in four ways:
 *
 * 1. Compare the failed attempts with the number of calls that the limit allowed in the same period.
 * 2. Do the same for calls that failed without using up an attempt, as with `retryLater` or a commit that IAM denied.
 * 3. Look for a stored streak of consecutive failures. This also covers a handler that uses little of its limit.
 * 4. Compare the crashes with the handler's own rate-limit turns, because a crash resets the streak.
 *
 * Rules 2 and 3 do not apply to a handler that may only be polling with `retryLater`.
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
/** The time window for detecting an outage when the usual window of one minute contains too few calls. */
const OUTAGE_MS = 600_000
/** Minimum number of upcoming scheduled calls used to estimate the call rate of a slow backlog. */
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
    isMost: rules.some((rule) => rule(handler, now)),
  }
}

/**
 * Whether more than half of the recent calls were failed attempts. It checks the period from each failure until now.
 * With one long window, earlier hours of success could hide a new outage.
 */
function mostAttemptsFail(handler: LimitedHandler, now: number): boolean {
  const isFailed = ({ error, row }: OpenEvent): boolean => error !== undefined && hasFailed(row, now)
  if (!handler.waits.some(isFailed)) return false
  const perMs = callsPerMs(handler, now)
  const newestFirst = handler.line
    .filter(isFailed)
    .map(failedAt)
    .sort((a, b) => b - a)
  return newestFirst.some(
    (at, n) => n + 1 >= MIN_FAILED_ATTEMPTS && n + 1 > (Math.max(OVERDUE_MS, now - at) * perMs) / 2,
  )
}

function mostCallsAreDeferred(handler: LimitedHandler, now: number): boolean {
  const events = eventsOf(handler)
  if (!events.some(({ row }) => deferralOf(row) !== undefined)) return false
  const failed = events.filter(({ error, row }) => error !== undefined || deferralOf(row) !== undefined).map(callsOf)
  const perMs = callsPerMs(handler, now)
  const windowMs = Math.max(OVERDUE_MS, MIN_CALLS / perMs)
  const recent = failed.reduce((sum, calls) => sum + countSince(calls, now - windowMs), 0)
  return failed.some(({ since }) => now - since > OVERDUE_MS) && recent > (windowMs * perMs) / 2
}

function hasFailureStreak(handler: LimitedHandler, now: number): boolean {
  const nextCallAt = handler.waits.reduce((first, { row }) => Math.min(first, lastDue(row)), Number.POSITIVE_INFINITY)
  return eventsOf(handler).some(({ row: { streak } }) => {
    if (streak === undefined || streak.count < MIN_CALLS) return false
    // A successful call does not clear the stored failure streak, so the streak may be outdated. Trust it if its last
    // failure is recent. Allow up to `OUTAGE_MS` if the rate limit has not let this handler run again.
    const quietMs = Math.max(OVERDUE_MS, 3 * meanGap(streak))
    const isCurrent = now - streak.at <= quietMs || (nextCallAt - now > quietMs && now - streak.at <= OUTAGE_MS)
    return isCurrent && streak.at - streak.since > OVERDUE_MS
  })
}

function mostCallsCrash({ waits }: LimitedHandler, now: number): boolean {
  const crashed = waits.filter(({ row, error }) => error !== undefined && isClaimed(row) && lastDue(row) > now)
  const recent = crashed.map(({ row }) => row.changed).filter((at) => at > now - OUTAGE_MS)
  const turns = waits.filter(({ row }) => lastDue(row) < now + OUTAGE_MS).length
  // Count the distinct minutes with crashes, because a single crash interrupts a whole batch and would look like many
  // failures.
  const minutes = new Set(recent.map((at) => Math.floor(at / OVERDUE_MS)))
  return minutes.size >= MIN_FAILED_ATTEMPTS && recent.length > turns / 2
}

/**
 * Whether the handler's deferrals may be normal polling with `retryLater`, rather than an outage. In a backlog the two
 * look alike at first, because each event's first call is deferred.
 *
 * It counts as polling if the handler requested most deferrals, and no polled event is overdue. An event is overdue
 * after either:
 * - more than a minute of deferrals, as it would be without a rate limit. If the handler chooses its delays, time in
 * the backlog does not count.
 * - three deferrals, and ten minutes since the first.
 */
function mayBePolling(handler: LimitedHandler, now: number): boolean {
  const deferrals = eventsOf(handler).flatMap(({ row }) => deferralOf(row) ?? [])
  const polls = deferrals.filter(({ isRequested }) => isRequested)
  const isOverdue = ({ count, since, at, pollMs = at - since }: Deferral): boolean =>
    pollMs > OVERDUE_MS || (count >= OVERDUE_ATTEMPTS && now - since >= OUTAGE_MS)
  return polls.length > deferrals.length / 2 && !polls.some(isOverdue)
}

const eventsOf = ({ waits, retries }: LimitedHandler): readonly OpenEvent[] => [...waits, ...retries]

/**
 * When the event last failed. Items from the GSI contain no errors, so fall back to the row's last update, which is
 * when the retry was scheduled.
 */
const failedAt = ({ row }: OpenEvent): number => (row.attempts > 0 ? row.errors?.at(-1)?.at : undefined) ?? row.changed

const callsOf = (event: OpenEvent): Series =>
  deferralOf(event.row) ?? { count: 1, since: failedAt(event), at: failedAt(event) }

/**
 * Estimates the call rate from the due times of the next waiting events. The result can be above the configured rate if
 * the limit applies per `key`, or below it if the backlog was only sampled.
 */
function callsPerMs({ limit, line, isSample }: LimitedHandler, now: number): number {
  const ahead = line.flatMap(({ row }) => (lastDue(row) > now ? lastDue(row) - now : [])).sort((a, b) => a - b)
  const next = ahead.filter((ms, n) => n < MIN_TURNS || ms < OVERDUE_MS)
  const turnsPerMs = next.length / Math.max(OVERDUE_MS, next.at(-1) ?? 0)
  return isSample && turnsPerMs > 0 ? turnsPerMs : Math.max(turnsPerMs, 1 / intervalOf(limit))
}
