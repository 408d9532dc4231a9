import { type Clock, realUptime } from '../base/clock.ts'

/** How many intervals a handler's `timeoutSeconds` is divided into. */
const INTERVALS = 10

/**
 * Detects a blocked event loop by timer lag, until `stop` aborts. The returned function says whether a timer was late by a
 * tenth of `limitMs` or more. It also counts a timer that is overdue and has not fired yet.
 */
export function watchEventLoop(clock: Clock, limitMs: number, stop: AbortSignal): () => boolean {
  const interval = limitMs / INTERVALS
  let isLate = (): boolean => false
  let wasLate = false
  const probe = async (): Promise<void> => {
    for (let n = 0; n < INTERVALS && !wasLate; n += 1) {
      const [setAt, setAtUptime] = [clock.now(), realUptime(clock)]
      // Fake timers make the clock jump while no real time passes. That is not a blocked loop.
      isLate = () => Math.min(clock.now() - setAt, realUptime(clock) - setAtUptime) >= 2 * interval
      await clock.sleep(interval, stop)
      wasLate = isLate()
    }
  }
  // It rejects when `stop` aborts.
  probe().catch(() => {})
  return () => wasLate || isLate()
}
