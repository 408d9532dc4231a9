import {
  BatchGetItemCommand,
  DescribeTableCommand,
  type DynamoDBClient,
  ScanCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { pacedReads } from '../../../../functions/runtime/paced-reads.ts'
import { systemClock } from '../../../../src/base/clock.ts'

const provisioned = (ReadCapacityUnits: number, more = {}) => ({
  ProvisionedThroughput: { ReadCapacityUnits },
  ...more,
})
const onDemand = (MaxReadRequestUnits: number, more = {}) =>
  provisioned(0, {
    BillingModeSummary: { BillingMode: 'PAY_PER_REQUEST' },
    OnDemandThroughput: { MaxReadRequestUnits },
    ...more,
  })

/**
 * Creates a rate-limited client over a fake DynamoDB in which each request consumes 10 capacity units. `DescribeTable`
 * is denied for tables that are not in `tables`.
 */
async function open(tables: Record<string, object>, until = 600_000) {
  let now = 0
  const sleep = async (ms: number) => {
    now += ms
  }
  const clock = { ...systemClock, now: () => now, sleep }
  const send = async (command: { input: { TableName?: string } }) => {
    if (!(command instanceof DescribeTableCommand)) {
      const used = { CapacityUnits: 10 }
      return { ConsumedCapacity: command instanceof BatchGetItemCommand ? [used] : used }
    }
    const Table = tables[command.input.TableName ?? '']
    if (Table === undefined) throw Object.assign(new Error('denied'), { name: 'AccessDeniedException' })
    return { Table }
  }
  const client = { send } as unknown as DynamoDBClient
  const dynamo = await pacedReads(client, { outboxTable: 'outbox', ledgerTables: ['ledger'], clock, until })
  const scan = async () => {
    const command = new ScanCommand({ TableName: 'outbox', Segment: 0, TotalSegments: 1 })
    await dynamo.send(command)
    return command.input.Limit
  }
  return { dynamo, scan, now: () => now }
}

it.each<[string, number, Record<string, object>]>([
  ['at a quarter of its provisioned read capacity', 1000, { outbox: provisioned(40) }],
  ['at a quarter of its maximum on-demand throughput', 1000, { outbox: onDemand(40) }],
  [
    'at more than a quarter of its capacity if the scan would otherwise take over a day',
    500,
    { outbox: provisioned(40, { TableSizeBytes: 20 * 8192 * 69_120 }) },
  ],
  ['at full speed if the table has no throughput limit', 0, { outbox: onDemand(-1), ledger: provisioned(4) }],
  ['at full speed if DescribeTable is denied', 0, { ledger: provisioned(4) }],
])('the scheduled `verify` run scans the outbox table %s', async (_, waitMs, tables) => {
  const { scan, now } = await open(tables)
  await scan()
  await scan()
  expect(now()).toBe(waitMs)
})

it('the scheduled `verify` run throttles its own reads, but never waits past its deadline', async () => {
  const { dynamo, scan, now } = await open({ outbox: provisioned(1), ledger: provisioned(4) }, 15_000)
  const lookUp = () => dynamo.send(new BatchGetItemCommand({ RequestItems: { ledger: { Keys: [] } } }))
  await scan()
  await dynamo.send(new UpdateItemCommand({ TableName: 'outbox', Key: {}, UpdateExpression: 'REMOVE a' }))
  await lookUp()
  expect(now()).toBe(0)
  await lookUp()
  expect(now()).toBe(10_000)
  await scan()
  expect(now()).toBe(15_000)
})

it.each([
  ['scans the outbox table in small pages if the ledger has little read capacity', 1000, 10],
  [
    'makes its scan pages large enough to finish a huge outbox table, despite low ledger read capacity',
    100_000_000,
    200,
  ],
])('`verify` %s', async (_, ItemCount, limit) => {
  const { scan } = await open({ outbox: onDemand(-1, { ItemCount }), ledger: provisioned(5) })
  expect(await scan()).toBe(limit)
})
