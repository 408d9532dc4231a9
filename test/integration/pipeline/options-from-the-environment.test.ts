import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { afterEach, expect, it, vi } from 'vitest'
import {
  createConsumer,
  createLedger,
  createSqsQueue,
  on,
  permanentError,
  processOnce,
} from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'
import { createClaimer, runWorker } from '../../../src/worker/index.ts'

afterEach(() => vi.unstubAllEnvs())

const EVENT = { source: 'shop', type: 'order.placed', key: 'o-1', data: { item: 'tea' } }

it('the outbox and consumers read their tables and queues from environment variables', async () => {
  await using aws = await startLocalAws({ tables: { shop: ['pk'], ledger: ['account'] } })
  for (const [name, value] of Object.entries({ ...aws.env, LEDGER_KEEP_DAYS: '60' })) vi.stubEnv(name, value)
  const item = (n: number) => ({ pk: `item-${n}`, sizes: new Set([1, 2]), note: { none: undefined } })
  const save = (n: number) => ({ Put: { TableName: process.env['SHOP_TABLE'], Item: item(n) } })

  const place = on('order.placed', 'place', (_, ctx) =>
    ctx.commit([save(2)], { events: [{ ...EVENT, type: 'order.paid', key: 'o-2' }] }),
  )
  const paid: unknown[] = []
  const pay = on('order.paid', 'pay', (event) => paid.push(event.key))
  const refuse = on(['order.placed', 'order.paid'], 'refuse', () => {
    throw permanentError('it is not for this consumer')
  })
  await aws.deliverTo(
    createConsumer({ name: 'shop', handlers: [place, pay] }),
    createConsumer({ name: 'other', handlers: [refuse] }),
  )
  await createOutbox().transact({ writes: [save(1)], events: [EVENT] })
  await aws.idle()

  expect(paid).toEqual(['o-2'])
  expect(aws.queue('dead-letters.fifo').depth().visible).toBe(2)
  for (const n of [1, 2]) {
    const Key = { pk: { S: `item-${n}` } }
    const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key }))
    expect(Item).toEqual({ ...Key, sizes: { NS: expect.arrayContaining(['1', '2']) }, note: { M: {} } })
  }
})

it.each<[string, string, () => () => Promise<unknown>]>([
  ['OUTBOX_TABLE', 'createOutbox', () => createOutbox().transact.bind(undefined, { events: [EVENT] })],
  ['OUTBOX_TABLE', 'createClaimer', () => createClaimer({ source: 'shop', consumer: 'shop', handler: 'ship' }).claim],
  ['LEDGER_TABLE', 'createLedger', () => createLedger().look.bind(undefined, [])],
  ['DEAD_LETTER_QUEUE_URL', 'createSqsQueue', () => createSqsQueue().setVisibility.bind(undefined, '', [])],
])('a missing %s variable causes an error on first use, not in the call to `%s`', async (variable, _, create) => {
  vi.stubEnv(variable, undefined)
  const call = create()
  await expect(call()).rejects.toThrow(
    new RegExp(`is missing. Set it, or ${variable} in the environment.* start your code with .dynamodb-outbox dev`),
  )
})

it('`createOutbox`, `createLedger` and `createConsumer` reject invalid options even if environment variables are missing', () => {
  expect(() => createOutbox({ region: '' })).toThrow('region must be')
  expect(() => createLedger({ keepDays: 0 })).toThrow('keepDays must be')
  expect(() => createConsumer({ name: 'a/b', handlers: [] })).toThrow('name must be')
})

it('no handler runs if a required environment variable is missing', async () => {
  await using aws = await startLocalAws()
  const handle = vi.fn()
  const options = { name: 'shop', handlers: [on('order.placed', 'ship', handle)] }
  const Records = [sqsRecord({ body: JSON.stringify({ specversion: '1.0', id: '1', ...EVENT }) })]
  const invoke = (more: object) =>
    createConsumer({ ...options, ...more })({ Records }, { getRemainingTimeInMillis: () => 9000 })
  const once = { consumer: 'shop', handler: 'ship', eventId: '1' }
  const worker = { source: 'shop', tableName: aws.outboxTable }
  const calls: readonly [string, () => Promise<unknown>][] = [
    ['LEDGER_TABLE', () => invoke({})],
    ['DEAD_LETTER_QUEUE_URL', () => invoke({})],
    ['DEAD_LETTER_QUEUE_URL', () => invoke({ queue: createSqsQueue() })],
    ['OUTBOX_TABLE', () => invoke({ outbox: createOutbox() })],
    ['LEDGER_TABLE', () => processOnce(createLedger(), once, handle)],
    ['OUTBOX_TABLE', () => processOnce(createLedger(), { ...once, outbox: createOutbox() }, handle)],
    ['LEDGER_TABLE', () => runWorker({ ...options, ...worker })],
    ['OUTBOX_TABLE', () => runWorker({ ...options, ...worker, outbox: createOutbox() })],
    ['LEDGER_TABLE', () => createClaimer({ ...worker, consumer: 'shop', handler: 'ship' }).claim()],
  ]
  for (const [variable, call] of calls) {
    for (const [name, value] of Object.entries({ ...aws.env, [variable]: undefined })) vi.stubEnv(name, value)
    await expect(call(), String(call)).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: expect.stringContaining(variable),
    })
  }
  expect(handle).not.toHaveBeenCalled()
})

it('an outbox or consumer picks up environment variables that are set after it was created', async () => {
  const outbox = createOutbox()
  const paid: unknown[] = []
  const place = on('order.placed', 'place', (_, ctx) =>
    ctx.commit([], { events: [{ ...EVENT, type: 'order.paid', key: 'o-2' }] }),
  )
  const shop = createConsumer({ name: 'shop', handlers: [place] })
  const pay = on('order.paid', 'pay', ({ key }) => paid.push(key))
  const payment = createConsumer({ name: 'payment', handlers: [pay], ledger: createLedger(), queue: createSqsQueue() })
  await expect(outbox.transact({ events: [EVENT] })).rejects.toThrow('OUTBOX_TABLE')
  await expect(shop({ Records: [] }, { getRemainingTimeInMillis: () => 9000 })).rejects.toThrow('LEDGER_TABLE')

  await using aws = await startLocalAws()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  await aws.deliverTo(shop, payment)
  await outbox.transact({ events: [EVENT] })
  await aws.idle()
  expect(paid).toEqual(['o-2'])
})

it('consumers, workers and relays warn about a type or source that looks like a wildcard pattern', async () => {
  await using aws = await startLocalAws()
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const warn = vi.fn()
  const logger = { info: () => {}, warn, error: () => {} }
  createConsumer({ name: 'shop', handlers: [on(['a.>', 'a'], 'ship', () => {})], ignore: ['b.#'], logger })
  await runWorker({
    name: 'shop',
    source: 'c*',
    handlers: [on('d.>', 'ship', () => {})],
    logger,
    signal: AbortSignal.abort(),
  })
  createClaimer({ source: 'e*', consumer: 'shop', handler: 'ship', logger })
  await aws.startRelay({ routes: [{ source: 'f*', type: 'g.*', to: [] }], logger })
  const logged = warn.mock.calls.flatMap(([message, { pattern }]) =>
    message.includes('compared literally') ? [pattern] : [],
  )
  expect([...new Set(logged)].join()).toBe('"a.>","b.#","c*","d.>","e*","f*","g.*"')
})

it('the error for a missing variable says when the CDK constructs set it', async () => {
  vi.stubEnv('OUTBOX_TABLE', undefined).stubEnv('LEDGER_TABLE', undefined)
  await expect(createOutbox().transact({ events: [EVENT] })).rejects.toThrow(/addConsumer only .*`emits`.*ctx\.commit/)
  await expect(createLedger().look([])).rejects.toThrow('In CDK, addConsumer sets that variable.')
})

it('the test kit rejects a low-level outbox beside `ledger: undefined`, as a deployed consumer does', async () => {
  await using aws = await startLocalAws()
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const options = { name: 'shop', handlers: [on('order.placed', 'place', () => {})], ledger: undefined, outbox }
  expect(() => createConsumer(options as never)).toThrow('same kind of client')
  await expect(aws.deliverTo(options as never)).rejects.toThrow('same kind of client')
})
