import type { Claim } from '../../ledger/claim/decide-claim.ts'
import { cursorOf } from '../../ledger/format/state.ts'
import type { Job } from '../task/jobs.ts'

const MAX_PAGES = 100_000

/**
 * Stops endless pagination. Returns a dead-letter reason once a handler has committed `MAX_PAGES` cursors for one
 * event, or undefined if it may continue. A redrive resets the count.
 */
export function pageLimitReason({ row, round }: Claim): string | undefined {
  const paged = cursorOf(row) === undefined ? undefined : row?.paged
  if (paged?.round !== round || paged.inRound < MAX_PAGES) return undefined
  return `it has more than ${MAX_PAGES} pages. Redrive it, and it goes on with page ${paged.count + 1}`
}

/**
 * Returns the jobs to run again for the same event after a handler has committed a page of work with a `next` cursor.
 * These are the handlers with more pages, plus any handler whose retry has become due in the meantime. Returns no jobs
 * if no handler has more pages.
 *
 * `plan` creates the jobs. It must parse the event again, because a handler may have mutated it.
 */
export function dueBetweenPages(
  outcomes: ReadonlyMap<string, { readonly status: string; readonly due?: number; readonly because?: string }>,
  now: number,
  plan: () => readonly Job[],
): readonly Job[] {
  if (![...outcomes.values()].some(({ because }) => because === 'page')) return []
  return plan().filter(({ name }) => {
    const { because, due = 0 } = outcomes.get(name) ?? {}
    return because === 'page' || (because && due <= now)
  })
}
