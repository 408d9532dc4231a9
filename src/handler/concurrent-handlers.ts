import type { Clock } from '../base/clock.ts'

/** How many handlers run, and how many have started. All consumers and workers of a process have the same clock. */
const counts = new WeakMap<Clock, { running: number; started: number }>()

/** Call it when a handler starts, and the result when it has ended. That says whether another one has run beside it. */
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
