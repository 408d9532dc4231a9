import { batchRead } from '../../aws/batch-read.ts'
import { chunksOf } from '../../base/chunks.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { keyOf, type RowImage } from '../../table/read-row.ts'
import { isOrderedKey, itemKey, keyText, type RowKey } from '../../table/row.ts'
import { type DeliveredRow, deliveredRow, type SkipReason } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { ReplayOptions } from './selection/replay-options.ts'
import { createStaleCheck } from './selection/stale-start.ts'
import { CONCURRENT_GROUPS, FRESH_MS, orderingKeyOf, type Walk } from './walk-table.ts'

/** Rows that are read with one request. Even the largest ones fit into its 16 MB. */
const ROWS_PER_READ = 40

/**
 * Visits exactly these outbox rows, in order within each group. Returns false if it was stopped. It stores no
 * checkpoint: the next run visits all rows again, and the ledger tells which of them have run.
 */
export async function walkNamed(
  system: CheckedSystem,
  options: ReplayOptions,
  { stop, visit, leave }: Walk,
  keys: readonly RowKey[],
): Promise<boolean> {
  const { dynamo: client, outboxTable: tableName = '', clock } = system
  const { dryRun, missing, signal, onProgress } = options
  const isStale = createStaleCheck(system)
  const isStopped = (): boolean => stop.signal.aborted || signal?.aborted === true
  let seen = 0

  const read = async (some: readonly RowKey[]): Promise<ReadonlyMap<string, RowImage>> => {
    const images = await batchRead({ client, tableName, clock }, some.map(itemKey), { ConsistentRead: true })
    return new Map(images.map((image) => [keyText(keyOf(image) ?? { pk: '', sk: '' }), image]))
  }

  const rowOf = async (image: RowImage | undefined): Promise<DeliveredRow | SkipReason> => {
    if (image === undefined) return 'expired'
    const row = deliveredRow(image, options)
    if (typeof row === 'string' || missing) return row
    const isExpired = isOrderedKey(row) ? await isStale(image) : (row.expiresAt ?? Infinity) <= clock.now()
    return isExpired ? 'expired' : row
  }

  for (const chunk of chunksOf(keys.toSorted(inGroupOrder), ROWS_PER_READ)) {
    if (isStopped()) break

    const readAt = clock.now()
    const images = await read(chunk)

    const walkGroup = async (group: readonly RowKey[]): Promise<void> => {
      for (const key of group) {
        const isFresh = dryRun || clock.now() - readAt <= FRESH_MS
        const image = (isFresh ? images : await read([key])).get(keyText(key))
        const row = await rowOf(image)
        if (isStopped()) return

        if (typeof row === 'string') leave?.(row, image ?? itemKey(key))
        else if (!(await visit(row))) return
        seen += 1
        onProgress?.(seen)
      }
    }

    await forEachConcurrently(Map.groupBy(chunk, orderingKeyOf).values(), CONCURRENT_GROUPS, (group) =>
      walkGroup(group).catch((error: unknown) => {
        stop.abort()
        throw error
      }),
    )
  }

  return seen === keys.length
}

const inGroupOrder = (a: RowKey, b: RowKey): number => (keyText(a) < keyText(b) ? -1 : 1)
