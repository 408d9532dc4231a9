import { describe, expect, it } from 'vitest'
import * as consumer from '../../../src/consumer/index.ts'
import { isOutboxError } from '../../../src/errors.ts'
import * as main from '../../../src/index.ts'
import { createEventBridgePublisher } from '../../../src/relay/event-bridge-publisher.ts'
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

/** A call either takes what it is given, or refuses it with a code and without repeating it. */
async function isRefusedInWords(call: (...given: never[]) => unknown, ...given: readonly unknown[]): Promise<void> {
  const error: unknown = await Promise.resolve()
    .then(() => call(...(given as never[])))
    .then(
      () => undefined,
      (thrown: unknown) => thrown ?? 'nothing',
    )
  if (error === undefined) return
  expect(isOutboxError(error), String(error)).toBe(true)
  expect(String(error)).not.toContain(SECRET)
}

const outbox = main.createOutbox({ client: client as never, tableName: 'outbox', clock: testClock() })
const event = { source: 's', key: 'k', type: 't', data: 1 }

it.each(
  Object.entries({
    createOutbox: main.createOutbox,
    createCommitter: main.createCommitter,
    defineEvent: main.defineEvent,
    createRelay: relay.createRelay,
    createSweeper: relay.createSweeper,
    createSqsPublisher: relay.createSqsPublisher,
    createEventBridgePublisher,
    createConsumer: consumer.createConsumer,
    createLedger: consumer.createLedger,
    createSqsQueue: consumer.createSqsQueue,
    transact: outbox.transact,
    collect: outbox.collect,
  }),
)('%s accepts any argument, or refuses it with an error code', async (_, call) => {
  await isRefusedInWords(call)
  for (const odd of ODD_VALUES) await isRefusedInWords(call, odd)
})

it('`on` does the same for each of its arguments', async () => {
  for (const odd of ODD_VALUES) {
    await isRefusedInWords(consumer.on, odd, 'a', () => {})
    await isRefusedInWords(consumer.on, 't', odd, () => {})
    await isRefusedInWords(consumer.on, 't', 'a', odd)
    await isRefusedInWords(consumer.on, 't', 'a', () => {}, odd)
    await isRefusedInWords(consumer.on, 't', 'a', () => {}, { maxAttempts: odd, backoff: odd })
  }
})

it('a transaction does the same for each of its parts', async () => {
  for (const odd of ODD_VALUES) {
    await isRefusedInWords(outbox.collect, () => {}, odd)
    for (const name of ['writes', 'events', 'onExisting', 'token', 'send'])
      await isRefusedInWords(outbox.transact, { events: [event], [name]: odd })
    for (const name of ['source', 'key', 'type', 'headers', 'time', 'group', 'sequence'])
      await isRefusedInWords(outbox.transact, { events: [{ ...event, [name]: odd }] })
    for (const action of ['Put', 'Update', 'Delete', 'ConditionCheck', 'constructor'])
      await isRefusedInWords(outbox.transact, { writes: [{ [action]: odd }] })
  }
})

describe('a transaction', () => {
  it('refuses invalid AttributeValues, at any depth', async () => {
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

  it('refuses headers that are not a plain object, because they would be lost', async () => {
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
  ])('is written without a trace if `traceparent` %s', async (_, traceparent) => {
    const options = { ...table, traceparent, clock: testClock() }
    const traced = main.createOutbox(options as never)
    expect(await traced.transact({ events: [event] })).toMatchObject({ events: [{ inserted: true }] })
  })

  it.each([
    ['rejects', async () => fail()],
    ['throws', fail],
    ['is empty', async () => ''],
  ])('requires a Region if that of the client %s', async (_, region) => {
    const nowhere = main.createOutbox({ client: { ...client, config: { region } } as never, tableName: 'outbox' })
    const refusal = { code: 'INVALID_SETTING', message: expect.stringContaining('region is missing. Set AWS_REGION') }
    await expect(nowhere.transact({ events: [event] })).rejects.toMatchObject(refusal)
  })
})
