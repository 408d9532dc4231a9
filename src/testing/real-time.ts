import { clearTimeout, setTimeout } from 'node:timers'
import type { Clock } from '../base/clock.ts'

/** The real timer functions, captured at import time before a test runner's fake timers can replace them. */
const REAL = { start: setTimeout, end: clearTimeout }

/** How often a sleep checks whether the test has advanced its fake timers, in milliseconds. */
const LOOK_MS = 20

/**
 * Waits for `ms` of real time, even under a test runner's fake timers. Rejects with the signal's reason if the signal
 * aborts first.
 */
export function realSleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason)

    const timer = REAL.start(() => {
      signal?.removeEventListener('abort', abort)
      resolve()
    }, ms)
    const abort = (): void => {
      REAL.end(timer)
      reject(signal?.reason)
    }
    signal?.addEventListener('abort', abort, { once: true })
  })
}

/**
 * Wraps a clock so that the local AWS services keep running under a test runner's fake timers. A `sleep` resolves when
 * its duration has passed in real time, or when the test advances the fake time that far, whichever comes first.
 */
export function withRealTimers(clock: Clock, speed: number): Clock {
  const sleep: Clock['sleep'] = async (ms, signal) => {
    // Round up, because Node's timers truncate fractional milliseconds and would fire too early.
    let left = Math.ceil(ms / speed)
    const end = clock.now() + ms
    for (; globalThis.setTimeout !== REAL.start && left > LOOK_MS; left -= LOOK_MS) {
      await realSleep(LOOK_MS, signal)
      if (clock.now() >= end) return
    }
    await realSleep(left, signal)
  }
  return { ...clock, sleep }
}
