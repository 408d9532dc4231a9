import type { Clock } from '../base/clock.ts'
import type { Range } from '../base/options.ts'

/** The valid range of the `perSecond` option for redrives and replays. */
export const PER_SECOND: Range = { min: 1, max: 1000, default: 100, unit: 'events a second' }

export type Pace = {
  /** Waits until the rate limit allows sending this many events. Default: one. */
  (events?: number): Promise<void>
  /** Counts events without waiting for their turn, so that the next caller waits longer. */
  readonly spend: (events: number) => void
}

/**
 * Creates a rate limiter that spaces events evenly at `perSecond`, across all its callers. Without `perSecond`, it
 * never waits. An abort ends the wait without throwing, so check `signal` afterward.
 */
export function createPace(clock: Clock, perSecond = Number.POSITIVE_INFINITY, signal?: AbortSignal): Pace {
  let next = clock.now()
  /** Returns the milliseconds until the reserved time. */
  const reserve = (events: number): number => {
    const now = clock.now()
    const start = Math.max(next, now)
    next = start + (events * 1000) / perSecond
    return start - now
  }
  const wait = async (events = 1): Promise<void> => {
    const ms = reserve(events)
    if (ms > 0) await clock.sleep(ms, signal).catch(() => {})
  }
  return Object.assign(wait, { spend: (events: number): void => void reserve(events) })
}
