import { BatchGetItemCommand, type DynamoDBClient, type KeysAndAttributes } from '@aws-sdk/client-dynamodb'
import { jitter } from '../base/backoff.ts'
import { chunksOf } from '../base/chunks.ts'
import type { Clock } from '../base/clock.ts'
import { OutboxError } from '../base/errors.ts'
import type { AttributeItem } from './marshal.ts'

/** The maximum number of keys in one `BatchGetItem` request. */
export const KEYS_PER_READ = 100
/** After this many responses in a row without a processed key, a read gives up. */
const MAX_EMPTY_RESPONSES = 6

/** Receives the items of one response, and the keys that it has left unprocessed. */
export type OnBatchResponse = (items: readonly AttributeItem[], unprocessed: readonly AttributeItem[]) => void

type Reader = {
  readonly client: Pick<DynamoDBClient, 'send'>
  readonly tableName: string
  readonly clock: Clock
  readonly signal?: AbortSignal
  readonly onResponse?: OnBatchResponse | undefined
}

/**
 * Reads items with `BatchGetItem`, and returns the items that exist, in any order. The keys must be unique.
 *
 * DynamoDB leaves keys unprocessed when it throttles them, but also when a response reaches 1 MB. So a read goes on as
 * long as it makes progress, and a caller with a deadline passes a signal or stops waiting. Rejects with `UNAVAILABLE`
 * after six responses in a row without progress, and with the AWS SDK's error if a request fails.
 */
export async function batchRead(
  reader: Reader,
  keys: readonly AttributeItem[],
  settings: Omit<KeysAndAttributes, 'Keys'> = {},
): Promise<AttributeItem[]> {
  const { client, tableName, clock, signal, onResponse } = reader
  const items: AttributeItem[] = []
  for (const page of chunksOf(keys, KEYS_PER_READ)) {
    let Keys = [...page]
    let emptyResponses = 0
    for (let reads = 0; Keys.length > 0; reads += 1) {
      if (emptyResponses === MAX_EMPTY_RESPONSES)
        throw new OutboxError(
          'UNAVAILABLE',
          `Table ${tableName} did not return ${Keys.length} of ${page.length} rows in ${reads} reads. Check whether it is throttled.`,
        )
      // Progress does not prove that the table is healthy, so each further read pauses first.
      if (reads > 0) await clock.sleep(jitter(Math.max(1, emptyResponses), clock.random), signal)

      const command = new BatchGetItemCommand({ RequestItems: { [tableName]: { Keys, ...settings } } })
      const { Responses, UnprocessedKeys } = await client.send(command, signal && { abortSignal: signal })
      const found = Responses?.[tableName] ?? []
      const unprocessed = UnprocessedKeys?.[tableName]?.Keys ?? []
      items.push(...found)
      onResponse?.(found, unprocessed)

      emptyResponses = unprocessed.length < Keys.length ? 0 : emptyResponses + 1
      Keys = unprocessed
    }
  }

  return items
}
