import type { OnBatchResponse } from '../aws/batch-read.ts'
import { keyOf, type RowImage } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'
import type { DispatchRun } from './run.ts'

export type AvailableRows<Key extends RowKey = RowKey> = {
  readonly images: readonly RowImage[]
  /** The keys that DynamoDB has not processed. A row that is in neither list does not exist. */
  readonly unread: readonly Key[]
  /** Why some keys are unread. */
  readonly error?: unknown
}

/**
 * Reads up to 100 independent rows, and keeps those that arrive before a failure or timeout. One throttled partition
 * would otherwise fail nearly every batch. Never rejects, so the caller must report the unread keys.
 */
export async function readAvailable<Key extends RowKey>(
  run: DispatchRun,
  keys: readonly Key[],
  mode?: 'consistent',
): Promise<AvailableRows<Key>> {
  let soFar: AvailableRows<Key> = { images: [], unread: keys }
  const keep: OnBatchResponse = (items, unprocessed) => {
    const left = new Set(unprocessed.flatMap((key) => keyOf(key) ?? []).map(keyText))
    soFar = { images: [...soFar.images, ...items], unread: keys.filter((key) => left.has(keyText(key))) }
  }

  try {
    return { images: await run.callStore((store, signal) => store.readRows(keys, signal, mode, keep)), unread: [] }
  } catch (error) {
    return { ...soFar, error }
  }
}
