import { QueryCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/index.ts'
import { createAppTables } from '../../support/services/app-tables.ts'

const outboxOf = (aws: LocalAws) => createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })

it('startLocalAws creates local secondary indexes that support consistent reads', async () => {
  const orders = { keys: ['customer', 'id'], localIndexes: { byTotal: ['total:N'], byDay: ['customer', 'day'] } }
  await using aws = await startLocalAws({ tables: { orders } })
  const put = (id: string, total: string) => ({
    Put: { TableName: 'orders', Item: { customer: { S: 'ann' }, id: { S: id }, total: { N: total } } },
  })
  await outboxOf(aws).transact({ writes: [put('a', '10'), put('b', '9')] })
  const query = {
    TableName: 'orders',
    IndexName: 'byTotal',
    ConsistentRead: true,
    KeyConditionExpression: 'customer = :ann',
    ExpressionAttributeValues: { ':ann': { S: 'ann' } },
  }
  expect((await aws.dynamo.send(new QueryCommand(query))).Items).toMatchObject([{ id: { S: 'b' } }, { id: { S: 'a' } }])

  const create = (keys: string[], index: string[]) =>
    createAppTables(aws.dynamo, { wrong: { keys, localIndexes: { byDay: index } } })
  await expect(create(['id'], ['day'])).rejects.toThrow('tables.wrong needs a sort key')
  await expect(create(['a', 'b'], ['b', 'day'])).rejects.toThrow('must have the same partition key')
})
