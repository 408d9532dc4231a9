import { type Clock, nextImmediate, SLEEP_CANCELED, systemClock } from '../../base/clock.ts'

/**
 * Whether a timer on this clock goes unnoticed. Users' tests can set Lambda's environment variables, and also pass a
 * clock that a timer would disturb. One that cuts its sleeps short would jump to the deadline, and one that ignores
 * their signal would keep the timer. A test that polls the `sleepers` of a manual clock would take the timer for its
 * handler's sleep.
 */
export async function allowsTimers(clock: Clock): Promise<boolean> {
  if (clock.sleep === systemClock.sleep) return true
  if ('sleepers' in clock) return false

  try {
    const timer = new AbortController()
    const isCanceled = clock.sleep(0, timer.signal).then(
      () => false,
      () => true,
    )
    timer.abort(SLEEP_CANCELED)
    return await Promise.race([isCanceled, nextImmediate().then(() => false)])
  } catch {
    // A test that expects no sleep may have a clock whose `sleep` is missing, throws, or returns no promise.
    return false
  }
}
