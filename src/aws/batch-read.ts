import { BatchGetItemCommand, type DynamoDBClient, type KeysAndAttributes } from '@aws-sdk/client-dynamodb'
import { jitter } from '../base/backoff.ts'
import { chunksOf } from '../base/chunks.ts'
import type { Clock } from '../base/clock.ts'
import { OutboxError } from '../base/errors.ts'
import type { AttributeItem } from './marshal.ts'

/** The maximum number of keys in one `BatchGetItem` request. */
export const KEYS_PER_READ = 100

type Reader = {
  readonly client: Pick<DynamoDBClient, 'send'>
  readonly tableName: string
  readonly clock: Clock
  readonly signal?: AbortSignal
  /** The maximum number of requests for one batch of keys, including retries of `UnprocessedKeys`. Default: 6. */
  readonly maxReads?: number
}

/**
 * Reads items with `BatchGetItem`, and returns the items that exist, in any order. The keys must be unique. Rejects
 * with `UNAVAILABLE` if DynamoDB keeps returning unprocessed keys, and with the AWS SDK's error if a request fails.
 */
export async function batchRead(
  reader: Reader,
  keys: readonly AttributeItem[],
  settings: Omit<KeysAndAttributes, 'Keys'> = {},
): Promise<AttributeItem[]> {
  const { client, tableName, clock, signal, maxReads = 6 } = reader
  const items: AttributeItem[] = []
  for (const page of chunksOf(keys, KEYS_PER_READ)) {
    let Keys = [...page]
    for (let reads = 0; Keys.length > 0; reads += 1) {
      if (reads === maxReads)
        throw new OutboxError(
          'UNAVAILABLE',
          `Table ${tableName} did not return ${Keys.length} of ${page.length} rows in ${reads} reads. Check whether it is throttled.`,
        )
      if (reads > 0) await clock.sleep(jitter(reads, clock.random), signal)

      const command = new BatchGetItemCommand({ RequestItems: { [tableName]: { Keys, ...settings } } })
      const { Responses, UnprocessedKeys } = await client.send(command, signal && { abortSignal: signal })
      items.push(...(Responses?.[tableName] ?? []))
      Keys = UnprocessedKeys?.[tableName]?.Keys ?? []
    }
  }

  return items
}
