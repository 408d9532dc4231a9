import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import * as consumer from '../../../src/consumer/index.ts'
import { readVariables } from '../../../src/deployment/first-use.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import * as main from '../../../src/index.ts'
import * as relay from '../../../src/relay/index.ts'
import { testClock } from '../../support/clock.ts'
import { REGION } from '../../support/outbox-rows.ts'
import { fail, SECRET } from './hostile-things.ts'

const client = { send: async () => ({}), config: { region: async () => REGION } }
const to = { publish: () => {}, sizeOf: () => 1 }
const table = { client, tableName: 'outbox' }
const queue = { client, queueUrl: 'https://sqs/1/q' }
const ODD_VALUES: readonly unknown[] = [
  ...[undefined, null, 0, 1n, Number.NaN, '', SECRET, Symbol('x'), () => {}, [], [null], {}, Object.create(null)],
  ...[{ [SECRET.slice(0, 3)]: 1 }, new Map([['client', client]]), JSON.parse('{"__proto__":{"client":1}}')],
  ...[{ client }, { client, tableName: 5 }, { ...table, clock: null }, { documentClient: client, tableName: '' }],
  ...[
    { client, queueUrl: {} },
    { ...queue, name: null },
    { ...queue, name: { length: 5 } },
  ],
  ...[
    { client, busName: ['bus'] },
    { client, busName: 'bus', name: 5 },
  ],
  ...[null, { to }, { to: { ...to, name: 'q' }, source: null }, { to: { ...to, name: 'q' }, type: [1] }].map(
    (route) => ({ ...table, routes: [route] }),
  ),
  { name: 'c', ledger: {}, queue: {}, handlers: [{}] },
  ...[
    { type: 't', schema: { '~standard': null } },
    { type: 't', schema: null },
  ],
]

/**
 * Passes each of `ODD_VALUES` to `call`, and asserts that only those in `valid` are accepted. The others must cause an
 * OutboxError that does not echo the value.
 */
async function expectOnly(valid: readonly unknown[], call: (odd: never) => unknown, place = ''): Promise<void> {
  const accepted: unknown[] = []
  for (const odd of ODD_VALUES) {
    try {
      // Environment variables are read lazily, so force the read to trigger the error for a missing one.
      readVariables((await call(odd as never)) as object)
      accepted.push(odd)
    } catch (error) {
      expect(isOutboxError(error), `${place} ${error}`).toBe(true)
      expect(String(error)).not.toContain(SECRET)
    }
  }
  expect.soft(accepted, place).toEqual(valid)
}

const FUNCTION = expect.any(Function)
const EMPTY = [{}, Object.create(null)]
const NO_OPTIONS = [undefined, ...EMPTY]
const VALID: Record<string, unknown[]> = {
  transact: EMPTY,
  collect: [FUNCTION],
}

const outbox = main.createOutbox({ client: client as never, tableName: 'outbox', clock: testClock() })
const event = { source: 's', key: 'k', type: 't', data: 1 }

it.each(
  Object.entries({
    createOutbox: main.createOutbox,
    defineEvent: main.defineEvent,
    createRelay: relay.createRelay,
    createSweeper: relay.createSweeper,
    createSqsPublisher: relay.createSqsPublisher,
    createEventBridgePublisher,
    createPublisher: relay.createPublisher,
    createConsumer: consumer.createConsumer,
    createLedger: consumer.createLedger,
    createSqsQueue: consumer.createSqsQueue,
    transact: outbox.transact,
    collect: outbox.collect,
  }),
)('`%s` throws an OutboxError for invalid arguments', (name, call) => expectOnly(VALID[name] ?? [], call))

it('`on` rejects invalid values for each of its arguments with an OutboxError', async () => {
  const run = () => {}
  await expectOnly([SECRET], (odd) => consumer.on(odd, 'a', run), 'type')
  await expectOnly([SECRET], (odd) => consumer.on('t', odd, run), 'name')
  await expectOnly([FUNCTION], (odd) => consumer.on('t', 'a', odd), 'function')
  await expectOnly(NO_OPTIONS, (odd) => consumer.on('t', 'a', run, odd), 'options')
  await expectOnly([undefined], (maxAttempts) => consumer.on('t', 'a', run, { maxAttempts }), 'maxAttempts')
  await expectOnly(NO_OPTIONS, (backoff) => consumer.on('t', 'a', run, { backoff }), 'backoff')
})

it('`transact` and `collect` reject invalid options, event fields and writes with an OutboxError', async () => {
  await expectOnly(NO_OPTIONS, (odd) => outbox.collect(() => {}, odd), 'collect')
  const parts = { writes: [[]], events: [[]], cancels: [[]], onExisting: [], send: [FUNCTION] }
  for (const [name, valid] of Object.entries(parts))
    await expectOnly([undefined, ...valid], (odd) => outbox.transact({ events: [event], [name]: odd }), name)
  const members = {
    source: [SECRET],
    type: [SECRET],
    key: [undefined, SECRET],
    group: [undefined, SECRET],
    headers: NO_OPTIONS,
    time: [undefined],
    sequence: [undefined],
  }
  for (const [name, valid] of Object.entries(members))
    await expectOnly(valid, (odd) => outbox.transact({ events: [{ ...event, [name]: odd }] }), name)
  for (const action of ['Put', 'Update', 'Delete', 'ConditionCheck', 'constructor'])
    await expectOnly([], (odd) => outbox.transact({ writes: [{ [action]: odd }] }), action)
})

describe('a transaction', () => {
  it('rejects invalid AttributeValues at any depth', async () => {
    let deep: unknown = { S: 'x' }
    for (let n = 0; n < 50_000; n++) deep = { L: [deep] }
    const cycle: { L: unknown[] } = { L: [] }
    cycle.L.push(cycle)
    const within = [{ L: [null] }, { M: { a: null } }, { M: { a: { S: 5 } } }, deep, cycle]
    const sets = [{ SS: [1] }, { BS: ['x'] }, { NS: [1n] }]
    const names = ['hasOwnProperty', 'propertyIsEnumerable', '__defineGetter__'].map((name) => ({ [name]: 'S' }))
    for (const value of [...within, ...sets, ...names]) {
      const writes = [{ Put: { TableName: 't', Item: { pk: { S: 'a' }, value } } }]
      await expect(outbox.transact({ writes: writes as never })).rejects.toMatchObject({ code: 'INVALID_TRANSACTION' })
    }
  })

  it('rejects headers that are not a plain object, instead of silently dropping them', async () => {
    for (const headers of [new Map([['a', 'b']]), new Headers({ a: 'b' }), new Set(['a']), [['a', 'b']]]) {
      const call = outbox.transact({ events: [{ ...event, headers: headers as never }] })
      await expect(call).rejects.toMatchObject({ code: 'INVALID_EVENT' })
    }
  })

  it.each([
    ['throws', fail],
    ['returns a number', () => 5],
    ['returns a promise', async () => SECRET],
    ['is not a function', 5],
  ])('is still written if the `traceparent` option %s', async (_, traceparent) => {
    const options = { ...table, traceparent, clock: testClock() }
    const traced = main.createOutbox(options as never)
    expect(await traced.transact({ events: [event] })).toMatchObject({ events: [{ inserted: true }] })
  })

  it.each([
    ['rejects', async () => fail()],
    ['throws', fail],
    ['returns an empty string', async () => ''],
  ])('fails with "region is missing" if the client\'s Region provider %s', async (_, region) => {
    const nowhere = main.createOutbox({ client: { ...client, config: { region } } as never, tableName: 'outbox' })
    const refusal = { code: 'INVALID_SETTING', message: expect.stringContaining('region is missing. Set AWS_REGION') }
    await expect(nowhere.transact({ events: [event] })).rejects.toMatchObject(refusal)
  })
})
