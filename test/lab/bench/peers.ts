import { createHash, randomUUID } from 'node:crypto'
import { processPartialResponse, SqsFifoPartialProcessorAsync } from '@aws-lambda-powertools/batch'
import { IdempotencyConfig, makeIdempotent } from '@aws-lambda-powertools/idempotency'
import { DynamoDBPersistenceLayer } from '@aws-lambda-powertools/idempotency/dynamodb'
import {
  type AttributeValue,
  BatchExecuteStatementCommand,
  BatchGetItemCommand,
  type DynamoDBClient,
  paginateQuery,
  TransactWriteItemsCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import { SendMessageBatchCommand } from '@aws-sdk/client-sqs'
import { unmarshall } from '@aws-sdk/util-dynamodb'
import type { Context, SQSEvent, SQSRecord } from 'aws-lambda'
import { ALL_PENDING_SHARDS } from '../../../src/table/row.ts'
import type { StreamRecord } from '../../../src/testing/index.ts'
import type { Clients } from './clients.ts'
import { chunks, DATA, type Item, REGION, SOURCE, TYPE } from './events.ts'
import { refuseFailures } from './steps.ts'

/** The solutions that this package is compared with. */

export type Target = Clients & { readonly queueUrl: string; readonly tableName: string }
type Row = { readonly pk: string; readonly sk: string; readonly body: string }

/**
 * When a relay written by hand marks its rows: never, after each ten, or all at the end. Each row needs its own
 * request.
 */
export type Marks = 'none' | 'each-ten' | 'at-the-end'

/** A relay written by hand that sends ten messages at a time. */
export async function relayByHand(target: Target, records: readonly StreamRecord[], marks: Marks): Promise<void> {
  const sent: Row[] = []
  for (const ten of chunks(records, 10)) {
    const rows = ten.map(({ dynamodb }) => unmarshall(dynamodb.NewImage as Record<string, AttributeValue>) as Row)
    await sendRows(target, rows)
    if (marks === 'each-ten') await Promise.all(rows.map((row) => markRow(target, row)))
    if (marks === 'at-the-end') sent.push(...rows)
  }
  for (const rows of chunks(sent, 50)) await Promise.all(rows.map((row) => markRow(target, row)))
}

async function sendRows({ sqs, queueUrl }: Target, rows: readonly Row[]): Promise<void> {
  const Entries = rows.map(({ pk, sk, body }, n) => ({
    Id: String(n),
    MessageBody: body,
    MessageGroupId: pk,
    MessageDeduplicationId: `${pk}|${sk}`,
  }))
  const { Failed = [] } = await sqs.send(new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries }))
  if (Failed.length > 0) throw new Error(`${Failed.length} entries were refused`)
}

async function markRow({ dynamo, tableName }: Target, { pk, sk }: Row): Promise<void> {
  await dynamo.send(
    new UpdateItemCommand({
      TableName: tableName,
      Key: { pk: { S: pk }, sk: { S: sk } },
      UpdateExpression: 'SET #expires = :expires REMOVE #shard',
      ConditionExpression: 'attribute_exists(#shard)',
      ExpressionAttributeNames: { '#expires': 'expires', '#shard': 'shard' },
      ExpressionAttributeValues: { ':expires': { N: String(Math.floor(Date.now() / 1000) + 604_800) } },
    }),
  )
}

/**
 * Sends a backlog with the same requests as the sweeper, but without checks, retries and time limits. Returns the number
 * of rows.
 */
export async function sweepByHand(target: Target): Promise<number> {
  const { dynamo, tableName } = target
  const keysOf = async (shard: string): Promise<Item[]> => {
    const query = {
      TableName: tableName,
      IndexName: 'pending',
      KeyConditionExpression: '#shard = :shard',
      ExpressionAttributeNames: { '#shard': 'shard' },
      ExpressionAttributeValues: { ':shard': { S: shard } },
    }
    const keys: Item[] = []
    for await (const { Items = [] } of paginateQuery({ client: dynamo }, query))
      keys.push(...Items.map(({ pk, sk }) => ({ pk, sk }) as Item))
    return keys
  }
  const keys = (await Promise.all(ALL_PENDING_SHARDS.map(keysOf))).flat()
  const pages = chunks(keys, 100).values()
  const lane = async (): Promise<void> => {
    for (const Keys of pages) {
      const { Responses } = await dynamo.send(new BatchGetItemCommand({ RequestItems: { [tableName]: { Keys } } }))
      const rows = (Responses?.[tableName] ?? []).map(
        ({ pk, sk, body }) => ({ pk: pk?.S, sk: sk?.S, body: body?.S }) as Row,
      )
      if (rows.length < Keys.length) throw new Error('not every row was read')
      await Promise.all(chunks(rows, 10).map((ten) => sendRows(target, ten)))
      await Promise.all(chunks(rows, 25).map((some) => markRows(target, some)))
    }
  }
  await Promise.all([lane(), lane(), lane()])
  return keys.length
}

async function markRows({ dynamo, tableName }: Target, rows: readonly Row[]): Promise<void> {
  const expires = { N: String(Math.floor(Date.now() / 1000) + 604_800) }
  const Statements = rows.map(({ pk, sk }) => ({
    Statement: `UPDATE "${tableName}" SET "expires" = ? REMOVE "shard" WHERE "pk" = ? AND "sk" = ?`,
    Parameters: [expires, { S: pk }, { S: sk }],
  }))
  const { Responses = [] } = await dynamo.send(new BatchExecuteStatementCommand({ Statements }))
  if (Responses.some((response) => response.Error !== undefined)) throw new Error('not every row was marked')
}

/** The business item that is written together with each event. */
export const orderOf = (orderId: string) => ({
  Put: {
    TableName: 'orders',
    Item: { pk: { S: orderId }, sk: { S: '-' }, total: { N: '42.5' }, note: { S: DATA.note } },
  },
})

/** Writes the same two items as `transact`, without checks and retries. */
export async function transactByHand(client: DynamoDBClient, tableName: string, orderId: string): Promise<void> {
  const id = randomUUID()
  const pk = `K#${SOURCE}/${orderId}`
  const created = Date.now()
  const body = JSON.stringify({
    specversion: '1.0',
    id,
    source: SOURCE,
    type: TYPE,
    subject: orderId,
    time: new Date(created).toISOString(),
    datacontenttype: 'application/json',
    data: { ...DATA, orderId },
  })
  const row = {
    pk: { S: pk },
    sk: { S: '-' },
    id: { S: id },
    v: { N: '1' },
    region: { S: REGION },
    type: { S: TYPE },
    body: { S: body },
    created: { N: String(created) },
    hash: { S: sha256(orderId).slice(0, 43) },
    shard: { S: `p#${String(Number.parseInt(sha256(pk).slice(0, 8), 16) % 64).padStart(2, '0')}` },
    due: { N: String(created + 120_000) },
  }
  const event = { Put: { TableName: tableName, Item: row, ConditionExpression: 'attribute_not_exists(pk)' } }
  await client.send(
    new TransactWriteItemsCommand({ TransactItems: [orderOf(orderId), event], ClientRequestToken: randomUUID() }),
  )
}

function sha256(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}

/** The FIFO batch processor of Powertools with an idempotent handler, combined as in its documentation. */
export function powertoolsConsumer(
  dynamo: DynamoDBClient,
  tableName: string,
  handle: (event: { data: unknown }) => unknown,
) {
  const context = {
    functionName: 'bench',
    invokedFunctionArn: 'arn:aws:lambda:us-east-1:000000000000:function:bench',
    awsRequestId: 'request',
    getRemainingTimeInMillis: () => 30_000,
  } as Context
  const config = new IdempotencyConfig({ eventKeyJmesPath: 'messageId' })
  const persistenceStore = new DynamoDBPersistenceLayer({ tableName, awsSdkV3Client: dynamo })
  const handleRecord = async ({ body }: SQSRecord): Promise<void> => {
    await handle(JSON.parse(body))
  }
  const once = makeIdempotent(handleRecord, { persistenceStore, config })
  const processor = new SqsFifoPartialProcessorAsync()
  return async (event: SQSEvent): Promise<void> => {
    config.registerLambdaContext(context)
    refuseFailures(await processPartialResponse(event, once, processor, { context }))
  }
}
