import { type Clock, realUptime } from '../../base/clock.ts'

/** How many times the event loop's lag is sampled during a handler's `timeoutSeconds`. */
const INTERVALS = 10

/**
 * Watches for a blocked event loop by measuring how late timers fire, until `stop` aborts. The returned function tells
 * whether any timer was late by at least a tenth of `limitMs`, the handler's timeout. An overdue timer that has not
 * fired yet counts too.
 */
export function watchEventLoop(clock: Clock, limitMs: number, stop: AbortSignal): () => boolean {
  const interval = limitMs / INTERVALS
  let isLate = (): boolean => false
  let wasLate = false

  const probe = async (): Promise<void> => {
    for (let n = 0; n < INTERVALS && !wasLate; n += 1) {
      const setAt = clock.now()
      const setAtUptime = realUptime(clock)
      // Require both `clock` and real time to show the delay. In a test, fake timers can make `clock` jump although the
      // event loop was not blocked.
      isLate = () => Math.min(clock.now() - setAt, realUptime(clock) - setAtUptime) >= 2 * interval
      await clock.sleep(interval, stop)
      wasLate = isLate()
    }
  }

  // Ignore the rejection that aborting `stop` causes.
  probe().catch(() => {})
  return () => wasLate || isLate()
}
