import { startTimer, systemClock } from './clock.ts'
import { isOnLambda } from './lambda-context.ts'

/** The longest possible Lambda timeout: 90 minutes, for an event source mapping on Lambda Managed Instances. */
const LONGEST_TIMEOUT_MS = 5_400_000
/** Extra time after the function's timeout, because Lambda does not stop a process at that exact millisecond. */
const MARGIN_MS = 10_000

/**
 * Keeps the event loop alive with a timer until `work` settles, or until Lambda has timed the function out.
 *
 * If user code awaits a promise that never settles, the event loop could run empty. Lambda's Node.js 22 runtime would
 * then respond with `null`, and the event source mapping would treat that as a success and delete the whole batch.
 *
 * `timeLeftMs` is the invocation's remaining wall-clock time. It defaults to Lambda's longest timeout. Outside Lambda,
 * omitting it sets no timer, so that a test with a hanging handler can exit. `setInterval` is avoided, because it would
 * make a test's `runAllTimers()` loop forever.
 */
export function keepAlive<Result>(work: Promise<Result>, timeLeftMs?: number): Promise<Result> {
  if (timeLeftMs === undefined && !isOnLambda()) return work
  const ms = Math.min(timeLeftMs ?? LONGEST_TIMEOUT_MS, LONGEST_TIMEOUT_MS) + MARGIN_MS
  return work.finally(startTimer(systemClock, ms, () => {}))
}
