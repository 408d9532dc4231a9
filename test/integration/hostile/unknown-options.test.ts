import { Stack } from 'aws-cdk-lib'
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createLedger, processOnce } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createPublisher } from '../../../src/relay/index.ts'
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
const pull = outbox.pull({ source: 'shop', workerId: 'w' })
const system = { dynamo: aws.dynamo, sqs: aws.sqs, outboxTable: aws.outboxTable, consumers: [] }
const stack = new Stack(createApp(), 'Stack')
const construct = new TransactionalOutbox(stack, 'Outbox')
const run = () => {}
const odd = { misspelled: 1 }
const id = { id: 'e-1' }
const select = { all: true }

/** Exports to skip, because they take data or user-chosen names rather than a fixed set of options. */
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

/**
 * Argument lists by function name. Each list puts the unknown option in one of the places where the function accepts
 * options.
 */
const ARGUMENTS: Record<string, unknown[][]> = {
  on: [
    ['t', 'a', run, odd],
    ['t', 'a', run, { backoff: odd }],
  ],
  processOnce: [[ledger, odd, run]],
  runPullWorker: [[{ pull, ...odd }]],
  createRelay: [[odd], [{ ...table, routes: [odd] }]],
  createPublisher: [[{ name: 'hook', send: run, ...odd }]],
  connectLocalAws: [[{ ...aws.address, ...odd }]],
  processFunction: [[{ module: import.meta.filename, ...odd }]],
  scaledClock: [[{ speed: 2, origin: 0, ...odd }]],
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
  redriveMessage: [
    [odd, id],
    [{}, odd],
  ],
  TransactionalOutbox: [
    [stack, 'A', odd],
    [stack, 'B', { alarms: odd }],
  ],
  OutboxConsumer: [[stack, 'C', { handler: someFunction(stack, 'First'), ...odd }]],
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
  SnsDestination: [[stack, odd]],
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
  ['aws.skipToNextEvent', aws.skipToNextEvent, { misspelledToo: 1 }],
  ['aws.connectStream', aws.connectStream, odd],
  ['aws.connectQueue', aws.connectQueue, odd],
  ['aws.schedule', aws.schedule, odd],
  ['aws.startRelay', aws.startRelay, { handler: run, ...odd }],
  ['aws.startSweeper', aws.startSweeper, { handler: run, ...odd }],
  ['aws.startConsumer', aws.startConsumer, { queue, consumer: run, ...odd }],
  ['aws.startRelay with a queue', aws.startRelay, { queue, ...odd }],
  ['aws.startSweeper with a queue', aws.startSweeper, { queue, ...odd }],
  ['aws.startConsumer with handlers', aws.startConsumer, { queue, name: 'c', handlers: [], ...odd }],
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

/**
 * Calls that only warn about unknown options, because an earlier release accepted them. A numeric suffix is an index
 * into the function's entry in `ARGUMENTS`.
 */
const WARNS = [
  'createPublisher',
  'listDeadLetters',
  'connectLocalAws',
  'processFunction',
  'scaledClock',
  'sqsRecord',
  'streamRecord',
  'waitFor',
  'aws.idle',
  'aws.skipToNextEvent',
  'aws.startRelay',
  'aws.startSweeper',
  'aws.startConsumer',
  'addRoute',
  'OutboxDashboard',
  'TransactionalOutbox',
  'TransactionalOutbox 1',
  'OutboxConsumer',
  'addConsumer',
  'fromOutboxAttributes',
]

/** For test titles: where a function's second entry in `ARGUMENTS` puts the unknown option. */
const SECOND_PLACE: Record<string, string> = {
  on: 'inside `backoff`',
  createRelay: 'inside a route',
  readStatus: 'inside `consumers`',
  listDeadLetters: 'inside `select`',
  redrive: 'inside `select`',
  showEvent: 'in the event reference',
  showGroup: 'in the group reference',
  forget: 'in the event reference',
  redriveMessage: 'in the second argument',
  TransactionalOutbox: 'inside `alarms`',
}

const CALLS = [
  ...exported.flatMap(([name, value]) =>
    (ARGUMENTS[name] ?? [[odd]]).map((args, n) => ({
      name: n === 0 ? name : `${name} ${n}`,
      title: n === 0 ? `\`${name}\`` : `\`${name}\` ${SECOND_PLACE[name]}`,
      call: async () => (/^[A-Z]/.test(name) ? Reflect.construct(value, args) : value(...args)),
    })),
  ),
  ...METHODS.map(([name, method, ...args]) => ({
    name,
    title: name.replace(/^\S+/, '`$&`'),
    call: async () => method(...(args as never[])),
  })),
]

describe('an unknown option', () => {
  it.each(CALLS.filter(({ name }) => !WARNS.includes(name)))('is rejected by $title', async ({ call }) => {
    await expect(call()).rejects.toMatchObject(REFUSAL)
  })

  it.each(CALLS.filter(({ name }) => WARNS.includes(name)))(
    'is ignored with one warning by $title',
    async ({ call }) => {
      const warn = vi.spyOn(console, 'warn').mockReturnValue()
      onTestFinished(() => warn.mockRestore())
      await call()
      const warnings = warn.mock.calls.filter(([line]) => line.includes('misspelled'))
      expect(warnings).toEqual([[expect.stringContaining('is not an option, and is ignored; allowed are')]])
    },
  )
})

it('`createPublisher` warns once about unknown options without logging their values', async () => {
  const warn = vi.spyOn(console, 'warn').mockReturnValue()
  onTestFinished(() => warn.mockRestore())
  const config = { name: 'hook', password: 'secret', clock: 'UTC' }
  const create = () => createPublisher({ ...config, send: async () => ({ status: 'accepted' }) })
  create()
  expect(await create().publish([{ body: '{}' } as never])).toEqual([{ status: 'accepted' }])
  expect(warn.mock.calls).toEqual([[expect.stringMatching(/createPublisher: .*password.*clock.* are not options/)]])
  expect(warn.mock.calls.join()).not.toContain('secret')
  expect(() => createPublisher({ ...config } as never)).toThrow('send must be a function')
})
