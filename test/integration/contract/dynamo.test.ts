import {
  type AttributeValue,
  BatchExecuteStatementCommand,
  BatchGetItemCommand,
  DeleteItemCommand,
  type DynamoDBClient,
  GetItemCommand,
  PutItemCommand,
  QueryCommand,
  TransactGetItemsCommand,
  TransactWriteItemsCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createTables } from '../../../src/table/dynamo-create-tables.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'

/** Sends the same requests to the in-memory fake and to a DynamoDB emulator, and expects the same responses. */

const TableName = 'requests'
const [S, N] = [(text: string) => ({ S: text }), (value: number) => ({ N: String(value) })]
const key = (pk: string, sk = '-') => ({ pk: S(pk), sk: S(sk) })
const item = (pk: string, more: Record<string, AttributeValue> = {}, sk = '-') => ({ ...key(pk, sk), ...more })
const update = (UpdateExpression: string, values?: Record<string, AttributeValue>, more: object = {}) =>
  [
    UpdateItemCommand,
    {
      Key: key('a'),
      UpdateExpression,
      ...(values && { ExpressionAttributeValues: values }),
      ReturnValues: 'ALL_NEW',
      ...more,
    },
  ] as const
const put = (Item: object, more: object = {}) => [PutItemCommand, { Item, ...more }] as const
const query = (KeyConditionExpression: string, values: Record<string, AttributeValue>, more: object = {}) =>
  [QueryCommand, { KeyConditionExpression, ExpressionAttributeValues: values, ...more }] as const
const transact = (...TransactItems: object[]) => [TransactWriteItemsCommand, { TransactItems }] as const
const Put = (Item: object, more: object = {}) => ({ Put: { TableName, Item, ...more } })
const statements = (...all: [string, ...AttributeValue[]][]) =>
  [
    BatchExecuteStatementCommand,
    { Statements: all.map(([Statement, ...Parameters]) => ({ Statement, Parameters })) },
  ] as const
const isNew = { ConditionExpression: 'attribute_not_exists(pk)' }

/** The requests to compare. They run in this order against one table, so later requests depend on earlier ones. */
const REQUESTS: readonly (readonly [Command: new (input: never) => object, input: object])[] = [
  put(item('a', { n: N(1), tags: { SS: ['x'] }, bytes: { B: new Uint8Array([1, 2]) } })),
  put(item('a'), isNew),
  put({ pk: S('a') }),
  put({ ...key('a'), sk: N(1) }),
  put(item('')),
  put(item('a', { due: S('text') })),
  put(item('a', { body: S('x'.repeat(409_600)) })),
  put(item('a'), { ConditionExpression: 'n = :n' }),
  put(item('a'), { ConditionExpression: 'n = ', ExpressionAttributeValues: { ':n': N(1) } }),
  put(item('a'), { ConditionExpression: 'attribute_exists(pk)', ExpressionAttributeNames: { '#unused': 'x' } }),
  update('SET n = n + :one, was = n', { ':one': N(1) }),
  ...[
    'SET n = (n - :one)',
    'SET fresh = (if_not_exists(fresh, :one) - :one), n = (n + :one)',
    'SET n = (n) + (:one) REMOVE fresh',
    'SET n = :one + (n - :one), fresh = if_not_exists(fresh, (:one))',
    'SET n = (nothing - :one)',
    'SET n = (n - :one',
    'SET n = n - :one - :one',
    'SET (n) = :one',
    'ADD n (:one)',
  ].map((expression) => update(expression, { ':one': N(1) })),
  update('SET n = (n - :text)', { ':text': S('1') }),
  put(item('a'), { ConditionExpression: 'attribute_exists((pk))' }),
  update('SET absent = nothing'),
  update('SET Status = :one', { ':one': N(1) }),
  update('SET "n" = :one', { ':one': N(1) }),
  put(item('a'), { ConditionExpression: 'attribute_not_exists(token)' }),
  [GetItemCommand, { Key: key('a'), ProjectionExpression: 'pk, shard' }],
  update('ADD tags :none', { ':none': { SS: [] } }),
  put(item('a', { deep: { M: { list: { L: [{ NS: [] }] } } } })),
  put(item('a', { tags: { SS: ['x', 'x'] } })),
  [TransactGetItemsCommand, { TransactItems: ['a', 'a'].map((pk) => ({ Get: { TableName, Key: key(pk) } })) }],
  update('SET pk = :pk', { ':pk': S('b') }),
  update('ADD n :n, tags :tags REMOVE was', { ':n': N(5), ':tags': { SS: ['y'] } }),
  update('DELETE tags :tags', { ':tags': { SS: ['x', 'y'] } }),
  update('SET history = list_append(if_not_exists(history, :none), :act)', {
    ':none': { L: [] },
    ':act': { L: [S('x')] },
  }),
  update(
    'SET n = :n',
    { ':n': N(1) },
    {
      ConditionExpression: 'n BETWEEN :n AND :n OR (begins_with(pk, :a) AND NOT n IN (:n))',
      ExpressionAttributeValues: { ':n': N(1), ':a': S('a') },
    },
  ),
  ...[1, 2, 10].map((n) =>
    put(item('g', { shard: S('s'), due: N(100 - n), created: N(n), rank1: N(n) }, String(n).padStart(2, '0'))),
  ),
  query('pk = :pk', { ':pk': S('g') }, { Limit: 2 }),
  query('pk = :pk', { ':pk': S('g') }, { ExclusiveStartKey: key('g', '02') }),
  query(
    'pk = :pk AND sk BETWEEN :a AND :b',
    { ':pk': S('g'), ':a': S('02'), ':b': S('99') },
    { ScanIndexForward: false },
  ),
  query(
    'pk = :pk',
    { ':pk': S('g') },
    {
      FilterExpression: 'rank1 > :one',
      ExpressionAttributeValues: { ':pk': S('g'), ':one': N(1) },
      ProjectionExpression: 'sk',
    },
  ),
  query('#s = :s', { ':s': S('s') }, { IndexName: 'pending', ExpressionAttributeNames: { '#s': 'shard' } }),
  query(
    '#s = :s AND due > :due',
    { ':s': S('s'), ':due': N(95) },
    { IndexName: 'pending', ExpressionAttributeNames: { '#s': 'shard' }, Select: 'COUNT' },
  ),
  query(
    '#s = :s',
    { ':s': S('s') },
    { IndexName: 'pending', ExpressionAttributeNames: { '#s': 'shard' }, ConsistentRead: true },
  ),
  query('pk = :pk', { ':pk': S('g') }, { Limit: '2' }),
  query('pk = :pk AND sk BETWEEN :pk AND rank1', { ':pk': S('g') }),
  query('sk = :sk', { ':sk': S('01') }),
  transact(Put(item('t1')), Put(item('t2'), isNew)),
  transact(Put(item('t3')), Put(item('t2'), { ...isNew, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' })),
  transact(Put(item('t3')), Put(item('t3'))),
  [TransactGetItemsCommand, { TransactItems: ['t1', 't3'].map((pk) => ({ Get: { TableName, Key: key(pk) } })) }],
  [BatchGetItemCommand, { RequestItems: { [TableName]: { Keys: [key('t2'), key('t3')] } } }],
  [BatchGetItemCommand, { RequestItems: { [TableName]: { Keys: [key('t2'), key('t2')] } } }],
  statements(
    [`INSERT INTO "${TableName}" VALUE {'pk': ?, 'sk': ?}`, S('t1'), S('-')],
    [`INSERT INTO "${TableName}" VALUE {'pk': ?, 'sk': ?}`, S('p'), S('-')],
    [`UPDATE "${TableName}" SET "n" = ? WHERE "pk" = ? AND "sk" = ? AND "n" IS MISSING`, N(1), S('t2'), S('-')],
    [`UPDATE "${TableName}" SET "n" = ? WHERE "pk" = ? AND "sk" = ?`, N(1), S('none'), S('-')],
  ),
  statements(
    [`INSERT INTO "missing" VALUE {'pk': ?, 'sk': ?}`, S('q'), S('-')],
    [`INSERT INTO "${TableName}" VALUE {'pk': ?}`, S('q')],
    [`UPDATE "${TableName}" SET "n" = ? WHERE "pk" = ?`, N(2), S('t2')],
    [`UPDATE "${TableName}" SET "n" = ? WHERE ("pk" = ? OR "pk" = ?) AND "sk" = ?`, N(2), S('t1'), S('t2'), S('-')],
    [`INSERT INTO "${TableName}" VALUE {'pk': ?, 'sk': ?, price: ?}`, S('q'), S('-'), N(1)],
  ),
  [GetItemCommand, { Key: key('q') }],
  [DeleteItemCommand, { Key: key('p'), ReturnValues: 'ALL_OLD' }],
  [GetItemCommand, { Key: key('p') }],
  [GetItemCommand, { Key: { pk: S('p') } }],
  [GetItemCommand, { Key: key('p'), TableName: 'missing' }],
]

let engine: TestDynamo
const fake = createFakeDynamo()
beforeAll(async () => {
  engine = await startDynamo()
  for (const { client } of [engine, fake]) await createTables({ client, outboxTable: TableName })
})
afterAll(() => engine.stop())

/**
 * Sends a command and returns the comparable part of the result: the response without metadata and messages, or the
 * error's name and cancellation codes.
 */
async function answerOf(client: DynamoDBClient, command: object): Promise<unknown> {
  const told = ['$metadata', 'Message', 'TableName']
  try {
    const answer = await client.send(command as GetItemCommand)
    return JSON.parse(JSON.stringify(answer, (name, value) => (told.includes(name) ? undefined : value)))
  } catch (error) {
    const { name, CancellationReasons: reasons } = error as Error & { CancellationReasons?: { Code: string }[] }
    return reasons === undefined ? name : [name, reasons.map(({ Code }) => Code)]
  }
}

it('the fake DynamoDB returns the same responses and errors as a DynamoDB emulator', async () => {
  for (const [Command, input] of REQUESTS) {
    const isBatch = /^(Batch|Transact)/.test(Command.name)
    const command = new Command((isBatch ? input : { TableName, ...input }) as never)
    const expected = await answerOf(engine.client, command)
    const request = `${Command.name} ${JSON.stringify(input).slice(0, 300)}`
    expect.soft(await answerOf(fake.client, command), request).toEqual(expected)
  }
})

it('the fake returns the stored item for a failed UPDATE, but like AWS not for a failed INSERT', async () => {
  const Item = item('taken', { n: N(1) })
  await fake.client.send(new PutItemCommand({ TableName, Item }))
  const errorOf = async (Statement: string, ...Parameters: AttributeValue[]) => {
    const Statements = [{ Statement, Parameters, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' as const }]
    return (await fake.client.send(new BatchExecuteStatementCommand({ Statements }))).Responses?.[0]?.Error
  }
  const insert = `INSERT INTO "${TableName}" VALUE {'pk': ?, 'sk': ?}`
  expect(await errorOf(insert, Item.pk, Item.sk)).toEqual({ Code: 'DuplicateItem' })
  const set = `UPDATE "${TableName}" SET "n" = ? WHERE "pk" = ? AND "sk" = ? AND "n" IS MISSING`
  expect(await errorOf(set, N(2), Item.pk, Item.sk)).toEqual({ Code: 'ConditionalCheckFailed', Item })
})
