import { clearTimeout, setTimeout } from 'node:timers'
import type { Clock } from '../base/clock.ts'

/** Taken at import, because the fake timers of a test runner also replace the functions of this module. */
const REAL = { start: setTimeout, end: clearTimeout }

/** How soon a sleep notices that a test has moved its fake time, in ms. */
const LOOK_MS = 20

/** Waits for `ms` of real time, also under fake timers. Rejects with the reason of the signal if it aborts first. */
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
 * The local AWS must go on while a test runner holds the timers. So its sleeps end after their real time, or as soon as
 * the test has moved the fake time past their end.
 */
export function withRealTimers(clock: Clock, speed: number): Clock {
  const sleep: Clock['sleep'] = async (ms, signal) => {
    // Timers ignore fractions, so without rounding up they would end too early.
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
