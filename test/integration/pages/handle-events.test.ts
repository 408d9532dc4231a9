import { join } from 'node:path'
import { context, propagation, trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { createAppTables } from '../../../src/testing/dynamodb/app-tables.ts'
import { createConsumerKit, rowNames } from '../../support/consumer-kit.ts'
import { bodyFor } from '../../support/identity.ts'
import { atEachRequest, followedBy, refused, type Trouble, unanswered } from '../../support/wire.ts'
import { HOUR, openWiredShop, type WiredShop } from '../../support/wired-shop.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/guides/handle-events.md'

it('both handlers run, and one of them writes a new event', async () => {
  const { aws, open, read } = await openPage(PAGE, { shipments: ['orderId'] })
  const charges: unknown[] = []
  const { fetch } = globalThis
  vi.stubGlobal('fetch', async (url: string, init: RequestInit) => {
    if (!url.startsWith('https://payments.example.com/')) return fetch(url, init)
    charges.push(init.headers)
    return new Response()
  })
  const queue = await aws.createQueue('shop')
  await aws.startRelay({
    routes: [
      { type: 'order.placed', to: createSqsPublisher({ client: aws.sqs, queueUrl: queue.url }) },
      { type: 'shipment.created', to: [] },
    ],
  })
  aws.startConsumer({ queue, consumer: (await open('shipping.ts')).handler })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: { orderId: 'o-1' } }] })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ orderId: 'o-1' }])
  expect(charges).toEqual([{ 'Idempotency-Key': expect.stringMatching(/^[0-9a-f]{64}$/) }])
  expect((await read(aws.outboxTable)).map(({ type }) => type).toSorted()).toEqual(['order.placed', 'shipment.created'])
})

it('a consumer reads the messages of another program, and handles each order once', async () => {
  const { aws, open } = await openPage(PAGE)
  const printed = vi.spyOn(console, 'info').mockReturnValue()
  const queue = await aws.createQueue('old', { fifo: false, deadLetter: true })
  vi.stubEnv('DEAD_LETTER_QUEUE_URL', queue.deadLetterUrl)
  aws.startConsumer({ queue, consumer: (await open('old-orders.ts')).handler })
  for (const _ of ['first', 'again']) aws.queue(queue.url).accept({ MessageBody: '{"orderId":"o-2"}' })
  await aws.idle()
  expect(printed.mock.calls).toEqual([[{ orderId: 'o-2' }]])
})

it('a function that a rule invokes handles an event once, even if Lambda retries it', async () => {
  const { aws, open, put, read } = await openPage(PAGE)
  // Lambda waits a minute. This test only moves the clock on.
  vi.useFakeTimers({ toFake: ['Date'] })
  const { handler } = await open('index-photo.ts')
  const event = { id: 'e-1', source: 'aws.s3', detail: { object: { key: 'cat.jpg' } } }
  const invoke = () => handler(event, { getRemainingTimeInMillis: () => 30_000 })
  await expect(invoke()).rejects.toThrow('ResourceNotFoundException')
  await createAppTables(aws.dynamo, { photos: ['pk'] })
  vi.setSystemTime(Date.now() + 60_000)
  await invoke()
  await put('photos', { pk: 'cat.jpg', changed: true })
  await invoke()
  // A second run would have replaced the item.
  expect(await read('photos')).toEqual([{ pk: 'cat.jpg', changed: true }])
})

function startTracing(): InMemorySpanExporter {
  const exporter = new InMemorySpanExporter()
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register()
  onTestFinished(() => {
    for (const api of [context, propagation, trace]) api.disable()
  })
  return exporter
}

it("each run of a handler has a span in the writer's trace, linked to that of its invocation", async () => {
  const exporter = startTracing()
  const { around, traceparent } = await import(join(await writePage(PAGE), 'tracing.ts'))
  const writer = trace.getTracer('test').startSpan('place order')
  const invocation = trace.getTracer('test').startSpan('invoke')
  const headers = { traceparent: context.with(trace.setSpan(context.active(), writer), traceparent) as string }
  let within: string | undefined
  const handler = on('order.placed', 'ship', (_, { attempt }) => {
    within = trace.getActiveSpan()?.spanContext().spanId
    if (attempt === 1) throw new Error('no carrier')
  })
  const kit = createConsumerKit({ handlers: [handler], consumer: { around } })
  kit.sqs.queue.accept({ MessageBody: bodyFor(rowNames({ n: 1 }), { headers }), MessageGroupId: 'a' })
  await context.with(trace.setSpan(context.active(), invocation), () => kit.drain())
  const spans = exporter.getFinishedSpans()
  expect(spans.map(({ name, status }) => [name, status.code])).toEqual([
    ['handle order.placed', 2],
    ['handle order.placed', 0],
  ])
  const { traceId, spanId } = writer.spanContext()
  expect(spans[1]?.parentSpanContext).toMatchObject({ traceId, spanId })
  expect(spans[1]?.links).toMatchObject([{ context: invocation.spanContext() }])
  expect(within).toBe(spans[1]?.spanContext().spanId)
})

it.each([true, false])('one trace spans three services (their outboxes have traceparent: %s)', async (isTraced) => {
  const exporter = startTracing()
  const { aws, open } = await openPage(PAGE)
  const { around, traceparent } = await open('tracing.ts')
  const service = (name: string, type: string, ...next: string[]) => {
    const events = next.map((type) => ({ source: name, type, data: {} }))
    const handlers = [on(type, 'run', (_, { commit }) => commit([], { events }))]
    return createConsumer({ name, handlers, around, ...(isTraced && { outbox: createOutbox({ traceparent }) }) })
  }
  await aws.deliverTo(service('billing', 'placed', 'paid'), service('depot', 'paid', 'sent'), service('mail', 'sent'))
  await trace.getTracer('test').startActiveSpan('place order', async (span) => {
    await createOutbox({ traceparent }).transact({ events: [{ source: 'shop', type: 'placed', data: {} }] })
    span.end()
  })
  await aws.idle()
  const spans = exporter.getFinishedSpans()
  expect(new Set(spans.map((span) => span.spanContext().traceId)).size).toBe(1)
  const nameOf = (id?: string) => spans.find((span) => span.spanContext().spanId === id)?.name
  expect(Object.fromEntries(spans.map((span) => [span.name, nameOf(span.parentSpanContext?.spanId)]))).toEqual({
    'place order': undefined,
    'handle placed': 'place order',
    'handle paid': isTraced ? 'handle placed' : 'place order',
    'handle sent': isTraced ? 'handle paid' : 'place order',
  })
})

async function prepareWarehouse(status: number) {
  const { reserveStock } = await import(join(await writePage(PAGE), 'reserve-stock.ts'))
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
  [200, 1, 0],
  [500, 2, 1],
])('a warehouse that answers %i is called %i times, and %i reservations fail', async (status, calls, failed) => {
  const { open, warehouse } = await prepareWarehouse(status)
  const shop = await open()
  await shop.run(HOUR)
  expect([warehouse.mock.calls.length, failures(shop), await shop.listed()]).toEqual([calls, failed, []])
})

it.each<[string, (shop: WiredShop) => Trouble]>([
  ['fails', () => refused()],
  ['loses its answer', () => unanswered],
  ['is the last of its process', (shop) => followedBy(shop.crash)],
])('the failure is written exactly once if any one request %s', async (_, trouble) => {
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
