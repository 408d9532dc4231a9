import { Arn, Duration, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { AttributeType, type ITable, StreamViewType, Table, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Key } from 'aws-cdk-lib/aws-kms'
import { type IQueue, Queue } from 'aws-cdk-lib/aws-sqs'
import { describe, expect, it } from 'vitest'
import {
  OutboxConsumer,
  type OutboxConsumerProps,
  type OutboxRoute,
  SqsDestination,
  TransactionalOutbox,
} from '../../../cdk/index.ts'
import {
  brokenRules,
  CONSUMER_RULES,
  type ConsumerFacts,
  OUTBOX_RULES,
  type OutboxFacts,
  ROUTES_RULES,
  type RoutesFacts,
} from '../../../cdk/rules.ts'
import { omitUndefined } from '../../../src/base/members.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { proves } from '../../support/project/cases.ts'

const OUTBOX: OutboxFacts = {
  tableGiven: false,
  keyGiven: false,
  streamKnown: false,
  tableSettings: [],
  keepRelayedSeconds: undefined,
  batchingSeconds: 60,
  reservedConcurrency: 1,
  region: 'eu-central-1',
  takeOverRegions: [],
  elsewhere: false,
}

const QUEUE = { kind: 'sqs', name: 'orders', queueUrl: 'Queue' }
const ROUTES: RoutesFacts = {
  routes: [{ to: [QUEUE] }],
}
const to = (...destinations: readonly (typeof QUEUE)[]): Partial<RoutesFacts> => ({ routes: [{ to: destinations }] })

const CONSUMER: ConsumerFacts = {
  tableGiven: false,
  keyGiven: true,
  region: 'eu-central-1',
  fifo: true,
  queueGiven: false,
  queueSettings: [],
  deadLetterFifo: undefined,
  visibilitySeconds: 900,
  timeoutSeconds: 150,
  retentionSeconds: 14 * 86_400,
  deadLetterRetentionSeconds: 14 * 86_400,
  ledgerDays: 30,
  maxConcurrency: undefined,
  batchSize: 10,
  otherConsumer: undefined,
  elsewhere: [],
}

it('valid outbox, route and consumer settings pass all validation rules of the CDK constructs', () => {
  expect(brokenRules(OUTBOX, OUTBOX_RULES)).toEqual([])
  expect(brokenRules(ROUTES, ROUTES_RULES)).toEqual([])
  for (const facts of [{}, { ledgerDays: 28, maxConcurrency: 2 }, { visibilitySeconds: 150 }])
    expect(brokenRules({ ...CONSUMER, ...facts }, CONSUMER_RULES)).toEqual([])
})

/** Each case violates exactly one validation rule, whose error message must explain the fix. */
describe('the validation rules of the CDK constructs', () => {
  it.each<[string, Partial<OutboxFacts>, RegExp]>([
    [
      'an imported table whose stream is unknown',
      { tableGiven: true },
      /If you import the table, use `TableV2.fromTableAttributes/,
    ],
    [
      'a KMS key in a stack without a Region',
      { keyGiven: true, region: undefined },
      /Set `env: \{ region \}` on the stack.*`table`/,
    ],
    [
      'both an existing table and props for a new table',
      { tableGiven: true, streamKnown: true, tableSettings: ['tableName'] },
      /Leave tableName out/,
    ],
    ['a `keepRelayed` period of less than a day', { keepRelayedSeconds: 60 }, /1 to 365 days, but is 60 seconds/],
    ['a `keepRelayed` period of more than a year', { keepRelayedSeconds: 2 * 31_536_000 }, /1 to 365 days/],
    ['a batching window of more than 60 seconds', { batchingSeconds: 61 }, /at most 60 seconds, but is 61/],
    ['a reserved concurrency of 0', { reservedConcurrency: 0 }, /at least 1/],
    ['its own Region in `takeOverRegions`', { takeOverRegions: ['eu-central-1'] }, /only other Regions/],
    ['a table in another Region', { elsewhere: true }, /import its replica/],
  ])('reject an outbox with %s', (_, facts, message) => {
    expect(brokenRules({ ...OUTBOX, ...facts }, OUTBOX_RULES)).toEqual([expect.stringMatching(message)])
  })

  it.each<[string, Partial<RoutesFacts>, RegExp]>([
    ['no route', { routes: [] }, /call addRoute or addConsumer/],
    ['an empty list of event types', { routes: [{ type: [], to: [QUEUE] }] }, /Leave the list out/],
    ['an unnamed destination', to({ ...QUEUE, name: '' }), /1 to 64 characters/],
    ['a destination name longer than 64 characters', to({ ...QUEUE, name: 'n'.repeat(65) }), /1 to 64 characters/],
    ['the same destination name for two queues', to(QUEUE, { ...QUEUE, queueUrl: 'Other' }), /a different `name`/],
  ])('reject routing settings with %s', (_, facts, message) => {
    expect(brokenRules({ ...ROUTES, ...facts }, ROUTES_RULES)).toEqual([expect.stringMatching(message)])
  })

  it.each<[string, Partial<ConsumerFacts>, RegExp]>([
    [
      'a KMS key in a stack without a Region',
      { region: undefined },
      /Set `env: \{ region \}` on the stack.*`ledgerTable`/,
    ],
    ['a queue without its dead-letter queue', { queueGiven: true }, /set deadLetterQueue too/],
    [
      'both an existing queue and props for a new queue',
      { queueGiven: true, deadLetterFifo: true, queueSettings: ['visibilityTimeout'] },
      /visibilityTimeout cannot change an existing queue/,
    ],
    ['a FIFO queue and a standard DLQ', { deadLetterFifo: false }, /must be a FIFO queue/],
    ['a standard queue and a FIFO DLQ', { fifo: false, deadLetterFifo: true }, /must be a standard queue/],
    [
      "a ledger retention shorter than the queue's and the DLQ's retention combined",
      { ledgerDays: 27 },
      /is 27 days.* for 28 days.*Increase ledgerRetention/,
    ],
    ['a ledger retention that is not in whole days', { ledgerDays: 28.5 }, /whole days/],
    [
      'a visibility timeout below the function timeout',
      { visibilitySeconds: 149 },
      /149 seconds, but .* timeout of 150/,
    ],
    ['a visibility timeout of more than 12 hours', { visibilitySeconds: 43_201 }, /at most 12 hours/],
    ['a concurrency of 1', { maxConcurrency: 1 }, /2 to 1000, but is 1\./],
    ['a concurrency of 2.5', { maxConcurrency: 2.5 }, /2 to 1000, but is 2.5/],
    ['a batch size of 11', { batchSize: 11 }, /1 to 10, but is 11/],
    ['a function that belongs to another consumer', { otherConsumer: 'Stack/Other' }, /already serves Stack\/Other/],
    ['an outbox in another account', { elsewhere: ['outbox'] }, /^outbox must be in the account and Region/],
  ])('reject a consumer with %s', (_, facts, message) => {
    expect(brokenRules({ ...CONSUMER, ...facts }, CONSUMER_RULES)).toEqual([expect.stringMatching(message)])
  })
})

const ENV = { account: '111111111111', region: 'eu-west-1' }
const newStack = (env = {}) => new Stack(createApp(), 'Stack', { env })
const newQueue = (stack: Stack, id: string) => new Queue(stack, id, { fifo: true })

/**
 * The tests above call the validation rules directly. These tests check that the constructs pass the right values to
 * those rules.
 */
describe('OutboxConsumer', () => {
  const construct = (props: Partial<OutboxConsumerProps>, stack = newStack()) => {
    new OutboxConsumer(stack, 'Stock', { handler: someFunction(stack), ...props })
  }

  it.each<[string, (stack: Stack) => Partial<OutboxConsumerProps>, RegExp]>([
    [
      'a standard DLQ for a FIFO queue',
      (stack) => ({ deadLetterQueue: new Queue(stack, 'Q') }),
      /must be a FIFO queue/,
    ],
    [
      "a visibility timeout that is shorter than the function's timeout",
      () => ({ visibilityTimeout: Duration.seconds(2) }),
      /function's timeout of 3/,
    ],
    ['a concurrency of 1', () => ({ maxConcurrency: 1 }), /maxConcurrency/],
    ['a queue without its dead-letter queue', (stack) => ({ queue: newQueue(stack, 'Q') }), /set deadLetterQueue too/],
  ])('rejects %s', (_, props, message) => {
    const stack = newStack()
    const text = expect.stringMatching(new RegExp(`^Stack/Stock: .*${message.source}`))
    const refused = expect.objectContaining({ code: 'INVALID_SETTING', message: text })
    expect(() => construct(props(stack), stack)).toThrow(refused)
  })

  it(
    "rejects a ledger retention shorter than the queue's and the DLQ's retention combined",
    proves('ledger-retention'),
    () => {
      const short = { ledgerRetention: Duration.days(27) }
      expect(() => construct(short)).toThrow(/is 27 days, but .* for 28 days/)
      construct({ ledgerRetention: Duration.days(18), retentionPeriod: Duration.days(4) })
    },
  )

  it('rejects a Lambda function that already belongs to another consumer', () => {
    const stack = newStack()
    const handler = someFunction(stack)
    new OutboxConsumer(stack, 'One', { handler })
    expect(() => new OutboxConsumer(stack, 'Two', { handler })).toThrow(/already serves Stack\/One/)
  })

  it('rejects a function that writes to two outboxes', () => {
    const stack = newStack()
    const handler = someFunction(stack)
    const [one, two] = [new TransactionalOutbox(stack, 'One'), new TransactionalOutbox(stack, 'Two')]
    one.addConsumer('Stock', { handler, emitsEvents: true })
    one.addProducer(handler)
    expect(() => two.addProducer(handler)).toThrow(/Stack\/Two: the function already writes to another outbox/)
  })

  it('rejects an outbox or a ledger in another account or Region', () => {
    const constructWith = (place: string) => {
      const stack = newStack(ENV)
      const table = TableV2.fromTableAttributes(stack, 'Table', { tableArn: `arn:aws:dynamodb:${place}:table/t` })
      const outbox = TransactionalOutbox.fromOutboxAttributes(stack, 'Outbox', { table })
      construct({ outbox, ledgerTable: table }, stack)
    }
    constructWith('eu-west-1:111111111111')
    for (const place of ['eu-west-1:222222222222', 'us-east-1:111111111111'])
      expect(() => constructWith(place)).toThrow(/outbox and ledgerTable must be in the account and Region/)
  })
})

describe('TransactionalOutbox', () => {
  /** Creates an outbox with these routes, and returns the validation errors that synthesis would report. */
  const problemsOf = (stack: Stack, ...routes: readonly OutboxRoute[]) =>
    new TransactionalOutbox(stack, 'Outbox', { routes }).node.validate()

  it('reports both a missing stream ARN and a conflicting `tableName` prop for an imported table', () => {
    const stack = newStack()
    const props = { table: TableV2.fromTableName(stack, 'Table', 'outbox'), tableName: 'x' }
    const wrong = /stream of the existing table is not known.*tableName cannot change/s
    expect(() => new TransactionalOutbox(stack, 'Outbox', props)).toThrow(wrong)
  })

  it('rejects a table in another Region, or a replica without a stream ARN', () => {
    const primary = newStack(ENV)
    const partitionKey = { name: 'pk', type: AttributeType.STRING }
    const table = new TableV2(primary, 'Table', { partitionKey, replicas: [{ region: 'us-east-1' }] })
    const elsewhere = new Stack(primary, 'Elsewhere', { env: { ...ENV, region: 'us-east-1' } })
    expect(() => new TransactionalOutbox(elsewhere, 'Far', { table: table as ITable })).toThrow(/import its replica/)
    const near = { table: table.replica('us-east-1') as ITable }
    expect(() => new TransactionalOutbox(elsewhere, 'Near', near)).toThrow(/fromTableAttributes/)
  })

  it('rejects misspelled properties of a destination', () => {
    const queue = newQueue(newStack(), 'Queue')
    expect(() => new SqsDestination(queue, { named: 'n' } as object)).toThrow('"named" is not an option; allowed are')
  })

  it('fails synthesis if no route is defined', () => {
    const stack = newStack()
    new TransactionalOutbox(stack, 'Outbox')
    expect(() => Template.fromStack(stack)).toThrow(/\[Stack\/Outbox\] The outbox has no route/)
  })

  it('rejects duplicate destination names, and queues in another Region', () => {
    const to = (queue: IQueue, name?: string) => ({ to: new SqsDestination(queue, omitUndefined({ name })) })
    const stack = newStack(ENV)
    const [a, b] = [newQueue(stack, 'A'), newQueue(stack, 'B')]
    expect(problemsOf(stack, to(a), to(b, 'A'))).toEqual([expect.stringMatching(/Two destinations have the same name/)])
    const far = Queue.fromQueueArn(stack, 'Far', 'arn:aws:sqs:us-east-1:111122223333:q.fifo')
    expect(() => problemsOf(new Stack(stack, 'Other', { env: ENV }), to(far))).toThrow(
      /Stack\/Far is in another Region than the outbox \(eu-west-1\)/,
    )
  })

  it('accepts a route to twelve imported queues', () => {
    const stack = newStack()
    const to = Array.from({ length: 12 }, (_, n) => {
      const queueArn = Arn.format({ service: 'sqs', resource: `team-${n}.fifo` }, stack)
      return new SqsDestination(Queue.fromQueueArn(stack, `Team${n}`, queueArn))
    })
    expect(problemsOf(stack, { to })).toEqual([])
  })
})

it('an environment-agnostic stack can use `encryptionKey` if the user supplies the tables', () => {
  const stack = new Stack(createApp(), 'Anywhere')
  const encryptionKey = new Key(stack, 'Key')
  const key = (name: string) => ({ name, type: AttributeType.STRING })
  const props = { partitionKey: key('pk'), sortKey: key('sk'), encryptionKey }
  const table = new Table(stack, 'Events', { ...props, stream: StreamViewType.NEW_IMAGE }) as ITable
  const outbox = new TransactionalOutbox(stack, 'Outbox', { encryptionKey, table })
  outbox.addConsumer('Mail', { handler: someFunction(stack), ledgerTable: new Table(stack, 'Ledger', props) as ITable })
  Template.fromStack(stack).allResourcesProperties('AWS::SQS::Queue', {
    KmsMasterKeyId: stack.resolve(encryptionKey.keyArn),
  })
})
