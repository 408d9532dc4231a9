import { parseTime } from '../../base/time.ts'
import type { NewEvent } from '../../event/event.ts'
import type { CommitResult } from '../../transaction/commit.ts'
import type { Attempt, AttemptDependencies } from '../task/task.ts'
import { warnOnce } from '../task/warn-once.ts'

/** Allows for `deliverAt: new Date()`, which is slightly in the past by the time of the commit. */
const TOLERANCE_MS = 1000
const MAX_REMEMBERED = 1000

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
  result: CommitResult,
  calledAt: number,
): void {
  const { pastEventTypes } = dependencies.memory
  const { id, event } = attempt.arrival
  // `processOnce` is told no type. It finds a loop one round later, when it gets an event that it has scheduled.
  const ownType = event?.type ?? pastEventTypes.get(id)
  if (pastEventTypes.size > MAX_REMEMBERED) pastEventTypes.clear()

  for (const [n, written] of result.events.entries()) {
    const given = events[n]
    const agoMs = calledAt - (parseTime(given?.deliverAt)?.at ?? calledAt)
    if (given === undefined || !written.inserted || agoMs <= TOLERANCE_MS) continue
    if (given.type === ownType) warnOnce(dependencies, attempt, PAST, { path: `events[${n}]`, agoMs })
    else if (event === undefined && written.id !== undefined) pastEventTypes.set(written.id, given.type)
  }
}
