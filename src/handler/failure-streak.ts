import type { Failure, LimitedCall } from '../ledger/decide-claim.ts'
import { extendSeries, type Series } from '../ledger/series.ts'
import type { CompleteLedger } from './complete-ledger.ts'
import { type AttemptDependencies, rateOf, type Task } from './task.ts'

/*
 * `status` cannot see successful calls. So it cannot tell an outage from occasional failures of a handler that shares its rate
 * limit. Each process therefore counts a handler's consecutive failed calls, and stores that streak with each failure.
 */

const streaks = new WeakMap<CompleteLedger, Map<string, Series>>()

/** Counts a failed call, and returns what to store with it: nothing without a rate limit. */
export function countFailedCall(
  { ledger, clock }: AttemptDependencies,
  { job }: Task,
  how: Omit<LimitedCall, 'streak'> = { isRequested: false, mayBePoll: false },
): Pick<Failure, 'limitedCall'> {
  if (rateOf(job) === undefined) return {}
  const byHandler = streaks.get(ledger) ?? new Map<string, Series>()
  const streak = extendSeries(byHandler.get(job.name), clock.now())
  streaks.set(ledger, byHandler.set(job.name, streak))
  return { limitedCall: { streak, ...how } }
}

/** Call it after a successful call of the handler. */
export function endFailureStreak({ ledger }: AttemptDependencies, { job }: Task): void {
  streaks.get(ledger)?.delete(job.name)
}
