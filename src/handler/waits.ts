import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import type { CompleteLedger } from './complete-ledger.ts'
import { type AttemptDependencies, rateOf, type Task } from './task.ts'

/* Calculates the backoff for retries that do not count as failed attempts. */

/**
 * How many receives the backoff ignores in a held group, where one SQS message triggers all parked events. Later
 * receives lengthen the backoff, so that the remaining ones last for 14 days.
 */
const SHARED_RECEIVES = 470
/**
 * How many receives the backoff ignores for a rate-limited handler, whose messages are redelivered several times even
 * when nothing fails.
 */
const TURN_RECEIVES = 10

/**
 * Returns the step of the exponential backoff: how many times the event has been delivered without progress.
 *
 * That is the SQS receive count, minus the receives due to paging, rate limiting or other parked events. For an event
 * without its own SQS message, handler runs count too. Both counts restart after each committed page of work. Pass
 * `claim` if the handler requested or caused the delay.
 */
export function backoffStep({ job, arrival: { receiveCount = 0, parked } }: Task, claim?: Claim): number {
  const paged = cursorOf(claim?.row) === undefined ? undefined : claim?.row?.paged
  const isShared = parked !== undefined && claim !== undefined
  const isSameMessage = paged !== undefined && paged.round === claim?.round && paged.receives <= receiveCount
  const forPages = isSameMessage ? paged.receives - 1 : 0
  const forTurns = rateOf(job) === undefined ? 0 : TURN_RECEIVES
  const runs = isShared || receiveCount === 0 ? (claim?.runs ?? 1) - (paged?.runs ?? 0) : 0
  return Math.max(1, runs, receiveCount - (isShared ? SHARED_RECEIVES : forPages + forTurns))
}

/** When each ledger's current outage began, as observed by this process, in epoch milliseconds. */
const outages = new WeakMap<CompleteLedger, number>()

/**
 * Returns when to retry an event after a failed ledger request, in epoch milliseconds. The delay grows with the
 * duration of the outage. The backoff step `number` only sets its minimum and maximum, because rate limits, paging and
 * crashes also raise the receive count.
 */
export function dueAfterOutage({ ledger, clock }: AttemptDependencies, number: number): number {
  const now = clock.now()
  const since = Math.min(now, outages.get(ledger) ?? now)
  outages.set(ledger, since)
  const ms = Math.min(waitSeconds(1) * 1000 + now - since, waitSeconds(number) * 1000)
  return now + Math.max(ms, yieldSeconds(number) * 1000)
}

/**
 * Resets the ledger's outage backoff. Call it once an attempt's result is stored. A successful claim is not enough,
 * because the next request could still fail.
 */
export function endOutage({ ledger }: AttemptDependencies): void {
  outages.delete(ledger)
}
