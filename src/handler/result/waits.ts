import { waitSeconds, yieldSeconds } from '../../base/backoff.ts'
import type { Claim } from '../../ledger/claim/decide-claim.ts'
import { cursorOf } from '../../ledger/format/state.ts'
import { type AttemptDependencies, rateOf, type Task } from '../task/task.ts'

/* Calculates the backoff for retries that do not count as failed attempts. */

/**
 * How many receives the backoff ignores for an event that has waited in the ledger behind a dead letter.
 * One SQS message triggers all such events of a group, so its receive count says little about any one of
 * them. Beyond this count, the delay grows with each receive, so that the message does not reach `maxReceiveCount`
 * within 14 days.
 */
const SHARED_RECEIVES = 470
/**
 * How many receives the backoff ignores for a rate-limited handler, whose messages are redelivered several times even
 * when nothing fails.
 */
const TURN_RECEIVES = 10

/**
 * Returns the step of the exponential backoff, starting at 1. Pass `claim` if the handler requested or caused the
 * delay.
 *
 * The step should grow only with failures, but SQS also redelivers a message for other reasons. So it depends on how
 * the event has arrived:
 *
 * - With its own message: the receive count, minus the receives for earlier pages. A rate limit subtracts
 *   `TURN_RECEIVES` too.
 * - In a worker, which has no receive count: `runs`, the handler's calls since its last committed page.
 * - Parked, on a message that it shares with its group: `runs`, or the receives beyond `SHARED_RECEIVES` if those are
 *   more. Without `claim`, the message counts as its own.
 */
export function backoffStep({ job, arrival: { receiveCount = 0, parked } }: Task, claim?: Claim): number {
  const paged = cursorOf(claim?.row) === undefined ? undefined : claim?.row?.paged
  const isShared = parked !== undefined && claim !== undefined
  // Another round or a lower receive count means a new message, which has spent no receives on those pages.
  const isSameMessage = paged !== undefined && paged.round === claim?.round && paged.receives <= receiveCount
  const forPages = isSameMessage ? paged.receives - 1 : 0
  const forTurns = rateOf(job) === undefined ? 0 : TURN_RECEIVES
  const runs = isShared || receiveCount === 0 ? (claim?.runs ?? 1) - (paged?.runs ?? 0) : 0
  return Math.max(1, runs, receiveCount - (isShared ? SHARED_RECEIVES : forPages + forTurns))
}

/**
 * Returns when to retry an event after a failed ledger request, in epoch milliseconds. The delay is 5 seconds plus the
 * duration of the outage so far.
 *
 * `number` is the backoff step, which comes from the SQS receive count. It only sets the minimum and maximum delay. A
 * high receive count does not imply a long outage, because a rate limit also causes redeliveries.
 */
export function dueAfterOutage({ memory, clock }: AttemptDependencies, number: number): number {
  const now = clock.now()
  const since = Math.min(now, memory.ledgerOutage.since ?? now)
  memory.ledgerOutage.since = since
  const ms = Math.min(waitSeconds(1) * 1000 + now - since, waitSeconds(number) * 1000)
  return now + Math.max(ms, yieldSeconds(number) * 1000)
}

/**
 * Resets the ledger's outage backoff. Call it once an attempt's result is stored. A successful claim is not enough,
 * because the next request could still fail.
 */
export function endOutage({ memory }: AttemptDependencies): void {
  memory.ledgerOutage.since = undefined
}
