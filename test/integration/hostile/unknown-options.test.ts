import { Stack } from 'aws-cdk-lib'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { afterAll, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import build from '../../../tsdown.config.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'

/**
 * An exported function. This test discovers all exports automatically, and passes an unknown option as the first
 * argument unless `ARGUMENTS` or `WITHOUT_OPTIONS` lists the function.
 */

type Call = (...args: unknown[]) => unknown

const aws = await startLocalAws()
afterAll(() => aws.stop())
const queue = await aws.createQueue('options', { deadLetter: true })
const table = { client: aws.dynamo, tableName: aws.outboxTable }
const outbox = createOutbox({ ...table, delivery: 'worker' })
const ledger = createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
const system = { dynamo: aws.dynamo, sqs: aws.sqs, outboxTable: aws.outboxTable, consumers: [] }
const stack = new Stack(createApp(), 'Stack')
const construct = new TransactionalOutbox(stack, 'Outbox')
const run = () => {}
const odd = { misspelled: 1 }
const id = { id: 'e-1' }
const select = { all: true }
const template = { Resources: { Table: { Type: 'AWS::DynamoDB::GlobalTable', Properties: {} } }, Outputs: {} }

/** Exports to skip, because they take data or user-chosen names rather than a fixed set of options. */
const WITHOUT_OPTIONS = [
  'OutboxError',
  'alarmTopic',
  'checkDeployment',
  'createFunctions',
  'createManualClock',
  'decodeBody',
  'encryptionKey',
  'isOutboxError',
  'permanentError',
  'reservedConcurrency',
  'throwawayStage',
  'validateData',
]

/**
 * Argument lists by function name. Each list puts the unknown option in one of the places where the function accepts
 * options.
 */
const ARGUMENTS: Record<string, unknown[][]> = {
  on: [
    ['t', 'a', run, odd],
    ['t', 'a', run, { backoff: odd }],
    ['t', 'a', run, { rateLimit: { runs: 1, perSeconds: 1, ...odd } }],
  ],
  processOnce: [[ledger, odd, run]],
  createRelay: [[odd], [{ ...table, routes: [odd] }]],
  createPublisher: [[{ name: 'hook', send: run, ...odd }]],
  connectLocalAws: [[{ ...aws.address, ...odd }]],
  processFunction: [[{ module: import.meta.filename, ...odd }]],
  waitFor: [[() => true, odd]],
  readStatus: [[odd], [{ ...system, consumers: [odd] }]],
  listRows: [[system, odd]],
  listRetries: [[system, odd]],
  listDeadLetters: [
    [system, odd],
    [system, { select: odd }],
  ],
  redrive: [
    [system, { select, by: 'a', ...odd }],
    [system, { select: odd, by: 'a' }],
  ],
  discard: [[system, { select, by: 'a', reason: 'b', ...odd }]],
  discardRelated: [[system, id, { reason: 'b', ...odd }]],
  replay: [[system, odd]],
  verify: [
    [system, odd],
    [system, { repair: odd }],
    [system, { accept: odd }],
  ],
  showMap: [[system, odd]],
  pause: [[system, odd]],
  resume: [[system, odd]],
  showEvent: [
    [system, id, odd],
    [system, { ...id, ...odd }],
  ],
  showGroup: [
    [system, { source: 'shop', group: 'g' }, odd],
    [system, { source: 'shop', group: 'g', ...odd }],
  ],
  forget: [
    [system, id, odd],
    [system, { ...id, ...odd }, { by: 'a' }],
  ],
  TransactionalOutbox: [
    [stack, 'A', odd],
    [stack, 'B', { alarms: odd }],
    [stack, 'Routed', { routes: [{ to: [], ...odd }] }],
  ],
  OutboxConsumer: [
    [stack, 'C', { handler: someFunction(stack, 'First'), ...odd }],
    [stack, 'Alarmed', { handler: someFunction(stack, 'Third'), alarms: odd }],
    [
      stack,
      'Declared',
      { handler: someFunction(stack, 'Fourth'), consumer: { name: 'c', handlers: [on('t', 'a', run)], ...odd } },
    ],
  ],
  OutboxDashboard: [
    [
      stack,
      'D',
      {
        outbox: construct,
        relay: construct.relay,
        sweeper: construct.sweeper,
        mapping: { eventSourceMappingId: 'm' },
        ...odd,
      },
    ],
  ],
  EventBridgeV2Destination: [['arn:aws:events:eu-west-1:123456789012:event-busv2/bus/1', odd]],
  SnsDestination: [
    [stack, odd],
    [new Topic(stack, 'Topic'), { attributes: { a: { field: 'id', ...odd } } }],
  ],
  SqsDestination: [
    [stack, odd],
    [stack, { attributes: { a: { field: 'id', ...odd } } }],
  ],
  EventBridgeDestination: [[stack, odd]],
  keepRelayed: [[template, { days: 5, ...odd }]],
  restore: [[template, 'Table', { tableArn: 'arn:aws:dynamodb:eu-west-1:123456789012:table/restored', ...odd }]],
  vpc: [[template, { subnetIds: ['subnet-1'], securityGroupIds: ['sg-1'], ...odd }]],
}

const commit = async (options: never) => {
  let committing: unknown
  await processOnce(
    ledger,
    { consumer: 'c', handler: 'h', eventId: 'e', logger: { info: run, warn: run, error: run } },
    (context) => {
      committing = context.commit([], options)
    },
  )
  return committing
}

const METHODS: [name: string, call: (...args: never[]) => unknown, ...args: unknown[]][] = [
  ['outbox.transact', outbox.transact, odd],
  ['outbox.collect', outbox.collect, run, odd],
  ['outbox.commit', outbox.commit, odd],
  ['ctx.commit', commit, odd],
  ['claimer.claim', createClaimer({ ...table, ledger, source: 'shop', consumer: 'c', handler: 'h' }).claim, odd],
  ['aws.createQueue', aws.createQueue, 'a', odd],
  ['aws.idle', aws.idle, odd],
  ['aws.skipToNextEvent', aws.skipToNextEvent, odd],
  ['aws.connectStream', aws.connectStream, odd],
  ['aws.connectQueue', aws.connectQueue, odd],
  ['aws.schedule', aws.schedule, odd],
  ['aws.startRelay', aws.startRelay, { handler: run, ...odd }],
  ['aws.startSweeper', aws.startSweeper, { handler: run, ...odd }],
  ['aws.startConsumer', aws.startConsumer, { queue, consumer: run, ...odd }],
  ['aws.startRelay with a queue', aws.startRelay, { queue, ...odd }],
  ['aws.startSweeper with a queue', aws.startSweeper, { queue, ...odd }],
  ['aws.startConsumer with handlers', aws.startConsumer, { queue, name: 'c', handlers: [], ...odd }],
  ['aws.startRelay in `mapping`', aws.startRelay, { handler: run, mapping: odd }],
  ['aws.startConsumer in `mapping`', aws.startConsumer, { queue, consumer: run, mapping: odd }],
  ['aws.deliverTo', aws.deliverTo, { name: 'c', handlers: [on('t', 'a', run)], ...odd }],
  ['aws.runHandler', aws.runHandler, on('t', 'a', run), { data: 1 }, odd],
  ['aws.advanceTime', aws.advanceTime, 1, odd],
  [
    'addConsumer in `alarms`',
    construct.addConsumer.bind(construct),
    'G',
    { handler: someFunction(stack, 'Fifth'), alarms: odd },
  ],
  ['addRoute', construct.addRoute.bind(construct), { to: [], ...odd }],
  ['addConsumer', construct.addConsumer.bind(construct), 'E', { handler: someFunction(stack, 'Second'), ...odd }],
  ['fromOutboxAttributes', TransactionalOutbox.fromOutboxAttributes, stack, 'F', { table: construct.table, ...odd }],
]

const [{ entry }] = build as unknown as [{ entry: Record<string, string> }]
const modules = await Promise.all(Object.values(entry).map((file) => import(`../../../${file}`)))
const exported = Object.entries<Call>(Object.assign({}, ...modules)).filter(
  ([name, value]) => typeof value === 'function' && !WITHOUT_OPTIONS.includes(name),
)

const REFUSAL = {
  code: 'INVALID_SETTING',
  message: expect.stringMatching(/"misspelled" is not an option|has no options/),
}

const CALLS = [
  ...exported.flatMap(([name, value]) =>
    (ARGUMENTS[name] ?? [[odd]]).map((args, n) => ({
      title: `\`${name}\` (place ${n + 1})`,
      call: async () => (/^[A-Z]/.test(name) ? Reflect.construct(value, args) : value(...args)),
    })),
  ),
  ...METHODS.map(([name, method, ...args]) => ({
    title: name.replace(/^\S+/, '`$&`'),
    call: async () => method(...(args as never[])),
  })),
]

it.each(CALLS)('an unknown option is rejected by $title', async ({ call }) => {
  await expect(call()).rejects.toMatchObject(REFUSAL)
})

it('the error lists the allowed props, and never a value', () => {
  const props = { handler: someFunction(stack, 'Typo'), sorce: 'secret' }
  const add = () => construct.addConsumer('Typo', props)
  expect(add).toThrow(/"sorce" is not an option; allowed are .*\bsource\b/)
  expect(add).not.toThrow('secret')
})

it('`addConsumer` rejects `outbox`, which it would replace or pass on depending on `emitsEvents`', () => {
  const props = { handler: someFunction(stack, 'Emitter'), outbox: construct }
  expect(() => construct.addConsumer('Emitter', props)).toThrow('"outbox" is not an option')
})

it.each([undefined, 'orders', { name: 'orders', queue: {} }, [null]])('a route to %j is rejected', (to) => {
  expect(() => construct.addRoute({ to: to as never })).toThrow('route.to must be a destination')
})
