import { join } from 'node:path'
import { context, propagation, trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { createAppTables } from '../../../src/testing/dynamodb/app-tables.ts'
import { createConsumerKit, rowNames } from '../../support/consumer-kit.ts'
import { bodyFor } from '../../support/identity.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/handle-events.md'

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

it('a span of a handler is linked to the one that wrote the event', async () => {
  const exporter = new InMemorySpanExporter()
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register()
  onTestFinished(() => {
    for (const api of [context, propagation, trace]) api.disable()
  })
  const { around, traceparent } = await import(join(await writePage(PAGE), 'tracing.ts'))
  const writer = trace.getTracer('test').startSpan('place order')
  const headers = { traceparent: context.with(trace.setSpan(context.active(), writer), traceparent) as string }
  let within: string | undefined
  const handler = on('order.placed', 'ship', (_, { attempt }) => {
    within = trace.getActiveSpan()?.spanContext().spanId
    if (attempt === 1) throw new Error('no carrier')
  })
  const kit = createConsumerKit({ handlers: [handler], consumer: { around } })
  kit.sqs.queue.accept({ MessageBody: bodyFor(rowNames({ n: 1 }), { headers }), MessageGroupId: 'a' })
  await kit.drain()
  const spans = exporter.getFinishedSpans()
  expect(spans.map(({ name, status }) => [name, status.code])).toEqual([
    ['handle order.placed', 2],
    ['handle order.placed', 0],
  ])
  const { traceId, spanId } = writer.spanContext()
  expect(spans[1]?.links).toMatchObject([{ context: { traceId, spanId } }])
  expect(within).toBe(spans[1]?.spanContext().spanId)
})
