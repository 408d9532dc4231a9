import { paginateScan } from '@aws-sdk/client-dynamodb'
import { EVERY_REGION, type RelayOptions } from '../../relay/run.ts'
import { SCHEDULED_PREFIX } from '../../table/row.ts'
import type { LocalAwsConnection } from '../lambda/connection.ts'
import { LOCAL_REGION } from '../lambda-events.ts'

/** Explains a timeout of the kit, if unsent rows belong to another Region than its relay. Scans the whole table. */
export async function describeOtherRegions(
  { dynamo, outboxTable }: LocalAwsConnection,
  relay: Partial<RelayOptions> = {},
): Promise<readonly string[]> {
  if (EVERY_REGION in relay) return []

  const scan = {
    TableName: outboxTable,
    FilterExpression: 'begins_with(#shard, :pending) OR begins_with(#shard, :scheduled)',
    ExpressionAttributeNames: { '#shard': 'shard' },
    ExpressionAttributeValues: { ':pending': { S: 'p#' }, ':scheduled': { S: SCHEDULED_PREFIX } },
  }
  const others = new Set<string>()
  for await (const { Items = [] } of paginateScan({ client: dynamo }, scan))
    for (const { region } of Items) if (region?.S && region.S !== LOCAL_REGION) others.add(region.S)

  if (others.size === 0) return []
  return [
    `Some unsent rows were written in the Region ${[...others].join(' or ')}, but startRelay and startSweeper take only those of ${LOCAL_REGION} by default. Use deliverTo, which takes all, or give the producer the Region ${LOCAL_REGION}.`,
  ]
}
