import { type Clock, startTimer } from '../../base/clock.ts'
import { type LedgerUnavailable, unavailable } from '../../ledger/store/unavailable.ts'
import type { Attempt, Task } from '../task/task.ts'

/*
 * One request to AWS can take five seconds, but an invocation has only one second after its deadline to release its
 * claims. If Lambda stopped the function first, the ledger would take that for a crash of the handler. So the reads
 * before a claim, and each wait between a claim and its result, have a limit, in epoch milliseconds.
 */

const NO_LIMIT = Number.POSITIVE_INFINITY
/** The least time for a request after the handler's start, unless the event is retried in isolation. */
const LEAST_WAIT_MS = 2000
/** By how much a timer can fire before `now()` has reached its time. */
const EARLY_MS = 2

/** The limit of a wait before the handler's start. No handler starts after it. */
export function limitBeforeStart({ time }: Pick<Task, 'time'>): number {
  return time.limitsWaits ? time.deadline : NO_LIMIT
}

export function isTooLateToStart(clock: Clock, task: Pick<Task, 'time'>): boolean {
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
 * Waits for a request until `limit`, which is the deadline or later. It then rejects with a `TimeoutError`, or returns
 * what `late` makes of that error. The request is not canceled, because the claim's fencing token stops a late write.
 */
export function waitUntil<Answer>(
  clock: Clock,
  { time }: Pick<Task, 'time'>,
  limit: number,
  request: Promise<Answer>,
  late: (error: Error) => Answer | Promise<never> = (error) => Promise.reject(error),
): Promise<Answer> {
  if (limit === NO_LIMIT) return request

  let cancel: () => void
  const { promise: expired, resolve } = Promise.withResolvers<Answer>()
  const expire = (): void => {
    // A test's clock may end a sleep without moving its time.
    if (clock.now() < limit) return
    resolve(late(Object.assign(new Error('no answer before the deadline'), { name: 'TimeoutError' })))
  }
  const start = (): void => {
    cancel = startTimer(clock, Math.max(0, limit + EARLY_MS - clock.now()), expire)
  }

  // An invocation already has a timer for its deadline, so most requests need none of their own.
  if (time.onDeadline === undefined || time.signal.aborted) start()
  else cancel = time.onDeadline(start)

  return Promise.race([request, expired]).finally(() => cancel())
}

/** Waits for a read of the ledger before the handler's start. At the deadline, the ledger counts as unavailable. */
export function readInTime<Answer>(
  clock: Clock,
  task: Pick<Task, 'time'>,
  reading: Promise<Answer>,
): Promise<Answer | LedgerUnavailable> {
  return waitUntil<Answer | LedgerUnavailable>(clock, task, limitBeforeStart(task), reading, unavailable)
}
