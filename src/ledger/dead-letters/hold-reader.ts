import type { Hold, LedgerTable } from '../format/items.ts'
import { FIRST_PAGE_EVENTS, readHoldPage, type Slot } from '../store/hold-pages.ts'

/**
 * Reads holds in pages, and keeps the latest ones, so that the search for a suspect, parking and a release in one
 * invocation share their reads.
 *
 * A kept page may be outdated. Claims are conditional on the row, and an advance is conditional on the hold's token. For
 * that token to protect a page, it must have been read before the page. So pages are dropped when the token changes.
 */
export type HoldReader = {
  /** Returns a position below the tail. */
  readonly at: (hold: Hold, position: number) => Promise<Slot>
  /** Keeps the pages of a hold to which this process has appended. */
  readonly noteAppended: (before: Hold, after: Hold) => void
  readonly clear: (hold: Hold) => void
}

type Pages = {
  token: string | undefined
  /** The latest pages, oldest first. */
  kept: readonly (readonly Slot[])[]
  reading: Promise<void> | undefined
}

const KEPT_PAGES = 2

export function createHoldReader(table: LedgerTable): HoldReader {
  const byHold = new Map<string, Pages>()

  const pagesOf = ({ id, token }: Hold): Pages => {
    const known = byHold.get(id)
    if (known !== undefined && known.token === token) return known
    const pages = { token, kept: [], reading: undefined }
    byHold.set(id, pages)
    return pages
  }

  const read = async (pages: Pages, hold: Hold, from: number): Promise<void> => {
    try {
      const page = await readHoldPage(table, hold, from, from === hold.head ? FIRST_PAGE_EVENTS : undefined)
      pages.kept = [...pages.kept, page].slice(-KEPT_PAGES)
    } finally {
      pages.reading = undefined
    }
  }

  return {
    at: async (hold, position) => {
      const pages = pagesOf(hold)
      for (;;) {
        const slot = pages.kept.flat().findLast((one) => one.position === position)
        if (slot !== undefined) return slot
        pages.reading ??= read(pages, hold, position)
        await pages.reading
      }
    },
    noteAppended: (before, after) => {
      pagesOf(before).token = after.token
    },
    clear: ({ id }) => void byHold.delete(id),
  }
}
