import { parseTime } from '../../base/time.ts'
import type { NewEvent } from '../../event/event.ts'
import type { Attempt, AttemptDependencies } from '../task/task.ts'
import { warnOnce } from '../task/warn-once.ts'

/** Allows for `deliverAt: new Date()`, which is slightly in the past by the time of the commit. */
const TOLERANCE_MS = 1000

const PAST =
  'the handler scheduled its own event type for a time in the past, so it runs again at once. That is fine if it is catching up. Otherwise it loops at full speed: check how it computes deliverAt'

/**
 * Warns of a recurring timer that may loop without a pause. It is not stopped, because a timer that catches up on missed
 * periods looks the same. `calledAt` is when the handler called `ctx.commit`, so that a slow commit causes no warning.
 */
export function warnOfPastTimes(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  events: readonly NewEvent[],
  calledAt: number,
): void {
  for (const [n, { type, deliverAt }] of events.entries()) {
    if (deliverAt === undefined || type !== attempt.arrival.event?.type) continue
    const agoMs = calledAt - (parseTime(deliverAt)?.at ?? calledAt)
    if (agoMs > TOLERANCE_MS) warnOnce(dependencies, attempt, PAST, { path: `events[${n}]`, agoMs })
  }
}
