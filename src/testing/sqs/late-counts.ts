import { invalidSetting } from '../../base/options.ts'
import type { QueueDepth } from './queue-state.ts'

type LateCounts = {
  readonly setLag: (ms: number) => void
  /** Takes a snapshot of the queue's message counts. Call it after each change to the queue. */
  readonly record: () => void
  readonly read: () => QueueDepth
}

/**
 * Simulates the lag of the approximate message counts in `GetQueueAttributes`. On AWS, they can be out of date for a
 * minute or longer.
 */
export function createLateCounts(now: () => number, depth: () => QueueDepth): LateCounts {
  let lagMs = 0
  /** Snapshots of the queue's message counts, oldest first. */
  let history: { readonly at: number; readonly depth: QueueDepth }[] = []

  return {
    setLag: (ms) => {
      if (!(Number.isFinite(ms) && ms >= 0)) throw invalidSetting('ms', 'must be a number of milliseconds, 0 or more')
      lagMs = ms
      history = [{ at: Number.NEGATIVE_INFINITY, depth: depth() }]
    },
    record: () => {
      if (lagMs > 0) history.push({ at: now(), depth: depth() })
    },
    read: () => {
      history = history.slice(history.findLastIndex(({ at }) => at <= now() - lagMs))
      const [shown, later] = history
      return shown === undefined || later === undefined ? depth() : shown.depth
    },
  }
}
