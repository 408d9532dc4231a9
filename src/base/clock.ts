import { randomUUID } from 'node:crypto'
import { setImmediate } from 'node:timers'

/** Time, random numbers and ids. All code gets them from a clock, so that tests can control them. */
export type Clock = {
  /** The current time in epoch milliseconds. */
  readonly now: () => number
  /** Resolves after `ms` milliseconds on this clock. Rejects with the signal's reason if the signal aborts first. */
  readonly sleep: (ms: number, signal?: AbortSignal) => Promise<void>
  /** A random number from 0 to less than 1. */
  readonly random: () => number
  /** A new random id: UUID v4, 36 characters. */
  readonly id: () => string
}

/**
 * The abort reason for a sleep that is no longer needed. It is shared, to avoid creating a new Error for each aborted
 * sleep.
 */
export const SLEEP_CANCELED: Error = new Error('the wait has ended')

/** The real system clock. */
export const systemClock: Clock = {
  now: () => Date.now(),
  sleep,
  random: Math.random,
  // By default, Node caches random bytes for 128 UUIDs. With Lambda SnapStart, all processes restored from one snapshot
  // would share that cache, and generate the same ids.
  id: () => randomUUID({ disableEntropyCache: true }),
}

/**
 * An abortable sleep. It avoids `setTimeout` from `node:timers/promises`, which is twenty times slower to abort because
 * it creates an Error with a stack trace.
 */
function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason)

    const timer = setTimeout(() => {
      signal?.removeEventListener('abort', abort)
      resolve()
    }, ms)
    const abort = (): void => {
      clearTimeout(timer)
      reject(signal?.reason)
    }
    signal?.addEventListener('abort', abort, { once: true })
  })
}

/** Calls `fire` after `ms` milliseconds on the given clock. Returns a function that cancels the timer. */
export function startTimer(clock: Clock, ms: number, fire: () => void): () => void {
  // Fast path for the system clock. Every Lambda invocation cancels a timer, and `clearTimeout` is much faster than
  // aborting a signal.
  if (clock.sleep === sleep) {
    const timer = setTimeout(fire, ms)
    return () => clearTimeout(timer)
  }

  const timer = new AbortController()
  clock.sleep(ms, timer.signal).then(fire, () => {})
  return () => timer.abort(SLEEP_CANCELED)
}

/**
 * Returns a time in milliseconds for measuring durations. For the system clock, this is the process uptime, which a
 * test runner's fake timers do not affect. For any other clock, it is `clock.now()`.
 */
export function realUptime(clock: Clock): number {
  return clock === systemClock ? process.uptime() * 1000 : clock.now()
}

/**
 * The real `setImmediate`, saved at import time. A test runner's fake timers may later replace the global with a
 * version that never calls back.
 */
const REAL = { setImmediate }

/**
 * Resolves in the next iteration of the event loop, even if a test has replaced the global `setImmediate` with a fake.
 *
 * In that case, this calls both the real function and the fake, and resolves on the first callback. The real one is
 * needed because a test runner's fake may never call back. The fake is needed in this package's simulations, where
 * simulated time could jump ahead before the real one calls back.
 */
export function nextImmediate(): Promise<void> {
  return new Promise((resolve) => {
    REAL.setImmediate(resolve)
    if (globalThis.setImmediate !== REAL.setImmediate) globalThis.setImmediate(resolve)
  })
}

/**
 * Calls `tick` every `ms` of real time until `tick` returns false. The interval does not keep the process alive. Use
 * this only for network timeouts, because it bypasses the injected `Clock`.
 */
export function repeatInBackground(ms: number, tick: () => boolean): void {
  const timer = setInterval(() => {
    if (!tick()) clearInterval(timer)
  }, ms)
  timer.unref()
}
