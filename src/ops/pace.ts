import type { Clock } from '../base/clock.ts'
import type { Range } from '../base/options.ts'

/** The valid range of the `perSecond` option for redrives and replays. */
export const PER_SECOND: Range = { min: 1, max: 1000, default: 100, unit: 'events a second' }

/** Waits until the rate limit allows sending this many events. Default: one. */
export type Pace = (events?: number) => Promise<void>

/**
 * Creates a rate limiter that spaces events evenly at `perSecond`, across all its callers. Without `perSecond`, it
 * never waits. An abort ends the wait without throwing, so check `signal` afterward.
 */
export function createPace(clock: Clock, perSecond = Number.POSITIVE_INFINITY, signal?: AbortSignal): Pace {
  let next = clock.now()
  return async (events = 1) => {
    const now = clock.now()
    const start = Math.max(next, now)
    next = start + (events * 1000) / perSecond
    if (start > now) await clock.sleep(start - now, signal).catch(() => {})
  }
}
