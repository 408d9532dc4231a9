import { KEYS_PER_READ } from '../aws/batch-read.ts'
import { createPool } from '../base/pool.ts'
import type { RowImage } from '../table/read-row.ts'
import type { RowKey } from '../table/row.ts'

const CONCURRENT_PAGES = 3
/** A row has up to 400 KB, so three pages of this many rows have at most 40 MB. */
const LARGE_ROWS = 30
/** While no body is longer than this, a page has as many rows as one read allows. */
const SMALL_LENGTH = 32_768

export type RowPages<Key> = {
  /** Resolves when the last page has begun. The keys are taken only when there is room for them. */
  readonly add: (keys: Iterable<Key>) => Promise<void>
  /** Resolves when all pages are done. */
  readonly idle: () => Promise<void>
}

/** Works on rows without a group, in as few full pages as memory allows. `work` returns the rows that it has read. */
export function createRowPages<Key extends RowKey>(
  work: (keys: readonly Key[]) => Promise<readonly RowImage[]>,
): RowPages<Key> {
  const pool = createPool(CONCURRENT_PAGES)
  let longest = 0
  const start = (keys: readonly Key[]): Promise<void> =>
    pool.start(async () => {
      for (const { body } of await work(keys)) longest = Math.max(longest, (body?.S ?? body?.B)?.length ?? 0)
    })
  return {
    idle: pool.idle,
    add: async (keys) => {
      const page: Key[] = []
      for (const key of keys) {
        const size = longest > 0 && longest <= SMALL_LENGTH ? KEYS_PER_READ : LARGE_ROWS
        if (page.push(key) >= size) await start(page.splice(0))
      }
      if (page.length > 0) await start(page)
    },
  }
}
