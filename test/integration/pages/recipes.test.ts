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
import { nativeClient } from '../../../src/outbox/dynamo-session.ts'
import { someFunction, synthesise } from '../../support/cdk.ts'
import { awsError } from '../../support/faults.ts'
import { gapsIn } from '../../support/gaps.ts'
import { orderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/relay-world.ts'
import { deployedRoutes } from '../../support/routed-functions.ts'
import { upTo } from '../../support/up-to.ts'
import { asks, atEachRequest, followedBy, refused, type Trouble, unanswered } from '../../support/wire.ts'
import { ANN, HOUR, MINUTE, openWiredShop, type WiredShop } from '../../support/wired-shop.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/guides/recipes.md'

/** Imports a fresh copy of a sample file, so that tests share no module state. */
const load = async (file: string) => import(join(await writePage(PAGE), file))

describe('the sharded counter recipe', () => {
  /**
   * Injects a TransactionConflict whenever another in-flight transaction is updating the same counter item. `count` is
   * the number of conflicts.
   */
  function conflicts(): Trouble & { count: number } {
    const held = new Set<string>()
    const trouble: Trouble = async (send, { input }) => {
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
    const counted = Object.assign(trouble, { count: 0 })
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
    for (const trouble of [unanswered, refused(), unanswered]) shop.consumer.once(commits, trouble)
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
    expect([await readViews(), await shop.listed()]).toEqual([40, []])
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
    expect(calls).toEqual([[3], [11, 12]])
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
  ])('recovers after a combined call that %s', async (_, trouble) => {
    const answers = [trouble]
    const { shop, change, sizes } = await openIndex((...call) => (answers.shift() ?? accept)(...call))
    await change(upTo(3))
    await shop.run(HOUR)
    await change([4, 5])
    await shop.run()
    expect([sizes(), await shop.listed()]).toEqual([[3, 1, 1, 1, 2], []])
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

  it('makes one call per event if the events are in the same group', async () => {
    const { shop, calls, change } = await openIndex(accept)
    await change(upTo(3), 'catalog')
    await shop.run()
    expect(calls).toEqual([[1], [2], [3]])
  })
})

describe('the concurrency limit recipes', () => {
  /**
   * Handles 12 events for each of two tenants, with `batches` concurrent invocations. Returns the peak handler
   * concurrency, overall (`all`) and per tenant.
   */
  async function findPeaks(batches: number, batchSize: number, eventOf: (tenant: string, key: string) => object) {
    const running: string[] = []
    const peaks: Record<string, number> = {}
    let done = 0
    const report = on('report.requested', 'report', async ({ data }) => {
      const { tenant } = data as { tenant: string }
      running.push(tenant)
      peaks['all'] = Math.max(peaks['all'] ?? 0, running.length)
      peaks[tenant] = Math.max(peaks[tenant] ?? 0, running.filter((one) => one === tenant).length)
      for (const _ of upTo(5)) await nextTurn()
      running.splice(running.indexOf(tenant), 1)
      done += 1
    })
    const shop = openWiredShop({ handlers: [report] })
    for (const tenant of ['a', 'b']) for (const n of upTo(12)) await shop.write(eventOf(tenant, `${tenant}-${n}`))
    await shop.relayPending()
    const poll = async (): Promise<void> => {
      for (let isBusy = true; isBusy; ) isBusy = await shop.deliver(batchSize)
    }
    await Promise.all(upTo(batches).map(poll))
    expect(done).toBe(24)
    return peaks
  }

  it('cap concurrent events at MaximumConcurrency by using a batch size of 1', async () => {
    const { addReports } = await load('add-reports.ts')
    const template = synthesise((stack) => {
      const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
      addReports(outbox, { handler: someFunction(stack) })
    })
    template.hasResourceProperties('AWS::Lambda::EventSourceMapping', {
      FunctionName: { Ref: Object.keys(template.findResources('AWS::Lambda::Function')).at(-1) },
      BatchSize: 1,
      ScalingConfig: { MaximumConcurrency: 5 },
    })
    const ungrouped = (tenant: string) => ({ type: 'report.requested', data: { tenant } })
    expect(await findPeaks(5, 1, ungrouped)).toMatchObject({ all: 5 })
    expect(await findPeaks(5, 10, ungrouped)).toMatchObject({ all: 24 })
  })

  it.each([1, 10])('limit each tenant to three concurrent events, with a batch size of %i', async (batchSize) => {
    const { reportRequested } = await load('request-report.ts')
    expect(await findPeaks(10, batchSize, reportRequested)).toEqual({ all: 6, a: 3, b: 3 })
  })

  it("detect duplicates although a tenant's events are spread over several groups", async () => {
    const { reportRequested } = await load('request-report.ts')
    const { outbox } = openWiredShop()
    const request = () => outbox.transact({ events: upTo(9).map((n) => reportRequested('a', `r-${n}`)) })
    await request()
    expect(await request()).toMatchObject({ duplicate: true })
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
      createOutbox().transact({ events: [{ source: 'shop', type: 'scan.saved', key: 's-1', data }] })
    await expect(write(scan)).rejects.toThrow('data is too large')

    s3.isDenied = true
    await expect(saveScan('s-1', Buffer.from(scan))).rejects.toMatchObject({ name: 'AccessDenied' })
    expect(await aws.events()).toEqual([])
    s3.isDenied = false

    expect(await saveScan('s-1', Buffer.from(scan))).toMatchObject({ duplicate: false })
    expect(await saveScan('s-1', Buffer.from(scan))).toMatchObject({ duplicate: true })
    await expect(write({ Bucket: 'scans', Key: crypto.randomUUID() })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await expect(saveScan('s-1', Buffer.from('other'))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })

    const named = (await aws.events()).map(({ data }) => `/${Object.values(data as object).join('/')}`)
    const system = { dynamo: aws.dynamo, sqs: aws.sqs, outboxTable: aws.outboxTable, consumers: [] }
    const report = await forget(system, { source: 'shop', key: 's-1' }, { ...ANN, undelivered: true })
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

async function prepareWarehouse(status: number) {
  const { reserveStock } = await load('reserve-stock.ts')
  const warehouse = vi.fn(async () => new Response('', { status }))
  vi.stubGlobal('fetch', warehouse)
  onTestFinished(() => void vi.unstubAllGlobals())
  const open = async () => {
    const shop = openWiredShop({ handler: { maxAttempts: reserveStock.maxAttempts }, ignore: ['reservation.failed'] })
    shop.handle = ({ event, ctx }) => reserveStock.run(event, ctx)
    await shop.write({ key: 'k' })
    return shop
  }
  return { open, warehouse }
}

const failures = ({ outboxRows }: WiredShop) =>
  outboxRows.items().filter(({ type }) => type?.S === 'reservation.failed').length

it.each([
  ['emits no failure event if the warehouse API succeeds', 200, 1, 0],
  ['emits `reservation.failed` if the warehouse API keeps failing', 500, 2, 1],
])('the saga sample %s', async (_, status, calls, failed) => {
  const { open, warehouse } = await prepareWarehouse(status)
  const shop = await open()
  await shop.run(HOUR)
  expect([warehouse.mock.calls.length, failures(shop), await shop.listed()]).toEqual([calls, failed, []])
})

it.each<[string, (shop: WiredShop) => Trouble]>([
  ['fails', () => refused()],
  ['loses its response', () => unanswered],
  ['is followed by a crash', (shop) => followedBy(shop.crash)],
])('the saga sample emits `reservation.failed` exactly once, even if any single AWS request %s', async (_, trouble) => {
  const { open } = await prepareWarehouse(500)
  await atEachRequest(
    open,
    (shop) => shop.consumer,
    (shop) => shop.run(HOUR),
    async (shop, match, where) => {
      shop.consumer.once(match, trouble(shop))
      await shop.run(3 * HOUR)
      expect([failures(shop), await shop.listed()], where).toEqual([1, []])
    },
  )
})

it('the sample alarm watches the HandlerFailed metric', async () => {
  const { alarmOnFailures } = await load('failure-alarm.ts')
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox')
    alarmOnFailures(outbox.addConsumer('Mail', { handler: someFunction(stack), consumerName: 'mail' }))
  })
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'HandlerFailed', Threshold: 3 })
})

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
  expect([await read('stock'), await aws.events()]).toEqual([[{ sku: 'tea', available: 30 }], []])
})
