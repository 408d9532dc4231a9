import { type Clock, nextImmediate, startTimer, systemClock } from '../../base/clock.ts'
import type { Attempt, Task } from '../task/task.ts'

/*
 * One request to AWS can take five seconds, but an invocation has only one second after its deadline to release its
 * claims. If Lambda stopped the function first, the ledger would take that for a crash of the handler. So each wait
 * between a claim and its result has a limit, in epoch milliseconds.
 */

const NO_LIMIT = Number.POSITIVE_INFINITY
/** The least time for a request after the handler's start, unless the event is retried in isolation. */
const LEAST_WAIT_MS = 2000

/** The limit of a wait before the handler's start. No handler starts after it. */
export function limitBeforeStart({ time }: Pick<Task, 'time'>): number {
  return time.limitsWaits ? time.deadline : NO_LIMIT
}

export function isTooLateToStart(clock: Clock, task: Task): boolean {
  return clock.now() >= limitBeforeStart(task)
}

/**
 * The limit of a wait that begins now, after the handler's start. Giving up costs no attempt, so a handler that always
 * ends late would run forever if its requests were always cut off. Two rules prevent that:
 *
 * - After the deadline, the handler has used up its time. Its request succeeds, or the function times out.
 * - An ordinary claim can expire at no cost, so its request may run past the deadline.
 */
export function limitAfterStart(clock: Clock, attempt: Attempt): number {
  const deadline = limitBeforeStart(attempt)
  const now = clock.now()
  if (now >= deadline) return NO_LIMIT
  return attempt.claim.status === 'alone' ? deadline : Math.max(deadline, now + LEAST_WAIT_MS)
}

/**
 * Waits for a request until `limit`. It then rejects with a `TimeoutError`, or returns what `late` makes of that error.
 * The request is not canceled, because the claim's fencing token stops a late write.
 */
export async function waitUntil<Answer>(
  clock: Clock,
  limit: number,
  request: Promise<Answer>,
  late: (error: Error) => Answer | Promise<never> = (error) => Promise.reject(error),
): Promise<Answer> {
  // A test polls the `sleepers` of a manual clock to learn that its handler sleeps, so a timer would mislead it.
  if (limit === NO_LIMIT || 'sleepers' in clock) return request
  if (clock.sleep !== systemClock.sleep && (await needsNoTimer(clock, request))) return request

  const { promise: expired, resolve } = Promise.withResolvers<Answer>()
  let isWaiting = true
  // A timer can fire early. On a test's clock, it can also fire after it was canceled.
  const wait = (): (() => void) =>
    startTimer(clock, Math.max(0, limit - clock.now()), () => {
      if (!isWaiting) return
      if (clock.now() < limit) cancel = wait()
      else resolve(late(Object.assign(new Error('no answer before the deadline'), { name: 'TimeoutError' })))
    })
  let cancel = wait()

  try {
    return await Promise.race([request, expired])
  } finally {
    isWaiting = false
    cancel()
  }
}

/**
 * Whether the request is answered at once, or a test's clock skips its sleeps. On such a clock, a timer would move the
 * time to the limit, and cut off every request.
 */
function needsNoTimer(clock: Clock, request: Promise<unknown>): Promise<boolean> {
  const { promise: slept, resolve } = Promise.withResolvers<boolean>()
  const cancel = startTimer(clock, 0, () => resolve(true))
  return Promise.race([request.then(() => true), slept, nextImmediate().then(() => false)]).finally(cancel)
}
