import { DeleteItemCommand, paginateScan } from '@aws-sdk/client-dynamodb'
import { errorName } from '../../base/errors.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'

const DAY_MS = 86_400_000

/**
 * Plays the outbox table's TTL, because the engine does not see the clock advance. Call the returned function with the
 * milliseconds of each advance, before that wakes any handler. Like TTL, it can be late: it scans
 * the table only once for each day that the clock advances.
 */
export function createExpiry(connection: LocalAwsConnection): (ms: number) => Promise<void> {
  let advancedMs = 0
  let scannedDay = 0

  return async (ms) => {
    advancedMs += ms
    const day = Math.floor(advancedMs / DAY_MS)
    if (day === scannedDay) return
    await deleteExpired(connection, connection.clock.now() + ms)
    scannedDay = day
  }
}

async function deleteExpired({ dynamo, outboxTable }: LocalAwsConnection, at: number): Promise<void> {
  const expired = {
    TableName: outboxTable,
    ExpressionAttributeNames: { '#expires': 'expires' },
    // Round up as the expiry times are, so that advancing by exactly the retention is enough.
    ExpressionAttributeValues: { ':now': { N: String(Math.ceil(at / 1000)) } },
  }
  const isExpired = '#expires <= :now'
  const scan = { ...expired, FilterExpression: isExpired, ProjectionExpression: 'pk, sk', ConsistentRead: true }

  // The condition keeps an item that was redriven or written anew after the scan.
  const ignoreChanged = (error: unknown): void => {
    if (errorName(error) !== 'ConditionalCheckFailedException') throw error
  }
  for await (const { Items = [] } of paginateScan({ client: dynamo }, scan))
    for (const Key of Items)
      await dynamo.send(new DeleteItemCommand({ ...expired, Key, ConditionExpression: isExpired })).catch(ignoreChanged)
}
