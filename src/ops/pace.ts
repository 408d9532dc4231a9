import type { Clock } from '../base/clock.ts'
import type { Range } from '../base/options.ts'

/** The option `perSecond` of a rerun. */
export const PER_SECOND: Range = { min: 1, max: 1000, default: 100, unit: 'events a second' }

/** Await it before you send `events` events. Default: one. */
export type Pace = (events?: number) => Promise<void>

/**
 * Spreads events evenly, at most `perSecond` in a second, also over several callers. Without `perSecond`, it never
 * waits. If `signal` aborts, a wait ends early, so check the signal afterwards.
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
