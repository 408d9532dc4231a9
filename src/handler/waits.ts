import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import type { CompleteLedger } from './complete-ledger.ts'
import { type AttemptDependencies, rateOf, type Task } from './task.ts'

/* Calculates the backoff for retries that do not count as failed attempts. */

/**
 * In a held group, one SQS message triggers the retries of all parked events, so its receive count says little about
 * any one event. The backoff therefore ignores this many receives. After that it slows down, so that the message does
 * not reach `maxReceiveCount` within 14 days.
 */
const SHARED_RECEIVES = 470
/**
 * How many receives the backoff ignores for a rate-limited handler, whose messages are redelivered several times even
 * when nothing fails.
 */
const TURN_RECEIVES = 10

/**
 * Returns the step of the exponential backoff, starting at 1.
 *
 * Normally that is the SQS receive count. Receives that were not failures are subtracted: those for earlier pages of a
 * paginated job, for a rate limit, or for other parked events. If the event has no SQS message of its own, the
 * handler's runs since its last committed page count too.
 *
 * Pass `claim` if the handler requested or caused the delay.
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
 * Returns when to retry an event after a failed ledger request, in epoch milliseconds. The delay is 5 seconds plus the
 * duration of the outage so far.
 *
 * `number` is the backoff step, which comes from the receive count. It only bounds the delay, because a message can
 * have many receives for other reasons, such as a rate limit.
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
