import { type Clock, startTimer } from '../base/clock.ts'

/**
 * How long a lease lasts after the end of the process, in ms. It is more than clocks differ, and little enough for a
 * quick retry.
 */
const LEASE_MARGIN_MS = 2000
/**
 * The time at the end that is kept free for the ledger and the answer, in ms. In a short invocation, it is a fifth of
 * the time.
 */
const RESERVE_MS = 1000

/** How long a handler may wait in its process for a slot of its rate limit, in ms. At most a quarter of the whole time. */
const SLEEP_MS = 2000

/** The time of one invocation. */
export type Invocation = {
  /** When its leases end, in ms since 1970. */
  readonly lease: number
  /** When commits are no longer retried and {@link signal} aborts, in ms since 1970. */
  readonly deadline: number
  readonly signal: AbortSignal
  /** Calls `listener` at the deadline, before the signal aborts. Returns a function that takes it back. */
  readonly onDeadline: (listener: () => void) => () => void
  /** How long a handler may wait for a slot of its rate limit, in ms. */
  readonly sleepMs: number
  /** From now on, no handler starts, because the process is going to end. */
  readonly stop: () => void
  readonly isStopped: () => boolean
  /**
   * Whether a handler that starts now will probably end in time. The longest run so far decides. A handler that runs
   * out of time would look like a crash. `waitMs`: what it may have to wait first.
   */
  readonly hasTime: (waitMs?: number) => boolean
  /** Notes how long a run has taken, in ms. */
  readonly noteRun: (ms: number) => void
  /** Stops the timer of the signal. */
  readonly end: () => void
}

/** `timeLeft` is in ms. `leaseSeconds`: for a lease that is longer than the time left. */
export function beginInvocation(clock: Clock, timeLeft: number, leaseSeconds = 0): Invocation {
  const begun = clock.now()
  const whole = Math.max(0, timeLeft)
  const deadline = begun + whole - Math.min(RESERVE_MS, whole / 5)
  const abort = new AbortController()
  const listeners = new Set<() => void>()
  let longest = 0
  let isStopped = false
  const end = startTimer(clock, deadline - begun, () => {
    for (const listener of listeners) listener()
    abort.abort(new Error('The invocation is about to end.'))
  })
  return {
    lease: begun + Math.max(whole + LEASE_MARGIN_MS, leaseSeconds * 1000),
    deadline,
    signal: abort.signal,
    onDeadline: (listener) => {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
    sleepMs: Math.min(SLEEP_MS, whole / 4),
    stop: () => {
      isStopped = true
    },
    isStopped: () => isStopped,
    hasTime: (waitMs = 0) => !isStopped && clock.now() + Math.max(waitMs, 1.5 * longest) < deadline,
    noteRun: (ms) => {
      longest = Math.max(longest, ms)
    },
    end,
  }
}
