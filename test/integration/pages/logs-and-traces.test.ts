import { join } from 'node:path'
import { ChangeMessageVisibilityCommand } from '@aws-sdk/client-sqs'
import middy from '@middy/core'
import { context, propagation, SpanStatusCode, trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { type Around, createConsumer, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { bodyFor } from '../../support/identity.ts'
import { listenToOutput } from '../../support/output.ts'
import { createConsumerKit, rowNames } from '../../support/setups/consumer-kit.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/guides/logs-and-traces.md'

function startTracing(): InMemorySpanExporter {
  const exporter = new InMemorySpanExporter()
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register()
  onTestFinished(() => {
    for (const api of [context, propagation, trace]) api.disable()
  })
  return exporter
}

it('a successful run logs exactly the line that the page prints', async () => {
  const { aws, open, text } = await openPage(PAGE)
  await aws.deliverTo((await open('ship-order.ts')).handler)
  const info = vi.spyOn(console, 'info').mockReturnValue()

  const { events } = await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()

  const [printed = ''] = /^\{"level".*/m.exec(text) ?? []
  const { eventId } = JSON.parse(printed)
  expect(info.mock.calls).toEqual([[printed.replace(eventId, events[0]?.id ?? '')]])
  expect(text).toContain(`| filter eventId = "${eventId}"`)
})

it("a failure is logged with the event's id, and with each field that the page's query names", async () => {
  const { aws, text } = await openPage(PAGE)
  const ship = on('order.placed', 'ship', () => Promise.reject(new RangeError('no carrier')), { maxAttempts: 1 })
  await aws.deliverTo(createConsumer({ name: 'shipping', handlers: [ship] }))
  const lines: object[] = []
  for (const level of ['warn', 'error'] as const)
    vi.spyOn(console, level).mockImplementation((line) => void lines.push(JSON.parse(line)))

  const { events } = await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await expect.poll(() => lines).toHaveLength(2)

  const eventId = events[0]?.id
  expect(lines).toMatchObject([
    { message: 'handler failed', eventId, error: 'RangeError', frames: expect.any(Array) },
    { message: 'event became a dead letter', eventId },
  ])
  const [, fields = ''] = /^fields @timestamp, (.+)/m.exec(text) ?? []
  expect(Object.keys(lines[0] ?? {})).toEqual(expect.arrayContaining(fields.split(', ')))
})

it("each handler attempt gets a span in the producer's trace", async () => {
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

it('`retryLater` does not mark its span as an error', async () => {
  const exporter = startTracing()
  const { around } = await import(join(await writePage(PAGE), 'tracing.ts'))
  const ship = vi.fn().mockRejectedValueOnce(retryLater()).mockRejectedValueOnce(new Error('no carrier'))
  const kit = createConsumerKit({ handlers: [on('order.placed', 'ship', ship)], consumer: { around } })
  kit.sqs.queue.accept({ MessageBody: bodyFor(rowNames({ n: 1 })), MessageGroupId: 'a' })
  await kit.drain()

  const { UNSET, ERROR } = SpanStatusCode
  expect(exporter.getFinishedSpans().map(({ status }) => status.code)).toEqual([UNSET, ERROR, UNSET])
})

it.each([
  ['nested spans if the consumers set', true],
  ['sibling spans if the consumers omit', false],
])('a chain of three services forms one trace, with %s the `traceparent` option', async (_, isTraced) => {
  const exporter = startTracing()
  const { aws, open } = await openPage(PAGE)
  const { around, traceparent } = await open('tracing.ts')
  const service = (name: string, type: string, ...next: string[]) => {
    const events = next.map((type) => ({ source: name, type, data: {} }))
    const handlers = [on(type, 'run', (_, { commit }) => commit([], { events }), { emits: next })]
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

it('the middy sample logs the Lambda request id, and emits the Handled metric', async () => {
  const { aws, open } = await openPage(PAGE)
  await aws.deliverTo((await open('ship-order-lambda.mts')).handler)
  const lines = listenToOutput()
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()
  expect(lines()).toMatchObject([
    { message: 'shipped', carrier: 'post', function_request_id: expect.any(String) },
    { service: 'shipping', Table: aws.ledgerTable, Handled: 1 },
  ])
})

it('invalid data becomes a dead letter with a schema, but not if a middleware rejects it', async () => {
  const { aws, read } = await openPage(PAGE)
  vi.spyOn(console, 'error').mockReturnValue()
  const schema = z.object({ orderId: z.string() })
  const handlers = [on(defineEvent({ type: 'order.placed', schema }), 'ship', () => {})]
  const consumer = createConsumer({ name: 'shipping', handlers })
  let ReceiptHandle: string | undefined
  const validating = middy(consumer, { timeoutEarlyInMillis: 0 }).before(({ event }) => {
    ReceiptHandle = event.Records[0]?.receiptHandle
    for (const { body } of event.Records) schema.parse(JSON.parse(body).data)
  })
  const queue = await aws.createQueue('shipping')
  await aws.startRelay({ queue })
  const mapping = aws.startConsumer({ queue, consumer: validating })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await waitFor(() => mapping.function.counts().error > 0)
  await mapping.stop()
  expect(await read(aws.ledgerTable)).toEqual([])
  expect(aws.queue('dead-letters.fifo').depth().visible).toBe(0)

  await aws.sqs.send(new ChangeMessageVisibilityCommand({ QueueUrl: queue.url, ReceiptHandle, VisibilityTimeout: 0 }))
  aws.startConsumer({ queue, consumer })
  await aws.idle()
  expect(aws.queue('dead-letters.fifo').depth().visible).toBe(1)
})

it('the error-tracking sample reports handler errors, but not `retryLater`', async () => {
  const { reportErrors } = await import(join(await writePage(PAGE), 'report-errors.ts'))
  const error = new Error('no carrier')
  const ship = vi.fn().mockRejectedValueOnce(retryLater()).mockRejectedValueOnce(error)
  const capture = vi.fn()
  const tracker = { captureException: capture, withIsolationScope: vi.fn((run) => run()) }
  const handlers = [on('order.placed', 'ship', ship)]
  const kit = createConsumerKit({ handlers, consumer: { around: reportErrors(tracker) } })
  kit.sqs.queue.accept({ MessageBody: bodyFor(rowNames({ n: 1 })), MessageGroupId: 'a' })
  await kit.drain()
  expect(capture.mock.calls).toEqual([[error, { extra: { id: expect.any(String), type: 'order.placed', attempt: 1 } }]])
  expect(ship).toHaveBeenCalledTimes(3)
  expect(tracker.withIsolationScope).toHaveBeenCalledTimes(3)
})

describe('an error of the tracer neither skips nor repeats a handler, and hides none of its errors', () => {
  async function runsWith(around: Around) {
    const ship = vi.fn()
    const refuse = vi.fn().mockRejectedValue(permanentError('no carrier'))
    const handlers = [on('order.placed', 'ship', ship), on('order.placed', 'refuse', refuse)]
    const kit = createConsumerKit({ handlers, consumer: { around } })
    await kit.send({ n: 1 })
    await kit.drain()
    return { runs: [ship, refuse].map(({ mock }) => mock.calls.length), dead: kit.deadLetters().length }
  }

  const ONCE = { runs: [1, 1], dead: 1 }
  const fail = (): never => {
    throw new Error('no collector')
  }

  it.each<[string, object]>([
    ['before the handler', { withIsolationScope: fail }],
    ['after it', { withIsolationScope: (run: () => Promise<void>) => run().finally(fail) }],
    ['in its report', { withIsolationScope: (run: () => Promise<void>) => run(), captureException: fail }],
  ])('in the error-tracking sample, %s', async (_, tracker) => {
    const { reportErrors } = await import(join(await writePage(PAGE), 'report-errors.ts'))
    expect(await runsWith(reportErrors({ captureException: () => {}, ...tracker }))).toEqual(ONCE)
  })

  it.each(['onStart', 'onEnd'] as const)('in the tracing sample, in `%s` of a span processor', async (step) => {
    startTracing()
    const broken = vi.spyOn(SimpleSpanProcessor.prototype, step).mockImplementation(fail)
    onTestFinished(() => broken.mockRestore())
    const { around } = await import(join(await writePage(PAGE), 'tracing.ts'))
    expect(await runsWith(around)).toEqual(ONCE)
    expect(broken).toHaveBeenCalled()
  })

  it('control: a hook that lets the error pass repeats the handler', async () => {
    const { runs } = await runsWith((_event, _context, next) => next().finally(fail))
    expect(runs).toEqual([8, 8])
  })
})
