import { queryFirstPage } from '../../aws/first-page.ts'
import { OUTBOX_TABLE } from '../../table/definition.ts'
import { workerShards } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'

/* Cheap looks at the rows that wait for workers, in the GSI `pending`. AWS SDK errors are passed through. */

/** Whether the source has a row for workers that was due by that time. */
export async function hasRowDueBy(system: CheckedSystem, source: string, time: number): Promise<boolean> {
  const found = await Promise.all(workerShards(source).map((shard) => hasEntry(system, shard, '<=', time)))
  return found.includes(true)
}

/** Whether the shard still has a row with this `due`, so that no worker has finished or postponed it. */
export function isStillDue(
  system: CheckedSystem,
  { shard, due }: { readonly shard: string; readonly due: number },
): Promise<boolean> {
  return hasEntry(system, shard, '=', due)
}

async function hasEntry(
  { dynamo, outboxTable }: CheckedSystem,
  shard: string,
  comparison: '=' | '<=',
  due: number,
): Promise<boolean> {
  const { Items = [] } = await queryFirstPage(dynamo, {
    TableName: outboxTable,
    IndexName: OUTBOX_TABLE.index?.name,
    KeyConditionExpression: `#shard = :shard AND #due ${comparison} :due`,
    ExpressionAttributeNames: { '#shard': 'shard', '#due': 'due' },
    ExpressionAttributeValues: { ':shard': { S: shard }, ':due': { N: String(due) } },
    Limit: 1,
  })
  return Items.length > 0
}
