import { type DynamoDBClient, paginateScan } from '@aws-sdk/client-dynamodb'
import type { Clock } from '../../base/clock.ts'
import { createRelay } from '../../relay/relay.ts'
import type { RelayOptions } from '../../relay/run.ts'
import { OUTBOX_TABLE } from '../../table/definition.ts'
import type { Source } from '../wait.ts'

/**
 * Sends overdue pending outbox rows while a test waits in `aws.idle()`. On AWS, the sweeper would send them within a
 * minute.
 *
 * This is needed for rows that become pending through an update: by a redrive, or when a new event overwrites a
 * canceled one. The relay misses those rows, because only INSERT stream records trigger it.
 */
export function sendDueRows(
  options: RelayOptions & { readonly client: DynamoDBClient; readonly clock: Clock },
): Source {
  const { client, tableName, clock } = options
  const relay = createRelay(options)

  const remaining = async (): Promise<string[]> => {
    const scan = {
      TableName: tableName,
      IndexName: OUTBOX_TABLE.index?.name,
      FilterExpression: 'begins_with(#shard, :pending) AND #due <= :now',
      ExpressionAttributeNames: { '#shard': 'shard', '#due': 'due' },
      ExpressionAttributeValues: { ':pending': { S: 'p#' }, ':now': { N: String(clock.now()) } },
    }

    for await (const { Items = [] } of paginateScan({ client }, scan)) {
      if (Items.length === 0) continue
      const Records = Items.map((Keys, n) => ({
        eventName: 'INSERT' as const,
        dynamodb: { Keys, SequenceNumber: String(n + 1) },
      }))
      await relay({ Records })
      return [`${Items.length} rows that are due`]
    }
    return []
  }

  return { pending: () => [], catchUp: async () => {}, remaining, stop: async () => {} }
}
