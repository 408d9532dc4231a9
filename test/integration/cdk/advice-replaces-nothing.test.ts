import { Duration, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { AttributeType, type ITable, StreamViewType, Table, type TableProps } from 'aws-cdk-lib/aws-dynamodb'
import { Key } from 'aws-cdk-lib/aws-kms'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import { type ITopic, Topic } from 'aws-cdk-lib/aws-sns'
import { Queue, type QueueProps } from 'aws-cdk-lib/aws-sqs'
import { expect, it } from 'vitest'
import { type AddConsumerProps, TransactionalOutbox, type TransactionalOutboxProps } from '../../../cdk/index.ts'
import { type HandlerOptions, on } from '../../../src/consumer/index.ts'
import { createApp, type Resource, someFunction } from '../../support/cdk/cdk.ts'

type Build = (stack: Stack) => unknown
type ConsumerProps = Partial<AddConsumerProps>
type Case = {
  readonly deployed: Build
  /** The change that causes the message. Default: the deployed app has it. */
  readonly mistaken?: Build
  readonly advice: RegExp
  readonly fixed: Build
  /** The Region that the fix gives to the stack. */
  readonly region?: string
}

function shop(stack: Stack, consumer: ConsumerProps = {}, props: TransactionalOutboxProps = {}) {
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false, ...props })
  const add = (id: string, own: ConsumerProps) => outbox.addConsumer(id, { handler: someFunction(stack, id), ...own })
  return { add, ledgerTable: add('Shop', consumer).ledgerTable }
}

const named = (name: string, options: HandlerOptions = {}): ConsumerProps => ({
  consumer: { name, handlers: [on('order.placed', 'send', () => {}, options)] },
})

const limited = (consumer: string, name: string, runs: number): ConsumerProps =>
  named(consumer, { rateLimit: { name, runs, perSeconds: 1 } })

const ownQueues = (stack: Stack, props: QueueProps = {}): ConsumerProps => ({
  queue: new Queue(stack, 'Queue', props),
  deadLetterQueue: new Queue(stack, 'Dead'),
})

const ownTable = (stack: Stack, props: Partial<TableProps> = {}): TransactionalOutboxProps => ({
  table: new Table(stack, 'Table', { partitionKey: { name: 'pk', type: AttributeType.STRING }, ...props }) as ITable,
})

const sharingLedger =
  (first: ConsumerProps, second: ConsumerProps): Build =>
  (stack) => {
    const { add, ledgerTable } = shop(stack, first)
    add('Mail', { ...second, ledgerTable })
  }

const reserving = (stack: Stack) => someFunction(stack, 'Reserving', { reservedConcurrentExecutions: 5 })

function aliased(stack: Stack) {
  const latest = someFunction(stack, 'Aliased')
  return { latest, alias: latest.addAlias('live') as IFunction }
}

const withKey: Build = (stack) => shop(stack, {}, { encryptionKey: new Key(stack, 'Key') })
const STREAM = { stream: StreamViewType.NEW_AND_OLD_IMAGES }
const LONG_VISIBILITY = { visibilityTimeout: Duration.hours(1) }

const CASES: Readonly<Record<string, Case>> = {
  "starting the move to a FIFO queue for `onDeadLetter: 'hold'`": {
    deployed: (stack) => shop(stack, { ...named('shop'), fifo: false }),
    mistaken: (stack) => shop(stack, { ...named('shop', { onDeadLetter: 'hold' }), fifo: false }),
    advice: /Remove that option.* "Replace a consumer or its queue"/,
    fixed: sharingLedger({ ...named('shop'), fifo: false }, named('shop')),
  },
  'dividing a rate limit': {
    deployed: (stack) => shop(stack, limited('shop', 'ses', 10)).add('Mail', limited('mail', 'ses', 10)),
    advice: /Give each consumer half the limit/,
    fixed: (stack) => shop(stack, limited('shop', 'ses-shop', 5)).add('Mail', limited('mail', 'ses-mail', 5)),
  },
  'sharing a rate limit with a new consumer': {
    deployed: (stack) => shop(stack, limited('shop', 'ses', 10)),
    mistaken: (stack) => shop(stack, limited('shop', 'ses', 10)).add('Mail', limited('mail', 'ses', 10)),
    advice: /Only a consumer that is not deployed yet/,
    fixed: sharingLedger(limited('shop', 'ses', 10), limited('mail', 'ses', 10)),
  },
  'giving a namesake the deployed ledger': {
    deployed: (stack) => shop(stack, named('shop')),
    mistaken: (stack) => shop(stack, named('shop')).add('Mail', named('shop')),
    advice: /give the new consumer the deployed one's `ledgerTable`/,
    fixed: sharingLedger(named('shop'), named('shop')),
  },
  'renaming a namesake that is not deployed yet': {
    deployed: (stack) => shop(stack, named('shop')),
    mistaken: (stack) => shop(stack, named('shop')).add('Mail', named('shop')),
    advice: /rename the one that is not deployed yet/,
    fixed: (stack) => shop(stack, named('shop')).add('Mail', named('mail')),
  },
  'fixing the props beside an existing queue': {
    deployed: (stack) => shop(stack, ownQueues(stack)),
    mistaken: (stack) => shop(stack, { ...ownQueues(stack), fifo: true, queueName: 'shop.fifo', ...LONG_VISIBILITY }),
    advice: /Leave fifo out.* Leave queueName out.* Set visibilityTimeout where you create the queue/,
    fixed: (stack) => shop(stack, ownQueues(stack, LONG_VISIBILITY)),
  },
  'giving an existing table a stream, but no name': {
    deployed: (stack) => ownTable(stack),
    mistaken: (stack) => shop(stack, {}, { ...ownTable(stack), tableName: 'events' }),
    advice: /give it one with `NEW_AND_OLD_IMAGES`.* Leave tableName out/,
    fixed: (stack) => shop(stack, {}, ownTable(stack, STREAM)),
  },
  'setting the Region for a KMS key': {
    deployed: (stack) => shop(stack),
    mistaken: withKey,
    advice: /Set `env: { region }` on the stack\. Only if the stack is not deployed yet/,
    fixed: withKey,
    region: 'eu-central-1',
  },
  'invoking the alias': {
    deployed: (stack) => shop(stack, { handler: aliased(stack).latest }),
    advice: /To use the alias, pass it as `handler`/,
    fixed: (stack) => shop(stack, { handler: aliased(stack).alias }),
  },
  'limiting the mapping to the reserved concurrency': {
    deployed: (stack) => shop(stack, { handler: reserving(stack) }),
    advice: /The prop for the maximum is `maxConcurrency`/,
    fixed: (stack) => shop(stack, { handler: reserving(stack), maxConcurrency: 5 }),
  },
  'giving the alarms a topic': {
    deployed: (stack) => shop(stack, {}, { alarms: {} }),
    advice: /set `alarms: { topic }`/,
    fixed: (stack) => shop(stack, {}, { alarms: { topic: new Topic(stack, 'Pager') as ITopic } }),
  },
}

/** `stores` has each table and queue, with the properties whose change would replace it. */
function synthesize(build: Build, region?: string): { readonly said: string; readonly stores: readonly unknown[] } {
  const app = createApp()
  const stack = new Stack(app, 'Stack', region === undefined ? {} : { env: { region } })
  build(stack)

  const stores = Object.entries<Resource>(Template.fromStack(stack).toJSON()['Resources'])
    .filter(([, { Type }]) => /^AWS::(SQS::Queue|DynamoDB::\w+)$/.test(Type))
    .map(([id, { Type, Properties }]) => [
      id,
      Type,
      ...['TableName', 'KeySchema', 'QueueName', 'FifoQueue'].map((name) => Properties?.[name]),
    ])
  const { messages } = app.synth().getStackByName('Stack')
  return { said: messages.map(({ entry }) => entry.data).join('\n'), stores }
}

function messagesOrError(build: Build): string {
  try {
    return synthesize(build).said
  } catch (error) {
    return String(error)
  }
}

it.each(Object.entries(CASES))('%s replaces no table or queue', (_, { deployed, mistaken, advice, fixed, region }) => {
  const before = synthesize(deployed)
  expect(before.stores).not.toEqual([])
  expect(mistaken ? messagesOrError(mistaken) : before.said).toMatch(advice)

  const after = synthesize(fixed, region)

  expect(after.said).not.toMatch(advice)
  expect(after.stores).toEqual(expect.arrayContaining([...before.stores]))
})
