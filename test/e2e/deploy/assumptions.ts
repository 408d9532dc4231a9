import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import {
  BatchExecuteStatementCommand,
  type BatchStatementRequest,
  DeleteTableCommand,
  DynamoDBClient,
  GetItemCommand,
  TransactWriteItemsCommand,
} from '@aws-sdk/client-dynamodb'
import { createTables } from '../../../src/index.ts'
import { guardedStatement } from '../../../src/table/guard.ts'

/** Asks DynamoDB directly about behavior that the code relies on. Only a run with `--target aws` confirms it. */
export async function checkAssumptions(): Promise<void> {
  const client = new DynamoDBClient()
  const TableName = `outbox-assumptions-${randomUUID()}`
  const Key = { pk: { S: 'row' }, sk: { S: '-' } }
  const read = async () => (await client.send(new GetItemCommand({ TableName, Key, ConsistentRead: true }))).Item
  const errorOf = async (statement: BatchStatementRequest) =>
    (await client.send(new BatchExecuteStatementCommand({ Statements: [statement] }))).Responses?.[0]?.Error
  await createTables({ client, outboxTable: TableName })
  try {
    const insert = { Statement: `INSERT INTO "${TableName}" VALUE {'pk': 'row', 'sk': '-', 'shard': 'p#00', 'due': 1}` }
    assert.equal(await errorOf(insert), undefined)
    assert.equal((await errorOf(insert))?.Code, 'DuplicateItem')

    // SET and REMOVE in one statement, as the relay marks a row. One removed attribute does not exist.
    const set = { first: { N: '1' }, second: { N: '2' } }
    const row = { pk: 'row', sk: '-', shard: 'p#00', redrives: 0 }
    const mark = guardedStatement(TableName, row, { set, remove: ['shard', 'due', 'accepted'] })
    assert.equal(await errorOf(mark), undefined)
    assert.deepEqual(await read(), { ...Key, ...set })
    assert.equal((await errorOf(mark))?.Code, 'ConditionalCheckFailed')

    const Update = {
      TableName,
      Key,
      UpdateExpression: 'ADD runs :one',
      ExpressionAttributeValues: { ':one': { N: '1' } },
    }
    const transaction = { ClientRequestToken: randomUUID(), TransactItems: [{ Update }] }
    for (const _time of [1, 2]) await client.send(new TransactWriteItemsCommand(transaction))
    assert.deepEqual((await read())?.['runs'], { N: '1' })
  } finally {
    await client.send(new DeleteTableCommand({ TableName }))
  }
}
