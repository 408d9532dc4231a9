import {
  CreateTableCommand,
  DescribeTimeToLiveCommand,
  type DynamoDBClient,
  PutItemCommand,
} from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import { countHeldRows } from '../../../src/ops/store/dynamo-held-rows.ts'
import { readHeartbeats } from '../../../src/ops/store/dynamo-outbox-rows.ts'
import { isStillDue } from '../../../src/ops/store/dynamo-overdue-rows.ts'
import { type CheckedSystem, checkSystem } from '../../../src/ops/system.ts'
import { readVerifierState } from '../../../src/ops/verify/dynamo-verifier-state.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { createHeartbeatStore } from '../../../src/relay/sweep/dynamo-heartbeats.ts'
import { createTableInput, LEDGER_TABLE } from '../../../src/table/definition.ts'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { MINUTE } from '../../support/durations.ts'
import { through } from '../../support/faults/through.ts'
import { fastClient } from '../../support/services/fast-client.ts'
import { sweep } from '../../support/setups/aging-shop.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

/** Each page of a query or scan comes after two empty ones, whose keys stand for the place where it begins. */
function withEmptyPages(client: DynamoDBClient): DynamoDBClient {
  const places = new Map<unknown, { readonly start: unknown; readonly empty: number }>()
  return through(client, async ({ name, input }, send) => {
    if (name !== 'Query' && name !== 'Scan') return send()
    const { start, empty } = places.get(input['ExclusiveStartKey']) ?? { start: input['ExclusiveStartKey'], empty: 0 }
    if (empty === 2) return send({ ExclusiveStartKey: start })

    const LastEvaluatedKey = { pk: { S: 'gap' }, sk: { S: String(places.size) } }
    places.set(LastEvaluatedKey, { start, empty: empty + 1 })
    return { Items: [], Count: 0, ScannedCount: 0, LastEvaluatedKey }
  })
}

it.each([
  ['leaves TTL off in a table with items', 1, 'DISABLED'],
  ['turns on TTL in an empty table', 0, 'ENABLED'],
])('after empty pages, `createTables` %s', async (_, items, status) => {
  const client = fastClient(createFakeDynamo())
  const TableName = 'existing'
  await client.send(new CreateTableCommand(createTableInput(TableName, LEDGER_TABLE)))
  if (items > 0) await client.send(new PutItemCommand({ TableName, Item: { pk: { S: 'mine' }, sk: { S: '1' } } }))

  const creating = createTables({ client: withEmptyPages(client), ledgerTable: TableName })
  await (items > 0 ? expect(creating).rejects.toThrow('has items, but no TTL') : creating)
  const { TimeToLiveDescription } = await client.send(new DescribeTimeToLiveCommand({ TableName }))
  expect(TimeToLiveDescription?.TimeToLiveStatus).toBe(status)
})

type Row = { readonly pk: string; readonly sk: string; readonly shard: string; readonly due: number }

const { signal } = new AbortController()
const storeOf = ({ dynamo: client, outboxTable: tableName = '', clock }: CheckedSystem) =>
  createDynamoRowStore({ client, tableName, clock })

it.each<[string, (system: CheckedSystem, row: Row) => Promise<unknown>]>([
  ['the end of a group', (system, { pk }) => storeOf(system).readGroupEnd(pk, signal)],
  ['the rows of a group', (system, { pk }) => storeOf(system).readGroup({ pk, limit: 10 }, signal)],
  ['the pending rows', (system, { shard }) => storeOf(system).readIndex({ shard, limit: 10 }, signal)],
  [
    'their count',
    ({ dynamo, outboxTable = '' }, row) => createHeartbeatStore(dynamo, outboxTable).countShard(row.shard, signal),
  ],
  ['the row behind a dead letter', countHeldRows],
  ['an overdue row', isStillDue],
  ['the heartbeats', readHeartbeats],
  ["the verifier's state", readVerifierState],
])('empty pages do not hide %s', async (_, read) => {
  const shop = openWiredShop()
  await sweep(shop)
  await runVerifier(shop.direct, { until: shop.clock.now() + MINUTE, queueUrls: [] })
  for (const key of ['a', 'b']) await shop.write({ key, group: 'g' })
  const { pk, sk, shard, due } = shop.outboxRows.items().find((item) => item['shard'] !== undefined) ?? {}
  const row = { pk: pk?.S ?? '', sk: sk?.S ?? '', shard: shard?.S ?? '', due: Number(due?.N) }

  const system = checkSystem('test', shop.direct)
  expect(await read({ ...system, dynamo: withEmptyPages(system.dynamo) }, row)).toEqual(await read(system, row))
})
