import { type AttributeValue, DeleteItemCommand, GetItemCommand, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe } from 'vitest'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import type { RowKey } from '../../../src/table/row.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { startDynamo, type TestDynamo } from './dynamo.ts'

type Item = Readonly<Record<string, AttributeValue>>

/** A new table. Reads and writes its items directly, without the tested code. */
export type OpenTable = Awaited<ReturnType<typeof openTable>>

/** Runs the tests of a store on the fake DynamoDB and on a real engine. So a difference between the two is noticed. */
export function describeOnBoth(
  title: string,
  kind: 'outboxTable' | 'ledgerTable',
  tests: (open: () => Promise<OpenTable>) => void,
): void {
  describe.each(['the fake DynamoDB', 'a DynamoDB emulator'])(`${title} (tested on %s)`, (name) => {
    let dynamo: Pick<TestDynamo, 'client' | 'tableName' | 'stop'>
    let tables = 0
    beforeAll(async () => {
      const fake = { client: createFakeDynamo().client, tableName: () => `table-${++tables}`, stop: async () => {} }
      dynamo = name === 'a DynamoDB emulator' ? await startDynamo() : fake
    })
    afterAll(() => dynamo.stop())
    tests(() => openTable(dynamo, kind))
  })
}

async function openTable({ client, tableName }: Pick<TestDynamo, 'client' | 'tableName'>, kind: string) {
  const TableName = tableName('store')
  await createTables({ client, [kind]: TableName })
  const keyOf = ({ pk, sk }: RowKey) => ({ TableName, Key: { pk: { S: pk }, sk: { S: sk } } })
  return {
    client,
    tableName: TableName,
    put: (item: object) => client.send(new PutItemCommand({ TableName, Item: item as Record<string, AttributeValue> })),
    get: async (key: RowKey): Promise<Item | undefined> =>
      (await client.send(new GetItemCommand({ ...keyOf(key), ConsistentRead: true }))).Item,
    remove: (key: RowKey) => client.send(new DeleteItemCommand(keyOf(key))),
  }
}
