import { startTimer, systemClock } from './clock.ts'
import { isOnLambda } from './lambda-context.ts'

/** Lambda's longest timeout, which is that of an event source mapping on Managed Instances. */
const LONGEST_TIMEOUT_MS = 5_400_000
/** Lambda does not stop a process at the exact millisecond of its timeout. */
const MARGIN_MS = 10_000

/**
 * Keeps the event loop alive until `work` settles, or until Lambda has timed the function out.
 *
 * If user code awaits a promise that never settles, the event loop can run empty. Lambda's Node.js 22 runtime then responds
 * with `null`. An event source mapping takes that for a success, and deletes the whole batch.
 *
 * `timeLeftMs` is in real time. Without it, the timer is set only on Lambda: a test that leaves a handler hanging must be
 * able to exit. The timer is not an interval, so that a test with fake timers can run all of them.
 */
export function keepAlive<Result>(work: Promise<Result>, timeLeftMs?: number): Promise<Result> {
  if (timeLeftMs === undefined && !isOnLambda()) return work
  const ms = Math.min(timeLeftMs ?? LONGEST_TIMEOUT_MS, LONGEST_TIMEOUT_MS) + MARGIN_MS
  return work.finally(startTimer(systemClock, ms, () => {}))
}
