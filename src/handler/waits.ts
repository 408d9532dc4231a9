import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import type { CompleteLedger } from './complete-ledger.ts'
import { type AttemptDependencies, rateOf, type Task } from './task.ts'

/* How long an event waits if that uses up no attempt. */

/** One message brings all parked events of a hold. The rest, up to its last receive, still last for 14 days. */
const SHARED_RECEIVES = 470
/** Under a rate limit, an event is received several times although nothing is wrong. */
const TURN_RECEIVES = 10

/**
 * The number with which a wait grows: how often the event has come without getting on. That is the receives of its message,
 * less those that have another cause. An event without a message of its own also counts its runs. Both count from the last
 * page. `claim`: if the handler has asked for the wait or caused it.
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

/** Since when this process has seen each ledger fail, in ms since 1970. */
const outages = new WeakMap<CompleteLedger, number>()

/**
 * When an event comes back after a failed request to the ledger, in ms since 1970. The wait grows with the outage, because
 * receives say nothing about the ledger: turns, pages and suspects cause them too. `number` only sets its bounds.
 */
export function dueAfterOutage({ ledger, clock }: AttemptDependencies, number: number): number {
  const now = clock.now()
  const since = Math.min(now, outages.get(ledger) ?? now)
  outages.set(ledger, since)
  const ms = Math.min(waitSeconds(1) * 1000 + now - since, waitSeconds(number) * 1000)
  return now + Math.max(ms, yieldSeconds(number) * 1000)
}

/** Call it when an attempt has stored its result. A claim alone says too little: the next request may still fail. */
export function endOutage({ ledger }: AttemptDependencies): void {
  outages.delete(ledger)
}
