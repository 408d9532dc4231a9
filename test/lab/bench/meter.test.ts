import {
  BatchExecuteStatementCommand,
  BatchGetItemCommand,
  type DynamoDBClient,
  QueryCommand,
  TransactGetItemsCommand,
  TransactWriteItemsCommand,
} from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { createTables } from '../../../src/index.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { meterDynamo, type Usage } from './meter.ts'

/** The benchmarks' cost figures are correct only if the DynamoDB emulator counts capacity units as DynamoDB does. */
let dynamo: TestDynamo
let client: DynamoDBClient
let used: () => Usage
const [outbox, ledger] = ['outbox-meter', 'ledger-meter']

beforeAll(async () => {
  dynamo = await startDynamo()
  await createTables({ client: dynamo.client, outboxTable: outbox, ledgerTable: ledger })
  client = dynamo.newClient()
  used = meterDynamo(client)
})
afterAll(() => dynamo.stop())
beforeEach(() => used())

const put = (pk: string, bytes = 500) => {
  const Item = { pk: { S: pk }, sk: { S: '-' }, shard: { S: 'p#00' }, due: { N: '1' }, body: { S: 'x'.repeat(bytes) } }
  return { Put: { TableName: outbox, Item } }
}
const transact = (...TransactItems: ReturnType<typeof put>[]) =>
  client.send(new TransactWriteItemsCommand({ TransactItems }))
const execute = (Statements: { Statement: string; Parameters: { S: string }[] }[]) =>
  client.send(new BatchExecuteStatementCommand({ Statements }))
const claim = (pk: string) => ({
  Statement: `INSERT INTO "${ledger}" VALUE {'pk': ?, 'sk': ?}`,
  Parameters: [{ S: pk }, { S: 'consumer/handler' }],
})

describe("The benchmarks' DynamoDB capacity meter", () => {
  it('counts 2 WCU per KB of a transactional write, plus 1 per GSI entry', async () => {
    await transact(put('a'))
    expect(used()).toEqual({ requests: 1, writeUnits: 3, readUnits: 0 })
    await transact(put('b', 1500), put('c'))
    expect(used()).toEqual({ requests: 1, writeUnits: 5 + 3, readUnits: 0 })
  })

  it('counts 2 WCU for an update that removes a row from a GSI', async () => {
    await transact(put('d'), put('e'))
    used()
    const Statement = `UPDATE "${outbox}" SET "expires" = 1 REMOVE "shard" WHERE "pk" = ? AND "sk" = ?`
    await execute(['d', 'e'].map((pk) => ({ Statement, Parameters: [{ S: pk }, { S: '-' }] })))
    expect(used()).toEqual({ requests: 1, writeUnits: 4, readUnits: 0 })
  })

  it('counts 1 WCU per ledger insert, even if the item already exists', async () => {
    const units: number[] = []
    for (const claims of [['f'], ['f'], ['f', 'g', 'h'], ['f', 'g', 'h', 'i']]) {
      await execute(claims.map(claim))
      units.push(used().writeUnits)
    }
    expect(units).toEqual([1, 1, 3, 4])
  })

  it('counts 0.5, 1 and 2 RCU for eventually consistent, strongly consistent and transactional reads', async () => {
    await transact(put('j', 3000), put('k', 3000))
    used()
    const keys = ['j', 'k'].map((pk) => ({ pk: { S: pk }, sk: { S: '-' } }))
    await client.send(new BatchGetItemCommand({ RequestItems: { [outbox]: { Keys: keys } } }))
    expect(used().readUnits).toBe(1)
    const KeyConditionExpression = 'pk = :pk'
    const ExpressionAttributeValues = { ':pk': { S: 'j' } }
    const query = { TableName: outbox, ConsistentRead: true, KeyConditionExpression, ExpressionAttributeValues }
    await client.send(new QueryCommand(query))
    expect(used().readUnits).toBe(1)
    const TransactItems = keys.map((Key) => ({ Get: { TableName: outbox, Key } }))
    await client.send(new TransactGetItemsCommand({ TransactItems }))
    expect(used().readUnits).toBe(4)
  })

  it('counts 0.5 RCU for a query of an empty GSI partition', async () => {
    const query = {
      TableName: outbox,
      IndexName: 'pending',
      KeyConditionExpression: '#shard = :shard',
      ExpressionAttributeNames: { '#shard': 'shard' },
      ExpressionAttributeValues: { ':shard': { S: 'p#63' } },
    }
    await client.send(new QueryCommand(query))
    expect(used()).toEqual({ requests: 1, readUnits: 0.5, writeUnits: 0 })
  })
})
