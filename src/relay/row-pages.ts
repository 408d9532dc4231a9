import { KEYS_PER_READ } from '../aws/batch-read.ts'
import { createPool } from '../base/pool.ts'
import type { RowImage } from '../table/read-row.ts'
import type { RowKey } from '../table/row.ts'

const CONCURRENT_PAGES = 3
/**
 * The number of rows per `BatchGetItem` before any row has been read, or once a large row has been seen. At up to 400
 * KB per row, three concurrent batches stay under 40 MB.
 */
const LARGE_ROWS = 30
/**
 * The maximum length of an event body that counts as small. While all rows read so far are small, each `BatchGetItem`
 * requests the full 100 keys.
 */
const SMALL_LENGTH = 32_768

export type RowPages<Key> = {
  /**
   * Splits the keys into batches, and resolves once the last batch has started. The iterable is consumed lazily, as
   * concurrency slots become free.
   */
  readonly add: (keys: Iterable<Key>) => Promise<void>
  /** Resolves when all batches have been processed. */
  readonly idle: () => Promise<void>
}

/**
 * Processes ungrouped rows in concurrent batches that are as large as memory allows. `work` must return the rows that
 * it has read, because their size determines the size of later batches.
 */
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
