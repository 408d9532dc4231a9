import type { Context, SQSEvent, SQSHandler } from 'aws-lambda'
import * as v from 'valibot'
import { describe, expect, expectTypeOf, it } from 'vitest'
import { type Consumer, createConsumer } from '../../../src/consumer/consumer.ts'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { defineEvent } from '../../../src/event/define-event.ts'
import { type Around, on } from '../../../src/handler/define/handler.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { createConsumerKit, FUNCTION_MS } from '../../support/setups/consumer-kit.ts'

const OrderPlaced = defineEvent({
  type: 'order.placed',
  schema: v.object({ n: v.pipe(v.number(), v.transform(String)) }),
})
const setting = (path: RegExp) =>
  expect.objectContaining({ code: 'INVALID_SETTING', message: expect.stringMatching(path) })

describe('`on`', () => {
  it("passes the schema's typed output to the handler", async () => {
    const seen: unknown[] = []
    const handler = on(OrderPlaced, 'reserve', ({ data, type }) => {
      expectTypeOf(data).toEqualTypeOf<{ n: string }>()
      expectTypeOf(type).toEqualTypeOf<'order.placed'>()
      seen.push(data)
    })
    const kit = createConsumerKit({ handlers: [handler] })
    await kit.send({ n: 1 })
    await kit.invoke()
    expect(seen).toEqual([{ n: '1' }])
  })

  it('types the data as `unknown` when the event type is given as a string', () => {
    on('order.placed', 'reserve', ({ data }) => {
      expectTypeOf(data).toBeUnknown()
    })
  })

  it('accepts several event types, and narrows `data` by `event.type`', async () => {
    const OrderLost = defineEvent({ type: 'Order Lost', schema: v.object({ reason: v.string() }) })
    const seen: unknown[] = []
    const handler = on([OrderPlaced, OrderLost, 'order.odd'], 'note', (event) => {
      if (event.type === 'order.placed') expectTypeOf(event.data).toEqualTypeOf<{ n: string }>()
      if (event.type === 'Order Lost') expectTypeOf(event.data).toEqualTypeOf<{ reason: string }>()
      if (event.type === 'order.odd') expectTypeOf(event.data).toBeUnknown()
      seen.push(event.data)
    })
    const kit = createConsumerKit({ handlers: [handler], sqs: { queueName: 'queue' } })
    await kit.send({ n: 1 }, { n: 2, type: 'Order Lost', data: { reason: 'rain' } }, { n: 3, type: 'order.odd' })
    await kit.invoke()
    expect(new Set(seen)).toEqual(new Set([{ n: 3 }, { reason: 'rain' }, { n: '1' }]))
    expect(() => on([], 'note', () => {})).toThrow(setting(/events/))
  })

  it.each<[string, string, object | undefined, RegExp]>([
    ['the handler name "-"', '-', undefined, /handler name/],
    ['a handler name with a space', 'a b', undefined, /handler name/],
    ['a handler name longer than 64 characters', 'x'.repeat(65), undefined, /handler name/],
    ['a `maxAttempts` above 100', 'h', { maxAttempts: 101 }, /maxAttempts .* 1 to 100/],
    ['a negative `backoff.firstSeconds`', 'h', { backoff: { firstSeconds: -1 } }, /backoff.firstSeconds/],
    ['an unknown option', 'h', { retries: 3 }, /"retries" is not an option/],
    ['an unknown `backoff` option', 'h', { backoff: { max: 3 } }, /"max" is not an option/],
  ])('throws for %s', (_, name, options, message) => {
    expect(() => on('t', name, () => {}, options)).toThrow(setting(message))
  })
})

describe('createConsumer', () => {
  const { options } = createConsumerKit({ handlers: [on('t', 'h', () => {})] })
  const create = (changes: object) => () => createConsumer({ ...options, ...changes })

  it('throws immediately for invalid options', () => {
    expect(create({ name: 'my shop' })).toThrow(setting(/name/))
    expect(create({ handlers: [] })).toThrow(setting(/handlers/))
    expect(create({ handlers: [...options.handlers, ...options.handlers] })).toThrow(
      setting(
        /handlers\[1\] has the same name and type as an earlier one; remove it if it is the same handler, or else rename the one that is not deployed yet/,
      ),
    )
    expect(create({ leaseSeconds: 3601 })).toThrow(setting(/leaseSeconds .* 1 to 3600/))
    expect(create({ outbox: { ...options.ledger.committer, kind: 'client' } })).toThrow(
      setting(
        /outbox must use the same kind of client as the ledger; it has client, and the ledger has documentClient/,
      ),
    )
    expect(create({ batchSize: 10 })).toThrow(setting(/"batchSize" is not an option/))
    expect(create({ handlers: [on('t', 'h', () => {}), on('u', 'h', () => {})] })).not.toThrow()
  })

  it('accepts a `leaseSeconds` that is longer than the function timeout', async () => {
    const kit = createConsumerKit({
      handlers: [on('order.placed', 'h', () => new Promise(() => {}))],
      consumer: { leaseSeconds: 120 },
    })
    await kit.send({ n: 1 })
    void kit.invoke()
    while (kit.store.all().length === 0) await new Promise((resolve) => setImmediate(resolve))
    expect(kit.row({ n: 1 }, 'h')?.lease).toBe(kit.clock.now() + 120_000)
    expect(kit.comesBackAt()).toBe(kit.clock.now() + 122_000)
    expect(FUNCTION_MS).toBeLessThan(120_000)
  })

  it.each<[string, Around, status: string, reason?: string]>([
    ['runs the handler once if the `around` middleware waits for the handler', (_, __, next) => next(), 'done'],
    [
      'runs the handler to completion even if the `around` middleware does not wait for the handler',
      (_, __, next) => void next(),
      'done',
    ],
    [
      'runs the handler only once if the `around` middleware calls `next` twice',
      (_, __, next) => next().then(next),
      'done',
    ],
    [
      'records a failed attempt if the `around` middleware never calls `next`',
      () => {},
      'failed',
      'Error: around has ended without calling next',
    ],
    [
      'records a failed attempt if the `around` middleware throws after the handler has finished',
      (_, __, next) => next().then(() => Promise.reject(new Error('x'))),
      'failed',
      'Error: x',
    ],
  ])('%s', async (_, around, status, failure) => {
    let runs = 0
    const handler = on('order.placed', 'h', async () => {
      await new Promise((resolve) => setImmediate(resolve))
      runs++
    })
    const kit = createConsumerKit({ handlers: [handler], consumer: { around } })
    await kit.send({ n: 1 })
    await kit.invoke()
    expect(kit.row({ n: 1 }, 'h')).toMatchObject({ status, ...(failure && { failure }) })
    expect(runs).toBe(failure?.includes('next') ? 0 : 1)
  })

  it("records a failed attempt even if the `around` middleware catches the handler's error", async () => {
    const broken = on('order.placed', 'h', () => Promise.reject(new Error('broken')))
    const around: Around = (_, __, next) => next().catch(() => {})
    const kit = createConsumerKit({ handlers: [broken], consumer: { around } })
    await kit.send({ n: 1 })
    await kit.invoke()
    expect(kit.row({ n: 1 }, 'h')).toMatchObject({ status: 'failed', attempts: 1, failure: 'Error: broken' })
  })

  it("returns a function that is assignable to Lambda's `SQSHandler` type", () => {
    expectTypeOf<SQSEvent>().toExtend<Parameters<Consumer>[0]>()
    expectTypeOf<Context>().toExtend<Parameters<Consumer>[1]>()
    expectTypeOf<Consumer>().toExtend<SQSHandler>()
  })
})

describe('createSqsQueue', () => {
  it('rejects unknown options and invalid URLs', () => {
    const { client, deadLetterUrl: deadLetterQueueUrl } = createFakeSqs()
    expect(() => createSqsQueue({ client, deadLetterQueueUrl: 'dead.fifo' })).toThrow(setting(/deadLetterQueueUrl/))
    expect(() => createSqsQueue({ client, deadLetterQueueUrl, url: '' } as never)).toThrow(
      setting(/"url" is not an option/),
    )
  })
})
