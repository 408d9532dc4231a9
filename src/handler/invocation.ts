import type { Clock } from '../base/clock.ts'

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

/** The reason that stops the timer. It is created only once, because it is never read. */
const ENDED = new Error('the invocation has ended')

/** The time of one invocation. */
export type Invocation = {
  /** When its leases end, in ms since 1970. */
  readonly lease: number
  /** When commits are no longer retried and {@link signal} aborts, in ms since 1970. */
  readonly deadline: number
  readonly signal: AbortSignal
  /**
   * Whether a handler that starts now will probably end in time. The longest run so far decides. A handler that runs
   * out of time would look like a crash.
   */
  readonly hasTime: () => boolean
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
  const timer = new AbortController()
  let longest = 0
  clock.sleep(deadline - begun, timer.signal).then(
    () => abort.abort(new Error('The invocation is about to end.')),
    () => {},
  )
  return {
    lease: begun + Math.max(whole + LEASE_MARGIN_MS, leaseSeconds * 1000),
    deadline,
    signal: abort.signal,
    hasTime: () => clock.now() + 1.5 * longest < deadline,
    noteRun: (ms) => {
      longest = Math.max(longest, ms)
    },
    end: () => timer.abort(ENDED),
  }
}
