import type { Letters } from '../ledger/dead-letters/letters.ts'
import type { Hold } from '../ledger/format/items.ts'
import { firstPageOf, type Slot } from '../ledger/store/hold-pages.ts'

/**
 * Cleans up behind a release, a page at a time, while the next events run. If the process dies first, the finished
 * events stay in the hold, and the next delivery passes them.
 */
export type Cleanup = {
  /** Adds a passed position, and starts on a full page. It waits only if the cleanup is a page behind. */
  readonly add: (slot: Slot) => Promise<void>
  /** Starts on the positions so far, unless a cleanup is running. */
  readonly start: () => void
  /** Finishes all positions. Returns the new hold, or undefined after a conflict. Rejects if the ledger is unavailable. */
  readonly flush: () => Promise<Hold | undefined>
  /** Whether a conflict or an error has ended the cleanup. */
  readonly hasStopped: () => boolean
}

export function createCleanup(letters: Letters, first: Hold, onAdvance: () => void): Cleanup {
  const passed: Slot[] = []
  let latest: Promise<Hold | undefined> = Promise.resolve(first)
  let state: 'idle' | 'running' | 'stopped' = 'idle'

  const advance = async (hold: Hold | undefined, page: readonly Slot[]): Promise<Hold | undefined> => {
    try {
      const next = hold && (await letters.advance(hold, page))
      state = next === undefined ? 'stopped' : 'idle'
      if (next !== undefined && next !== hold) onAdvance()
      return next
    } catch (error) {
      state = 'stopped'
      throw error
    }
  }

  const start = (): void => {
    if (state !== 'idle' || passed.length === 0) return
    state = 'running'
    const page = passed.splice(0, firstPageOf(passed).length)
    latest = latest.then((hold) => advance(hold, page))
    // `add` and `flush` report the error.
    latest.catch(() => {})
  }

  return {
    add: async (slot) => {
      passed.push(slot)
      if (firstPageOf(passed).length === passed.length) return
      await latest
      start()
    },
    start,
    flush: async () => {
      while ((await latest) !== undefined && passed.length > 0) start()
      return latest
    },
    hasStopped: () => state === 'stopped',
  }
}
