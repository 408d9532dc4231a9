import type { Claim } from '../ledger/decide-claim.ts'
import { cursorOf } from '../ledger/state.ts'
import type { Job } from './jobs.ts'

const MAX_PAGES = 100_000

/**
 * Returns the dead-letter reason if the handler has reached `MAX_PAGES` pages of work for this event. Returns undefined
 * if it may continue.
 */
export function pageLimitReason({ row, round }: Claim): string | undefined {
  const paged = cursorOf(row) === undefined ? undefined : row?.paged
  if (paged?.round !== round || paged.inRound < MAX_PAGES) return undefined
  return `it has more than ${MAX_PAGES} pages. Redrive it, and it goes on with page ${paged.count + 1}`
}

/**
 * Returns the jobs to run next while any of an event's handlers has more pages of work: those handlers, plus any whose
 * retry has become due. `plan` must parse the event again, because the previous page may have mutated it.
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
