import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import { rateOf, type Task } from './task.ts'

/* How long an event waits if that uses up no attempt. */

/** One message brings all parked events of a hold. The rest of SQS's 1,000 receives still last for 14 days. */
const SHARED_RECEIVES = 500
/** Under a rate limit, an event is received several times although nothing is wrong. */
const TURN_RECEIVES = 10

/**
 * The number with which a wait grows: how often the event has come without getting on. That is the receives of its message,
 * less those that have another cause. An event without a message of its own also counts its runs. Both count from the last
 * page. `claim`: if the handler has asked for the wait or caused it.
 */
export function waitNumber({ job, arrival: { receiveCount = 0, parked } }: Task, claim?: Claim): number {
  const paged = cursorOf(claim?.row) === undefined ? undefined : claim?.row?.paged
  const isShared = parked !== undefined && claim !== undefined
  const isSameMessage = paged !== undefined && paged.round === claim?.round && paged.receives <= receiveCount
  const forPages = isSameMessage ? paged.receives - 1 : 0
  const forTurns = rateOf(job) === undefined ? 0 : TURN_RECEIVES
  const runs = isShared || receiveCount === 0 ? (claim?.runs ?? 1) - (paged?.runs ?? 0) : 0
  return Math.max(1, runs, receiveCount - (isShared ? SHARED_RECEIVES : forPages + forTurns))
}
