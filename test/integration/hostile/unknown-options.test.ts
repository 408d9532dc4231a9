import { Stack } from 'aws-cdk-lib'
import { afterAll, describe, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import build from '../../../tsdown.config.ts'
import { createApp, someFunction } from '../../support/cdk.ts'

/** Every exported function is found here, also a new one. Unless a list says otherwise, its first argument is the options. */

type Call = (...args: unknown[]) => unknown

const aws = await startLocalAws()
afterAll(() => aws.stop())
const queue = await aws.createQueue('options', { deadLetter: true })
const table = { client: aws.dynamo, tableName: aws.outboxTable }
const outbox = createOutbox({ ...table, delivery: 'worker' })
const ledger = createLedger({ client: aws.dynamo, tableName: aws.ledgerTable })
const pull = outbox.pull({ source: 'shop', workerId: 'w' })
const system = { dynamo: aws.dynamo, sqs: aws.sqs, outboxTable: aws.outboxTable, consumers: [] }
const stack = new Stack(createApp(), 'Stack')
const construct = new TransactionalOutbox(stack, 'Outbox')
const run = () => {}
const odd = { misspelled: 1 }
const id = { id: 'e-1' }
const select = { all: true }

/** These take data, or names that the user chooses. */
const WITHOUT_OPTIONS = [
  'OutboxError',
  'checkDeployment',
  'createFunctions',
  'createManualClock',
  'decodeBody',
  'failureKind',
  'isOutboxError',
  'permanentError',
  'validateData',
]

/** For each place that takes options: the arguments. */
const ARGUMENTS: Record<string, unknown[][]> = {
  on: [
    ['t', 'a', run, odd],
    ['t', 'a', run, { backoff: odd }],
  ],
  processOnce: [[ledger, odd, run]],
  runPullWorker: [[{ pull, ...odd }]],
  createRelay: [[odd], [{ ...table, routes: [odd] }]],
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
  replay: [[system, odd]],
  pause: [[system, odd]],
  resume: [[system, odd]],
  showEvent: [
    [system, id, odd],
    [system, { ...id, ...odd }],
  ],
  forget: [
    [system, id, odd],
    [system, { ...id, ...odd }, { by: 'a' }],
  ],
  redriveMessage: [
    [odd, id],
    [{}, odd],
  ],
  TransactionalOutbox: [
    [stack, 'A', odd],
    [stack, 'B', { alarms: odd }],
  ],
  OutboxConsumer: [[stack, 'C', { handler: someFunction(stack, 'First'), ...odd }]],
  OutboxDashboard: [[stack, 'D', odd]],
  EventBridgeV2Destination: [['arn:aws:events:eu-west-1:123456789012:event-busv2/bus/1', odd]],
  SqsDestination: [[stack, odd]],
  EventBridgeDestination: [[stack, odd]],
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
  ['outbox.pull', outbox.pull, odd],
  ['puller.claim', pull.claim, odd],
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
  ['addRoute', construct.addRoute.bind(construct), { to: [], ...odd }],
  ['addConsumer', construct.addConsumer.bind(construct), 'E', { handler: someFunction(stack, 'Second'), ...odd }],
  ['fromOutboxAttributes', TransactionalOutbox.fromOutboxAttributes, stack, 'F', odd],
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

describe('an unknown option is refused by', () => {
  it.each(exported)('%s', async (name, value) => {
    const call = async (args: unknown[]) => (/^[A-Z]/.test(name) ? Reflect.construct(value, args) : value(...args))
    for (const args of ARGUMENTS[name] ?? [[odd]]) await expect(call(args)).rejects.toMatchObject(REFUSAL)
  })

  it.each(METHODS)('%s', async (_, method, ...args) => {
    await expect(async () => method(...(args as never[]))).rejects.toMatchObject(REFUSAL)
  })
})
