import {
  CreateTableCommand,
  DeleteItemCommand,
  type DynamoDBClient,
  GetItemCommand,
  PutItemCommand,
  QueryCommand,
  TransactWriteItemsCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { runs } from '../../model/runs.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import {
  attributes,
  condition,
  type Expression,
  expression,
  ordering,
  parametersOf,
  SCALARS,
  update,
} from '../../support/services/dynamo-requests.ts'

/** Sends generated requests to the in-memory fake and to the engine, and expects the same responses and items. */

const TYPES = ['S', 'N', 'B'] as const
const fake = createFakeDynamo()
let engine: TestDynamo
let TableName: string
let partitions = 0

/** Sets have no order, and error messages are not compared. */
async function responseOf(client: DynamoDBClient, command: object) {
  try {
    const { $metadata: _, ...response } = await client.send(command as GetItemCommand)
    const comparable = (name: string, value: unknown[]) => (/^[SNB]S$/.test(name) ? value.map(String).sort() : value)
    return JSON.parse(JSON.stringify(response, comparable))
  } catch (error) {
    const { name, CancellationReasons } = error as Error & { CancellationReasons?: { Code: string }[] }
    const reasons = CancellationReasons?.map(({ Code }) => Code)
    return { error: name, reasons }
  }
}

async function expectSame(command: object) {
  const expected = await responseOf(engine.client, command)
  expect(await responseOf(fake.client, command)).toEqual(expected)
}

async function sendToBoth(command: object) {
  for (const { client } of [engine, fake]) await client.send(command as GetItemCommand)
}

beforeAll(async () => {
  engine = await startDynamo()
  TableName = engine.tableName('generated')
  const sortedBy = (name: string) => [
    { AttributeName: 'pk', KeyType: 'HASH' as const },
    { AttributeName: name, KeyType: 'RANGE' as const },
  ]
  await sendToBoth(
    new CreateTableCommand({
      TableName,
      BillingMode: 'PAY_PER_REQUEST',
      KeySchema: sortedBy('sk'),
      AttributeDefinitions: [
        { AttributeName: 'pk', AttributeType: 'S' },
        { AttributeName: 'sk', AttributeType: 'N' },
        ...TYPES.map((type) => ({ AttributeName: `by${type}`, AttributeType: type })),
      ],
      LocalSecondaryIndexes: TYPES.map((type) => ({
        IndexName: `by${type}`,
        KeySchema: sortedBy(`by${type}`),
        Projection: { ProjectionType: 'INCLUDE', NonKeyAttributes: ['aS'] },
      })),
    }),
  )
})
afterAll(() => engine.stop())

const optional = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: undefined })

/** Returns a new key, under which both have this item, or none. */
async function store(item: object | undefined) {
  const Key = { pk: { S: String(++partitions) }, sk: { N: '0' } }
  if (item !== undefined) await sendToBoth(new PutItemCommand({ TableName, Item: { ...item, ...Key } }))
  return { TableName, Key }
}

/** Asks the engine whether it takes these expressions, with a condition that keeps it from applying the update. */
async function isValid({ UpdateExpression, ConditionExpression }: Record<string, Expression | undefined>) {
  const never = ['attribute_exists(pk)', ...(ConditionExpression ? [' AND (', ...ConditionExpression, ')'] : [])]
  const input = { ...(await store(undefined)), ...parametersOf({ UpdateExpression, ConditionExpression: never }) }
  return (await responseOf(engine.client, new UpdateItemCommand(input))).error === 'ConditionalCheckFailedException'
}

it('evaluates conditions as the engine does', async () => {
  const property = fc.asyncProperty(optional(attributes), condition, async (item, ConditionExpression) => {
    const input = { ...(await store(item)), ...parametersOf({ ConditionExpression }), ReturnValues: 'ALL_OLD' }
    await expectSame(new DeleteItemCommand(input))
  })
  await fc.assert(property, runs(600))
})

it('applies updates as the engine does, alone and in a transaction', async () => {
  const way = fc.constantFrom('NONE', 'ALL_OLD', 'ALL_NEW', 'UPDATED_OLD', 'UPDATED_NEW', 'transaction')
  const expressions = fc.record({
    UpdateExpression: update,
    ConditionExpression: fc.oneof({ arbitrary: fc.constant(undefined), weight: 4 }, condition),
  })
  const property = fc.asyncProperty(optional(attributes), expressions, way, async (item, given, ReturnValues) => {
    // For an item that did not exist, DynamoDB returns nothing, but the engine returns the key.
    fc.pre(item !== undefined || ReturnValues !== 'ALL_OLD')
    const place = await store(item)
    const Update = { ...place, ...parametersOf(given) }
    if (ReturnValues === 'transaction') {
      // DynamoDB rejects an invalid expression before a transaction starts, but the engine cancels the transaction.
      fc.pre(await isValid(given))
      await expectSame(new TransactWriteItemsCommand({ TransactItems: [{ Update }] }))
    } else await expectSame(new UpdateItemCommand({ ...Update, ReturnValues }))
    await expectSame(new GetItemCommand({ ...place, ConsistentRead: true }))
  })
  await fc.assert(property, runs(500))
})

it.each(TYPES)('queries a local secondary index with a sort key of type %s as the engine does', async (type) => {
  const IndexName = `by${type}`
  const name = fc.constant(IndexName)
  const textOf = (value: object) => (type === 'N' ? Number : String)(Object.values(value)[0])
  const key = fc.oneof(SCALARS[type]).filter((value) => textOf(value) !== '')
  const pk = { S: IndexName }
  const keys = new Map((await fc.sample(key, { seed: 1, numRuns: 100 })).map((value) => [textOf(value), value]))
  const items = await fc.sample(attributes, { ...runs(1), numRuns: keys.size })
  for (const [n, value] of [...keys.values()].entries())
    await sendToBoth(
      new PutItemCommand({ TableName, Item: { ...items[n], pk, sk: { N: `${n}` }, [IndexName]: value } }),
    )

  const range = fc.oneof(
    expression`${name} ${fc.oneof(ordering, fc.constant('='))} ${key}`,
    expression`${name} BETWEEN ${key} AND ${key}`,
    ...(type === 'N' ? [] : [expression`begins_with(${name}, ${key})`]),
  )
  const selection = fc.constantFrom(
    {},
    { Select: 'COUNT' },
    { Select: 'ALL_ATTRIBUTES' },
    { ProjectionExpression: 'aS' },
  )
  const options = fc.record({
    ConsistentRead: fc.boolean(),
    ScanIndexForward: fc.boolean(),
    Limit: optional(fc.nat(4)),
  })
  const property = fc.asyncProperty(range, selection, options, async (bounds, selected, more) => {
    const parameters = parametersOf({ KeyConditionExpression: ['pk = ', pk, ' AND ', ...bounds] })
    await expectSame(new QueryCommand({ TableName, IndexName, ...parameters, ...selected, ...more }))
  })
  await fc.assert(property, runs(60))
})
