import type { Clock } from '../../base/clock.ts'

/**
 * Counts how many handlers are running in this process, and how many have started so far. The map is keyed by clock,
 * because all consumers and workers in one process share the same clock object.
 */
const counts = new WeakMap<Clock, { running: number; started: number }>()

/**
 * Call this when a handler starts. Call the returned function when the handler finishes, to learn whether any other
 * handler ran concurrently.
 */
export function trackConcurrentHandlers(clock: Clock): () => boolean {
  const count = counts.get(clock) ?? { running: 0, started: 0 }
  counts.set(clock, count)
  const hadOthers = count.running > 0
  count.running += 1
  count.started += 1
  const { started } = count
  return () => {
    count.running -= 1
    return hadOthers || count.started > started
  }
}
