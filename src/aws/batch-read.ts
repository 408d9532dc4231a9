import { BatchGetItemCommand, type DynamoDBClient, type KeysAndAttributes } from '@aws-sdk/client-dynamodb'
import { jitter } from '../base/backoff.ts'
import { chunksOf } from '../base/chunks.ts'
import type { Clock } from '../base/clock.ts'
import { OutboxError } from '../base/errors.ts'
import type { AttributeItem } from './marshal.ts'

/** The maximum number of keys in one `BatchGetItem` request. */
export const KEYS_PER_READ = 100
/** A healthy table can end a response at 1 MB, which always holds this many items. Fewer mean that it is throttled. */
const MIN_HEALTHY_KEYS = 2
const MAX_THROTTLED_READS = 6

/** Receives the items of one response, and the keys that it has left unprocessed. */
export type OnBatchResponse = (items: readonly AttributeItem[], unprocessed: readonly AttributeItem[]) => void

type Reader = {
  readonly client: Pick<DynamoDBClient, 'send'>
  readonly tableName: string
  readonly clock: Clock
  readonly signal?: AbortSignal
  /** The maximum number of requests for one batch of keys, even if each of them makes progress. */
  readonly maxReads?: number
  readonly onResponse?: OnBatchResponse | undefined
}

/**
 * Reads items with `BatchGetItem`, and returns the items that exist, in any order. The keys must be unique. Rejects
 * with `UNAVAILABLE` after six throttled responses for one batch, and with the AWS SDK's error if a request fails.
 */
export async function batchRead(
  reader: Reader,
  keys: readonly AttributeItem[],
  settings: Omit<KeysAndAttributes, 'Keys'> = {},
): Promise<AttributeItem[]> {
  const { client, tableName, clock, signal, maxReads, onResponse } = reader
  const items: AttributeItem[] = []
  for (const page of chunksOf(keys, KEYS_PER_READ)) {
    let Keys = [...page]
    let throttledReads = 0
    for (let reads = 0; Keys.length > 0; reads += 1) {
      if (reads === maxReads || throttledReads === MAX_THROTTLED_READS)
        throw new OutboxError(
          'UNAVAILABLE',
          `Table ${tableName} did not return ${Keys.length} of ${page.length} rows in ${reads} reads. Check whether it is throttled.`,
        )
      // Progress does not prove that the table is healthy, so each further read pauses first.
      const tries = maxReads === undefined ? Math.max(1, throttledReads) : reads
      if (reads > 0) await clock.sleep(jitter(tries, clock.random), signal)

      const command = new BatchGetItemCommand({ RequestItems: { [tableName]: { Keys, ...settings } } })
      const { Responses, UnprocessedKeys } = await client.send(command, signal && { abortSignal: signal })
      const found = Responses?.[tableName] ?? []
      const unprocessed = UnprocessedKeys?.[tableName]?.Keys ?? []
      items.push(...found)
      onResponse?.(found, unprocessed)

      if (Keys.length - unprocessed.length < MIN_HEALTHY_KEYS) throttledReads += 1
      Keys = unprocessed
    }
  }

  return items
}
