import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { PutItemCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { forget, redrive } from '../../../src/ops/index.ts'
import { nativeClient } from '../../../src/transaction/dynamo-session.ts'
import { someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { deployedRoutes } from '../../support/cdk/routed-functions.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asks, atEachRequest, followedBy, refused, unanswered, type WireFault } from '../../support/faults/wire.ts'
import { gapsIn } from '../../support/gaps.ts'
import { orderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'
import { openExample, openPage, repeat, writePage } from './open-page.ts'
import { failProvider, UNCERTAIN } from './provider-outage.ts'

const PAGE = 'docs/guides/recipes.md'

/** Imports a fresh copy of a sample file, so that tests share no module state. */
const load = async (file: string) => import(join(await writePage(PAGE), file))

it('a service that commits by itself writes one invoice if the handler fails after calling it', async () => {
  const { aws, open, read } = await openPage(PAGE, { invoices: ['invoiceId'] })
  const { billOrder, createInvoice } = await open('invoices.ts')
  const attempts: number[] = []
  await aws.deliverTo({
    name: 'billing',
    handlers: [{ ...billOrder, backoff: { firstSeconds: 0, capSeconds: 0 } }],
    ignore: ['invoice.created'],
    around: async (_, { attempt }, next) => {
      await next()
      if (attempts.push(attempt) === 1) throw new Error('a later step has failed')
    },
  })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.shipped', data: { orderId: 'o-1' } }] })
  await repeat(() => createInvoice('request-1', 'o-2'))
  await aws.idle()
  expect(attempts).toEqual([1, 2])
  expect((await read('invoices')).map(({ orderId }) => orderId).sort()).toEqual(['o-1', 'o-2'])
  expect((await aws.events()).filter(({ type }) => type === 'invoice.created')).toHaveLength(2)
})

it('the recipe for an API repeats a reply, with the table that the page describes', async () => {
  const { aws, read, text } = await openPage(PAGE, { answers: ['id'] })
  expect(text).toMatch(/partition key `id` and the TTL attribute `ttl`.* `REPLIES_TABLE`/)
  vi.stubEnv('REPLIES_TABLE', 'answers')
  const { respondOnce } = await openExample('payments/respond-once.ts')
  let orders = 0
  const decide = async () => ({
    events: [{ source: 'shop', type: 'order.placed', data: {} }],
    reply: { statusCode: 202, headers: {}, body: `order-${++orders}` },
  })

  const [first, ...later] = await repeat(() => respondOnce({ userId: 'u', key: 'k', request: [] }, decide))
  expect(later).toEqual([first, first])
  expect(await aws.events()).toHaveLength(1)
  const [stored] = await read('answers')
  expect(text).toContain('A reply is kept for seven days')
  expect(Math.round((stored?.['ttl'] * 1000 - Date.now()) / DAY)).toBe(7)

  const call = { userId: 'u', key: 'of a handler', request: [] }
  const reorder = on('order.due', 'reorder', () => respondOnce(call, decide), { emits: ['order.placed'] })
  for (const _ of ['first attempt', 'retry']) await aws.runHandler(reorder, { data: {} })
  expect(await aws.events()).toHaveLength(2)
})

describe('the sharded counter recipe', () => {
  /**
   * Injects a TransactionConflict whenever another in-flight transaction is updating the same counter item. `count` is
   * the number of conflicts.
   */
  function conflicts(): WireFault & { count: number } {
    const held = new Set<string>()
    const wireFault: WireFault = async (send, { input }) => {
      const { TransactItems = [] } = input as TransactWriteItemsInput
      const counter = TransactItems.find(({ Update }) => Update?.TableName === 'counters')
      const key = JSON.stringify(counter?.Update?.Key)
      if (held.has(key)) {
        counted.count += 1
        const reasons = TransactItems.map((item) => ({ Code: item === counter ? 'TransactionConflict' : 'None' }))
        throw awsError('TransactionCanceledException', { CancellationReasons: reasons })
      }
      held.add(key)
      await nextTurn()
      return send().finally(() => held.delete(key))
    }
    const counted = Object.assign(wireFault, { count: 0 })
    return counted
  }

  it('keeps an exact total despite conflicts, failed commits, lost responses and duplicates', async () => {
    const { aws, open } = await openPage(PAGE, { counters: ['pk'] })
    const { countView, readViews } = await open('count-views.ts')
    expect(await readViews()).toBe(0)

    const shop = openWiredShop()
    const { clock, outboxTable } = shop.direct
    const documentClient = nativeClient(shop.consumer.tap(shop.direct.dynamo))
    shop.deploy({
      handlers: [countView],
      ledger: createLedger({ documentClient, tableName: shop.ledgerTable, clock }),
      outbox: createOutbox({ documentClient, tableName: outboxTable, clock }),
    })
    const counters = shop.fake.createTable({
      TableName: 'counters',
      KeySchema: [{ AttributeName: 'pk', KeyType: 'HASH' }],
      AttributeDefinitions: [{ AttributeName: 'pk', AttributeType: 'S' }],
    })
    const commits = asks('TransactWriteItems', 'counters')
    const conflict = conflicts()
    for (const wireFault of [unanswered, refused(), unanswered]) shop.consumer.once(commits, wireFault)
    shop.consumer.always(commits, conflict)
    const ids = []
    for (const n of upTo(40)) ids.push(await shop.write({ type: 'page.viewed', group: `visitor-${n}` }))
    await shop.relayPending()
    for (const id of ids.slice(0, 5)) shop.duplicate(id)
    // Run more concurrent commits than the counter has shards, so that some must conflict.
    await Promise.all(upTo(4).map(() => shop.deliver()))
    await shop.run(HOUR)

    expect(conflict.count).toBeGreaterThan(0)
    expect(counters.items().length).toBeGreaterThan(1)
    for (const Item of counters.items()) await aws.dynamo.send(new PutItemCommand({ TableName: 'counters', Item }))
    expect(await readViews()).toEqual(40)
    expect(await shop.listed()).toEqual([])
  })
})

describe('the recipe that combines many events into one API call', () => {
  type Index = (documents: readonly number[], signal: AbortSignal, shop: WiredShop) => Promise<Response>
  const accept: Index = async () => new Response()

  async function openIndex(index: Index, options: Partial<Handler> = {}) {
    const calls: number[][] = []
    vi.stubGlobal('fetch', (_: string, { body, signal }: { body: string; signal: AbortSignal }) => {
      calls.push(JSON.parse(body))
      return index(JSON.parse(body), signal, shop)
    })
    onTestFinished(() => void vi.unstubAllGlobals())
    const { updateIndex } = await load('update-index.ts')
    const shop = openWiredShop({ handlers: [{ ...updateIndex, ...options }] })
    const change = async (products: readonly number[], group?: string): Promise<void> => {
      for (const data of products) await shop.write({ type: 'product.changed', key: `p${data}`, data, group })
      await shop.relayPending()
    }
    return { shop, calls, change, sizes: () => calls.map(({ length }) => length) }
  }

  it('makes one call per SQS batch, even for a batch of one', async () => {
    const { shop, calls, change, sizes } = await openIndex(accept)
    await change(upTo(21))
    await shop.run()
    expect(sizes()).toEqual([10, 10, 1])
    expect(calls.flat().toSorted((a, b) => a - b)).toEqual(upTo(21))
  })

  it('retries events individually after the combined call fails', async () => {
    const index: Index = async (documents) => new Response('', { status: documents.includes(3) ? 400 : 200 })
    const { shop, calls, change, sizes } = await openIndex(index)
    await change(upTo(10))
    await shop.run(HOUR)
    expect(sizes()).toEqual([10, ...Array(9 + 7).fill(1)])
    expect(await shop.listed()).toEqual([expect.stringMatching(/^p3 /)])

    calls.length = 0
    await redrive(shop.direct, { ...ANN, select: { handler: 'c/update-index' } })
    await change([11, 12])
    await shop.deliver()
    // The events have no group, so the calls can come in any order.
    expect(calls.toSorted((a, b) => a.length - b.length)).toEqual([[3], [11, 12]])
  })

  it('counts a failed combined call as one attempt for each event', async () => {
    const { shop, change } = await openIndex(async () => new Response('', { status: 400 }), { maxAttempts: 1 })
    await change(upTo(3))
    await shop.run(HOUR)
    expect(await shop.listed()).toHaveLength(3)
  })

  // These cases also check for unhandled rejections, which make Vitest fail the run.
  it.each<[string, Index]>([
    ['throws', () => Promise.reject(new TypeError('fetch failed'))],
    [
      "hangs until the handler's timeout",
      async (_, signal, shop) => {
        shop.skip(20_001)
        await once(signal, 'abort')
        throw signal.reason
      },
    ],
  ])('recovers after a combined call that %s', async (_, wireFault) => {
    const answers = [wireFault]
    const { shop, change, sizes } = await openIndex((...call) => (answers.shift() ?? accept)(...call))
    await change(upTo(3))
    await shop.run(HOUR)
    await change([4, 5])
    await shop.run()
    expect(sizes()).toEqual([3, 1, 1, 1, 2])
    expect(await shop.listed()).toEqual([])
  })

  it('does not add events to a call that is already in flight', async () => {
    const slow = Promise.withResolvers<Response>()
    const called = Promise.withResolvers<void>()
    const { shop, calls, change } = await openIndex(async () => {
      called.resolve()
      return calls.length === 1 ? slow.promise : new Response()
    })
    await change([1, 2])
    const first = shop.deliver()
    await called.promise
    await change([3, 4])
    await shop.deliver()
    slow.resolve(new Response('', { status: 500 }))
    await first
    await shop.run(HOUR)
    expect(calls).toEqual([[1, 2], [3, 4], [1], [2]])
  })

  it.each([
    ['a retry', 1],
    ['a redrive', 8],
  ])('leaves the newest value in the index after %s', async (_, failures) => {
    const indexed: unknown[] = []
    const { shop, calls } = await openIndex(async (documents) => {
      if (calls.length <= failures) return new Response('', { status: 500 })
      indexed.push(...documents)
      return new Response()
    })
    const { productChanged } = await load('update-index.ts')
    for (const price of [1, 2]) {
      await shop.write(productChanged({ id: 'tea', price }))
      await shop.run()
    }
    await shop.run(HOUR)
    await redrive(shop.direct, { ...ANN, select: { handler: 'c/update-index' } })
    await shop.run(HOUR)
    expect(indexed).toMatchObject([{ price: 1 }, { price: 2 }])
  })

  it('makes one call per event if the events are in the same group', async () => {
    const { shop, calls, change } = await openIndex(accept)
    await change(upTo(3), 'catalog')
    await shop.run()
    expect(calls).toEqual([[1], [2], [3]])
  })
})

describe('the recipe for large payloads in S3 (claim check)', () => {
  /** Starts a minimal fake S3 that stores uploaded objects by path. */
  async function startS3() {
    const s3 = { objects: new Map<string, string>(), isDenied: false }
    const server = createServer(async (request, response) => {
      const body = await text(request)
      if (s3.isDenied) return void response.writeHead(403).end('<Error><Code>AccessDenied</Code></Error>')
      s3.objects.set(new URL(request.url ?? '', 'http://s3').pathname, body)
      response.end()
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close().closeAllConnections())
    vi.stubEnv('AWS_ENDPOINT_URL_S3', `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    return s3
  }

  it('never overwrites or deletes the S3 object that an event refers to', async () => {
    const { aws, open } = await openPage(PAGE)
    const s3 = await startS3()
    const { saveScan } = await open('save-scan.ts')
    const scan = 'x'.repeat(1_100_000)
    const write = (data: unknown) =>
      createOutbox().transact({ events: [{ source: 'shop', type: 'scan.saved', key: 'scanned/s-1', data }] })
    await expect(write(scan)).rejects.toThrow('data is too large')

    s3.isDenied = true
    await expect(saveScan('s-1', Buffer.from(scan))).rejects.toMatchObject({ name: 'AccessDenied' })
    expect(await aws.events()).toEqual([])
    s3.isDenied = false

    const duplicates = await repeat(async () => (await saveScan('s-1', Buffer.from(scan))).duplicate)
    expect(duplicates.toSorted()).toEqual([false, true, true])
    await expect(write({ Bucket: 'scans', Key: crypto.randomUUID() })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await expect(saveScan('s-1', Buffer.from('other'))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })

    const named = (await aws.events()).map(({ data }) => `/${Object.values(data as object).join('/')}`)
    const system = { dynamo: aws.dynamo, sqs: aws.sqs, outboxTable: aws.outboxTable, consumers: [] }
    const report = await forget(system, { source: 'shop', key: 'scanned/s-1' }, { ...ANN, undelivered: true })
    expect(report).toMatchObject({ row: 'forgotten' })
    expect(named.map((path) => s3.objects.get(path) === scan)).toEqual([true])
    expect(s3.objects.size).toBe(2)
  })
})

describe('an event type that has no handler yet', () => {
  const TYPES = ['page.closed', 'page.viewed']

  /**
   * Relays one event of each type in one group, using the routes that the CDK construct derives for `consumer`. Returns
   * a function that advances the clock, runs the sweeper, and reports the sent and dead events.
   */
  async function relayWith(consumer: { name: string; handlers: Handler[] }) {
    const template = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
      outbox.addConsumer('Statistics', { handler: someFunction(stack), consumer })
    })
    const routes = deployedRoutes(template.toJSON()['Resources'])
    const world = createRelayWorld({
      routes: (queue) => routes.map((route) => ({ ...route, to: route.to.map(() => queue) })),
    })
    await world.relay(TYPES.map((type, n) => orderedRow('visitor', n + 1, { type, body: type })))
    return async (ms: number) => {
      await world.clock.advance(ms)
      await world.sweep()
      return { sent: world.queue.delivered.map(({ body }) => body), dead: world.counts.get('deadRows') ?? 0 }
    }
  }

  it('does not block its group if the type is listed in `ignore`', async () => {
    const stateAfter = await relayWith((await load('statistics.ts')).statistics)
    expect(await stateAfter(0)).toEqual({ sent: ['page.viewed'], dead: 0 })
    expect(await stateAfter(2 * HOUR)).toEqual({ sent: ['page.viewed'], dead: 0 })
  })

  it('blocks its group for an hour if the type is not listed in `ignore`', async () => {
    const stateAfter = await relayWith({ ...(await load('statistics.ts')).statistics, ignore: [] })
    expect(await stateAfter(59 * MINUTE)).toEqual({ sent: [], dead: 0 })
    expect(await stateAfter(5 * MINUTE)).toEqual({ sent: ['page.viewed'], dead: 1 })
  })

  it('causes a test kit warning if the type is not listed in `ignore`', async () => {
    const { aws, open } = await openPage(PAGE, { counters: ['pk'] })
    await aws.deliverTo((await open('statistics.ts')).handler)
    const events = ['page.printed', ...TYPES].map((type) => ({ source: 'shop', type, group: 'visitor', data: {} }))
    await createOutbox().transact({ events })
    await aws.idle()
    expect(await (await open('count-views.ts')).readViews()).toBe(1)
    expect(aws.unhandled()).toMatchObject([{ type: 'page.printed' }])
    const warn = vi.mocked(console.warn)
    expect(gapsIn(warn.mock.calls.flat())).toEqual([expect.stringContaining("`ignore: ['page.printed']`")])
    warn.mockClear()
  })
})

async function openWarehouse(fault: Parameters<typeof failProvider>[1], ms = Number.POSITIVE_INFINITY) {
  const { reserveStock } = await load('reserve-stock.ts')
  const shop = openWiredShop({ handlers: [reserveStock], ignore: ['reservation.failed'] })
  await shop.write({ key: 'k', data: { orderId: '1', sku: 'tea' } })
  return Object.assign(shop, { calls: failProvider(shop, fault, ms) })
}

const failures = ({ outboxRows }: WiredShop) =>
  outboxRows.items().filter(({ type }) => type?.S === 'reservation.failed').length

it.each([
  ...UNCERTAIN.flatMap((fault) => [[fault, 6] as const, [fault, 540] as const]),
  [422, 6] as const,
  [429, 1800] as const,
])('the saga sample reserves the stock after a %s that lasts %i seconds', async (fault, seconds) => {
  const shop = await openWarehouse(fault, seconds * 1000)
  await shop.run(HOUR)
  expect(shop.calls.filter(({ ok }) => ok).length).toEqual(1)
  expect(failures(shop)).toEqual(0)
  expect(await shop.listed()).toEqual([])
})

it.each(UNCERTAIN)('the saga sample compensates after about ten minutes of a %s', async (fault) => {
  const shop = await openWarehouse(fault)
  await shop.run(10 * MINUTE)
  expect(failures(shop)).toBe(0)
  await shop.run(3 * MINUTE)
  expect(failures(shop)).toEqual(1)
  expect(await shop.listed()).toEqual([])
})

it('the saga sample compensates immediately after a definite rejection', async () => {
  const shop = await openWarehouse(Response.json({ code: 'out_of_stock' }, { status: 422 }))
  await shop.run()
  expect(shop.calls.length).toEqual(1)
  expect(failures(shop)).toEqual(1)
  expect(await shop.listed()).toEqual([])
})

it.each<[string, (shop: WiredShop) => WireFault]>([
  ['fails', () => refused()],
  ['loses its response', () => unanswered],
  ['is followed by a crash', (shop) => followedBy(shop.crash)],
])(
  'the saga sample emits `reservation.failed` exactly once, even if any single AWS request %s',
  async (_, wireFault) => {
    await atEachRequest(
      () => openWarehouse(500),
      (shop) => shop.consumer,
      (shop) => shop.run(HOUR),
      async (shop, match, where) => {
        shop.consumer.once(match, wireFault(shop))
        await shop.run(3 * HOUR)
        expect(failures(shop), where).toEqual(1)
        expect(await shop.listed(), where).toEqual([])
      },
    )
  },
)

it('the recipe for ReturnValues publishes each result of 20 concurrent updates once', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { stock: ['sku'] })
  await put('stock', { sku: 'tea', available: 18 })
  const { takeStock } = await open('take-stock.ts')
  const results = await Promise.all(Array.from({ length: 20 }, () => takeStock('tea', 1)))
  const levels = Array.from({ length: 18 }, (_, available) => ({ sku: 'tea', available }))
  expect(results.filter((result) => result === 'sold out')).toHaveLength(2)
  expect(results).toEqual(expect.arrayContaining(levels))
  expect(new Set((await aws.events()).map(({ data }) => data))).toEqual(new Set(levels))
  expect(await read('stock')).toEqual([{ sku: 'tea', available: 0 }])
  expect(await takeStock('coffee', 1)).toBe('not found')
})

it('the recipe for ReturnValues writes nothing if it loses 20 races', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { stock: ['sku'] })
  const { takeStock } = await open('take-stock.ts')
  let available = 50
  vi.spyOn(Math, 'random').mockReturnValue(0)
  vi.spyOn(DynamoDBDocument.prototype, 'get').mockImplementation(async () => {
    const Item = { sku: 'tea', available }
    await put('stock', { ...Item, available: --available })
    return { Item }
  })
  await expect(takeStock('tea', 1)).rejects.toThrow('Too many concurrent updates')
  expect(await read('stock')).toEqual([{ sku: 'tea', available: 30 }])
  expect(await aws.events()).toEqual([])
})

it('the recipe for ReturnValues takes stock in each call, and its results stay in order after a retry', async () => {
  const { aws, open, put } = await openPage(PAGE, { stock: ['sku'] })
  await put('stock', { sku: 'tea', available: 3 })
  const { takeStock } = await open('take-stock.ts')
  await repeat(() => takeStock('tea', 1))
  const seen: number[] = []
  const note = on('stock.taken', 'note', ({ data }, { attempt }) => {
    const { available } = data as { available: number }
    if (available === 2 && attempt === 1) throw new Error('not now')
    seen.push(available)
  })
  const shop = openWiredShop({ handlers: [note] })
  for (const { type, group, data } of await aws.events()) await shop.write({ type, group, data })
  await shop.run(HOUR)
  expect(seen).toEqual([2, 1, 0])
})

it('the meter is switched on although "off" is a dead letter, and stays on after that is redriven', async () => {
  const { open, put } = await openPage(PAGE, { meters: ['meterId'] })
  const received: unknown[] = []
  let isReachable = false
  vi.stubGlobal('fetch', async (url: string, { body }: { body: string }) => {
    if (isReachable) received.push([url, JSON.parse(body)])
    return new Response('', { status: isReachable ? 200 : 503 })
  })
  const shop = openWiredShop({ handlers: [(await open('sync-meter.ts')).syncMeter] })
  const change = async (isOn: boolean): Promise<void> => {
    await put('meters', { meterId: 'm/1', isOn })
    await shop.write({ type: 'meter.changed', group: 'm/1', key: String(isOn), data: {} })
    await shop.run(HOUR)
  }
  const on = ['https://meters.example.com/m%2F1', { isOn: true }]

  await change(false)
  expect(await shop.listed()).toEqual(['false dead'])
  isReachable = true
  await change(true)
  expect(received).toEqual([on])

  await redrive(shop.direct, { ...ANN, select: { all: true }, outOfOrder: true })
  await shop.run()
  expect(received).toEqual([on, on])
  expect(await shop.listed()).toEqual([])
})
