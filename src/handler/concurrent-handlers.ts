import type { Clock } from '../base/clock.ts'

/**
 * Counts the running and started handlers of a process. The clock serves as the key, because all consumers and workers
 * in a process share it.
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
