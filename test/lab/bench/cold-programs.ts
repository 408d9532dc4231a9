import { DATA, SOURCE, TYPE } from './events.ts'

/* The functions whose cold starts are compared, as their users would write them. Each imports only what it needs. */

const ORDER = `{ Put: { TableName: 'orders', Item: { pk: { S: orderId }, total: { N: '42.5' } } } }`
const EVENT = `source: '${SOURCE}', type: '${TYPE}', data: ${JSON.stringify(DATA)}`

export const PRODUCER = `import { createOutbox } from './src/index.ts'
const outbox = createOutbox()
export const handler = async ({ orderId }) => {
  const writes = [{ Put: { TableName: 'orders', Item: { pk: orderId, total: 42.5 } } }]
  await outbox.transact({ writes, events: [{ ${EVENT}, key: orderId }] })
}`

export const PEER_PRODUCER = `import { randomUUID } from 'node:crypto'
import { DynamoDBClient, TransactWriteItemsCommand } from '@aws-sdk/client-dynamodb'
const client = new DynamoDBClient()
export const handler = async ({ orderId }) => {
  const Item = { pk: { S: orderId }, sk: { S: '-' }, body: { S: JSON.stringify({ id: randomUUID(), ${EVENT} }) } }
  const event = { Put: { TableName: process.env.OUTBOX_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } }
  await client.send(new TransactWriteItemsCommand({ TransactItems: [${ORDER}, event] }))
}`

export const CONSUMER = `import { createConsumer, on } from './src/consumer/index.ts'
export const handler = createConsumer({ name: 'shop', handlers: [on('${TYPE}', 'note', () => console.log('handled'))] })`

export const PEER_CONSUMER = `import { processPartialResponse, SqsFifoPartialProcessorAsync } from '@aws-lambda-powertools/batch'
import { IdempotencyConfig, makeIdempotent } from '@aws-lambda-powertools/idempotency'
import { DynamoDBPersistenceLayer } from '@aws-lambda-powertools/idempotency/dynamodb'
const config = new IdempotencyConfig({ eventKeyJmesPath: 'messageId' })
const persistenceStore = new DynamoDBPersistenceLayer({ tableName: process.env.LEDGER_TABLE })
const once = makeIdempotent(async ({ body }) => JSON.parse(body) && console.log('handled'), { persistenceStore, config })
const processor = new SqsFifoPartialProcessorAsync()
export const handler = (event, context) => {
  config.registerLambdaContext(context)
  return processPartialResponse(event, once, processor, { context })
}`

export const PEER_RELAY = `import { SendMessageBatchCommand, SQSClient } from '@aws-sdk/client-sqs'
const sqs = new SQSClient()
export const handler = async ({ Records }) => {
  const Entries = Records.map(({ dynamodb: { NewImage: { pk, sk, body } } }, n) =>
    ({ Id: String(n), MessageBody: body.S, MessageGroupId: pk.S, MessageDeduplicationId: pk.S + sk.S }))
  const { Failed = [] } = await sqs.send(new SendMessageBatchCommand({ QueueUrl: process.env.QUEUE_URL, Entries }))
  if (Failed.length > 0) throw new Error('an entry was refused')
}`

/** Plays Lambda: loads a function, invokes it once, and prints its answer and the CPU time of the whole process. */
export const RUNTIME = `const { handler } = await import(process.argv[2])
const context = { functionName: 'bench', awsRequestId: 'request', getRemainingTimeInMillis: () => 30000 }
const answer = await handler(JSON.parse(process.argv[3]), context)
const { user, system } = process.cpuUsage()
console.log(JSON.stringify({ cpu: (user + system) / 1e6, answer }))
process.exit()`
