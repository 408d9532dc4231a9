import { bookmarkKey, type Hold, type LedgerTable } from '../format/items.ts'
import { readItems } from '../store/dynamo-reads.ts'
import { KEEP_SECONDS, toSeconds, transact } from '../store/dynamo-transactions.ts'

/**
 * How far one queue's consumer has come in a hold whose head waits for another consumer. Each earlier position is
 * finished, or belongs to one of the `skipped` handlers. That is true only for this `version` of the consumer.
 */
export type Bookmark = { readonly position: number; readonly skipped: readonly string[]; readonly version: string }

export async function readBookmark(table: LedgerTable, hold: Hold, queueArn: string): Promise<Bookmark | undefined> {
  const [{ bookmark, expires } = {}] = await readItems(table, [bookmarkKey(hold.id, queueArn)])
  // An empty hold expires after its bookmarks, and the group's next hold uses the same positions again.
  return Number(expires) > toSeconds(table.clock.now()) ? (bookmark as Bookmark) : undefined
}

export async function writeBookmark(
  table: LedgerTable,
  hold: Hold,
  queueArn: string,
  bookmark: Bookmark,
): Promise<void> {
  const expires = toSeconds(table.clock.now()) + KEEP_SECONDS / 2
  await transact(table, [{ key: bookmarkKey(hold.id, queueArn), set: { bookmark, expires } }])
}
