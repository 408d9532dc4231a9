import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { expect, it } from 'vitest'
import { createConsumer, createLedger, createSqsQueue, on, processOnce } from '../../src/consumer/index.ts'
import { createOutbox, createTables, defineEvent } from '../../src/index.ts'
import { redrive } from '../../src/ops/index.ts'
import { createRelay, createSqsPublisher } from '../../src/relay/index.ts'
import { createQueue } from '../../src/testing/sqs/local-queue.ts'

/**
 * Tests the mistakes that callers can make without type checking. Each must fail immediately with an error code, the
 * name of the option, and the allowed values.
 */

const client = new DynamoDBClient({ region: 'eu-west-1' })
const sqs = new SQSClient({ region: 'eu-west-1' })
const queueUrl = 'https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo'
const deadLetterQueueUrl = queueUrl.replace('orders', 'orders-dead')
const ledger = createLedger({ client, tableName: 'ledger' })
const queue = createSqsQueue({ client: sqs, deadLetterQueueUrl })
const handlers = [on('t', 'a', () => {})]
const parts = { name: 'c', ledger, queue, handlers }
const routes = [{ to: createSqsPublisher({ client: sqs, queueUrl }) }]
const outbox = createOutbox({ client, tableName: 'outbox' })
const event = { source: 's', key: 'k', type: 't', data: 1 }

const URL = 'must be the URL of a queue, such as https://'
const options = (factory: string) => `${factory} needs an object with options; allowed are`

type Call = [title: string, says: string, call: (...given: never[]) => unknown, ...given: unknown[]]
const CALLS: readonly Call[] = [
  ['an outbox without a table', 'tableName is missing. Set it, or OUTBOX_TABLE', () => createOutbox().transact({})],
  [
    'an SQS client passed to createOutbox',
    'client must be a client of DynamoDB',
    createOutbox,
    { client: sqs, tableName: 'x' },
  ],
  [
    'a string passed as documentClient',
    'documentClient must be a client',
    createOutbox,
    { documentClient: 'x', tableName: 'x' },
  ],
  ['createTables without a client', 'client must be a client of DynamoDB', createTables, { outboxTable: 'x' }],
  [
    'the same name for the outbox and ledger tables',
    'must be two tables',
    createTables,
    { client, outboxTable: 'abc', ledgerTable: 'abc' },
  ],
  ['a `send` option that is not a function', 'send must be a function', outbox.transact, { events: [event], send: 1 }],
  [
    'a schema that is not a Standard Schema',
    'schema must be a Standard Schema',
    defineEvent,
    { type: 't', schema: {} },
  ],
  ['a handler without a function', 'handle must be a function', on, 't', 'a'],
  ['a handler without an event type', 'type must be 1–128', on, undefined, 'a', () => {}],
  ['a handler name with a slash', 'handler name must be 1–64', on, 't', 'a/b', () => {}],
  ['a consumer without options', options('createConsumer'), createConsumer],
  ['a consumer without a name', 'name must be 1–64', createConsumer, { ledger, queue, handlers }],
  ['an SQS client passed as `queue`', 'queue must be made by createSqsQueue', createConsumer, { ...parts, queue: sqs }],
  ['a DynamoDB client passed as `ledger`', 'ledger must be made by', createConsumer, { ...parts, ledger: client }],
  ['a consumer without handlers', 'handlers must be an array', createConsumer, { ...parts, handlers: undefined }],
  [
    'a plain function in `handlers`',
    'handlers[0] must be made by on',
    createConsumer,
    { ...parts, handlers: [() => {}] },
  ],
  ['a string instead of an array in `ignore`', 'ignore must be an array', createConsumer, { ...parts, ignore: 'abc' }],
  ['a ledger without a table', 'tableName is missing', () => createLedger({ client }).look([])],
  [
    'a queue without a dead-letter queue',
    'deadLetterQueueUrl is missing',
    () => createSqsQueue({ client: sqs }).setVisibility('', []),
  ],
  [
    'an ARN instead of a queue URL',
    `deadLetterQueueUrl ${URL}`,
    createSqsQueue,
    { client: sqs, deadLetterQueueUrl: 'arn:aws:sqs:x' },
  ],
  [
    'a queue as its own dead-letter queue',
    'must not be the queue itself',
    createSqsQueue,
    { client: sqs, queueUrl, deadLetterQueueUrl: queueUrl },
  ],
  [
    'a FIFO queue with a standard dead-letter queue',
    'must be of the same kind as the queue',
    redrive,
    {
      dynamo: client,
      sqs,
      consumers: [{ name: 'c', ledgerTable: 'l', queueUrl, deadLetterQueueUrl: 'https://sqs/1/dead' }],
    },
    { select: { all: true }, by: 'me' },
  ],
  ['an SQS publisher with an empty queue URL', `queueUrl ${URL}`, createSqsPublisher, { client: sqs, queueUrl: '' }],
  [
    'a DynamoDB client passed to createSqsPublisher',
    'client must be a client of SQS',
    createSqsPublisher,
    { client, queueUrl },
  ],
  ['a relay without routes', 'routes must be an array with at least one', createRelay, { client, tableName: 'x' }],
  ['a relay without a table', 'tableName must be the name', createRelay, { client, routes }],
  [
    "a string as a route's destination",
    '.to must be a destination',
    createRelay,
    { client, tableName: 'x', routes: [{ to: 'x' }] },
  ],
  ['a redrive without a client', 'dynamo must be a client of DynamoDB', redrive, { outboxTable: 'x' }, {}],
  ['an event without an id', 'eventId must be', processOnce, ledger, { consumer: 'c', handler: 'h' }, () => {}],
  ['a local queue name with a space', 'name must be 1–70', createQueue, sqs, 'a b'],
]

it.each(CALLS)('the public API throws a descriptive error for %s', async (_, says, call, ...given) => {
  const error: unknown = await Promise.resolve()
    .then(() => call(...(given as never[])))
    .catch((thrown: unknown) => thrown)
  expect(error).toMatchObject({ name: 'OutboxError', code: expect.stringMatching(/^INVALID_(SETTING|EVENT)$/) })
  expect(String(error)).toContain(says)
})
