import assert from 'node:assert/strict'
import { SpanStatusCode, trace } from '@opentelemetry/api'
import { createConsumer, on, retryLater } from 'dynamodb-outbox/consumer'
import { CUSTOMERS, createBarrier, runOneBatch } from './one-batch.ts'
import { startTracing } from './start-tracing.ts'
import { around, traceparent } from './tracing.js'

/* Each run must have its own span in the producer's trace, and only a failure may count as an error. */

const WAITING = ['0', '1', '2', '3', '4']
const FAILING = '7'

const { exporter } = startTracing()

const allHaveBegun = createBarrier()
const begun = new Set<string>()
const charge = on('order.placed', 'charge', async ({ group = '' }) => {
  await allHaveBegun()
  trace.getActiveSpan()?.setAttribute('customer', group)
  if (begun.has(group)) return
  begun.add(group)

  if (WAITING.includes(group)) throw retryLater()
  if (group === FAILING) throw new Error('declined')
})

const header = trace.getTracer('test').startActiveSpan('place orders', traceparent)
await runOneBatch(() => createConsumer({ name: 'shop', handlers: [charge], around }), { traceparent: () => header })

const spans = exporter.getFinishedSpans()
const customersOf = (some: typeof spans): unknown[] => some.map(({ attributes }) => attributes['customer']).sort()
assert.deepEqual(customersOf(spans), [...CUSTOMERS, ...WAITING, FAILING].sort())
assert.deepEqual(customersOf(spans.filter(({ status }) => status.code === SpanStatusCode.ERROR)), [FAILING])
for (const { parentSpanContext: parent } of spans) assert.equal(`00-${parent?.traceId}-${parent?.spanId}-01`, header)
