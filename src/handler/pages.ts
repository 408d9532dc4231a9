import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import type { Job } from './jobs.ts'

const MAX_PAGES = 100_000

/** Why an event with more pages must become a dead letter now. Undefined if it may go on. */
export function pageLimitReason({ row, round }: Claim): string | undefined {
  const paged = cursorOf(row) === undefined ? undefined : row?.paged
  if (paged?.round !== round || paged.inRound < MAX_PAGES) return undefined
  return `it has more than ${MAX_PAGES} pages. Redrive it, and it goes on with page ${paged.count + 1}`
}

/**
 * If a handler of an event has more pages: the jobs that run next. Others run in between when they are due. `plan` must read
 * the event anew, because the last page may have changed it.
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
