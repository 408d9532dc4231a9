import { randomUUID } from 'node:crypto'
import { setImmediate } from 'node:timers'

/** Time, random numbers and ids. All code gets them from a clock, so that tests can control them. */
export type Clock = {
  /** Milliseconds since 1970. */
  readonly now: () => number
  /** Resolves after `ms` milliseconds of this clock. Rejects with the reason of the signal if it aborts first. */
  readonly sleep: (ms: number, signal?: AbortSignal) => Promise<void>
  /** A random number from 0 to less than 1. */
  readonly random: () => number
  /** A new random id: UUID v4, 36 characters. */
  readonly id: () => string
}

/** Aborts a sleep that is no longer needed. One shared value saves creating an error for each one. */
export const ENDED: Error = new Error('the wait has ended')

/** The clock of the machine. */
export const systemClock: Clock = {
  now: () => Date.now(),
  sleep,
  random: Math.random,
  // Node caches randomness for 128 ids. With SnapStart, each copy of the process would have the same cache.
  id: () => randomUUID({ disableEntropyCache: true }),
}

/**
 * Node's own `setTimeout` promise creates an error with a stack when it is aborted. That takes twenty times as long.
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

/** Calls `fire` after `ms` of the clock. Returns a function that stops the timer. */
export function startTimer(clock: Clock, ms: number, fire: () => void): () => void {
  // Each invocation stops a timer, and that is much quicker without a signal.
  if (clock.sleep === sleep) {
    const timer = setTimeout(fire, ms)
    return () => clearTimeout(timer)
  }
  const timer = new AbortController()
  clock.sleep(ms, timer.signal).then(fire, () => {})
  return () => timer.abort(ENDED)
}

/** Milliseconds for measuring a duration, which fake timers do not change. A clock other than the system's gives its own time. */
export function realUptime(clock: Clock): number {
  return clock === systemClock ? process.uptime() * 1000 : clock.now()
}

/** Taken at import, because the fake timers of a test runner would replace it, and never call back. */
const REAL = { setImmediate }

/**
 * Resolves in the next iteration of the event loop, also under fake timers. A simulation in virtual time replaces
 * `setImmediate` too, but calls back before its time moves on. So a replacement is asked as well, and the first answer counts.
 */
export function nextImmediate(): Promise<void> {
  return new Promise((resolve) => {
    REAL.setImmediate(resolve)
    if (globalThis.setImmediate !== REAL.setImmediate) globalThis.setImmediate(resolve)
  })
}

/** Calls `tick` every `ms` of real time until it returns false. It does not keep the process alive. For sockets only. */
export function repeatInBackground(ms: number, tick: () => boolean): void {
  const timer = setInterval(() => {
    if (!tick()) clearInterval(timer)
  }, ms)
  timer.unref()
}
