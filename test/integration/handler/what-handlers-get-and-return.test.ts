import { runInNewContext } from 'node:vm'
import middy from '@middy/core'
import { type } from 'arktype'
import type { Context } from 'aws-lambda'
import * as v from 'valibot'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import winston from 'winston'
import { z } from 'zod'
import { systemClock } from '../../../src/base/clock.ts'
import {
  type Around,
  type HandlerContext,
  on,
  permanentError,
  processOnce,
  retryLater,
} from '../../../src/consumer/index.ts'
import type { StandardSchema } from '../../../src/event/define-event.ts'
import { defineEvent } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { throwError } from '../../support/faults/faults.ts'
import { createConsumerKit, type KitOptions, START } from '../../support/setups/consumer-kit.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const EVENT = { n: 1 }
const later = () => retryLater({ seconds: 30 })
const WARNING = expect.stringContaining('looks like a failure')

async function consume(options: KitOptions) {
  const kit = createConsumerKit(options)
  await kit.send(EVENT)
  await kit.invoke()
  return kit
}

const WAYS: Record<string, (result: () => unknown) => KitOptions> = {
  'a handler': (result) => ({ handlers: [on('order.placed', 'h', async () => result())] }),
  'an `around` hook': (result) => {
    const around: Around = (_event, _context, next) => next().then(result)
    return { handlers: [on('order.placed', 'h', () => {})], consumer: { around } }
  },
}

describe('a handler with a third parameter', () => {
  const withHandler = (handle: unknown): KitOptions => ({ handlers: [on('order.placed', 'h', handle as never)] })

  it('makes the event a dead letter at once if it returns no promise', async () => {
    const kit = await consume(withHandler((_event: unknown, _ctx: unknown, _done: unknown) => {}))
    expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'dead', failure: expect.stringContaining('gets no callback') })
  })

  it.each([
    ['returns a promise', async (_event: unknown, _ctx: unknown, _more: unknown) => {}],
    ['gives it a default', (_event: unknown, _ctx: unknown, _more = 1) => {}],
  ])('succeeds if it %s', async (_, handle) => {
    expect((await consume(withHandler(handle))).row(EVENT, 'h')?.status).toBe('done')
  })

  it('succeeds if it has begun a commit, and the log does not call that a thrown error', async () => {
    const kit = await consume(withHandler((_: unknown, ctx: HandlerContext, _more: unknown) => void ctx.commit([])))
    expect(kit.row(EVENT, 'h')?.status).toBe('done')
    expect(kit.lines).toContainEqual(expect.objectContaining({ message: expect.stringContaining('returned') }))
  })
})

describe.each(Object.entries(WAYS))('%s', (_, optionsOf) => {
  it.each([
    ['`retryLater()`', later],
    ['an array that contains `retryLater()`', () => [1, later()]],
  ])('postpones the event if it returns %s', async (_, result) => {
    const kit = await consume(optionsOf(result))
    expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'failed', attempts: 0, due: START + 33_000 })
    expect(kit.left()).toBe(1)
  })

  it('dead-letters the event if it returns `permanentError()`', async () => {
    const kit = await consume(optionsOf(() => permanentError('no address')))
    expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'dead', failure: expect.stringContaining('no address') })
  })

  it.each<[title: string, result: unknown, reason: string]>([
    ['an Error', new RangeError('no address'), 'RangeError: no address'],
    ['a Response with status 503', new Response('', { status: 503 }), 'status 503'],
    ['a Response with status 400 in an array', [new Response(''), [new Response('', { status: 400 })]], 'status 400'],
    ['a settled Response with status 429', [{ status: 'fulfilled', value: new Response('', { status: 429 }) }], '429'],
  ])('fails the attempt if it returns %s', async (_, result, reason) => {
    const results = [result]
    const kit = await consume(optionsOf(() => results.pop()))
    expect(kit.row(EVENT, 'h')).toMatchObject({
      status: 'failed',
      attempts: 1,
      failure: expect.stringContaining(reason),
    })
    await kit.drain()
    expect(kit.row(EVENT, 'h')?.status).toBe('done')
  })

  it.each<[title: string, result: unknown]>([
    ['`{ ok: false }`', { ok: false }],
    ['`{ success: false }`', { success: false }],
    ['a `Failure` of the Effect library', { [Symbol.for('effect/Effect')]: {}, _tag: 'Failure' }],
    ['`{ data: null, error }`', { data: null, error: { message: 'SECRET' } }],
    ['`{ statusCode: 500 }`', { statusCode: 500 }],
    ['a response with `batchItemFailures`', { batchItemFailures: [{}] }],
    ['an AWS response with `Failed` entries', { Failed: [{}] }],
    ['an AWS response with `Errors`', { Errors: [{}] }],
    ['an AWS response with `UnprocessedItems`', { UnprocessedItems: { orders: [{}] } }],
    ['an object whose `error` is an Error', { error: new Error('SECRET') }],
    [
      '`Promise.allSettled` results with a rejection',
      [{ status: 'fulfilled' }, { status: 'rejected', reason: 'SECRET' }],
    ],
    ['an array of unawaited promises', [Promise.resolve()]],
    ['a generator', (function* () {})()],
    ['the `retryLater` function without calling it', retryLater],
    ['the `retryLater` function of another copy of the package', { retryLater() {} }.retryLater],
  ])('dead-letters the event at once if it returns %s', async (_, result) => {
    const kit = await consume(optionsOf(() => result))
    expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'dead', attempts: 1, failure: WARNING })
    expect(JSON.stringify([kit.lines, kit.row(EVENT, 'h')])).not.toContain('SECRET')
  })

  it.each<[title: string, result: unknown]>([
    ['an Observable', { subscribe() {}, pipe() {} }],
    ['an array of Observables', [{ subscribe() {}, pipe() {} }]],
    ['an Effect that is marked by a symbol', { [Symbol.for('effect/Effect')]: {} }],
    ['an Effect that is marked by a string key', { '~effect/Effect': {} }],
  ])('dead-letters the event at once, because its work never ran, if it returns %s', async (_, result) => {
    const kit = await consume(optionsOf(() => result))
    expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'dead', failure: expect.stringContaining('lastValueFrom') })
  })

  it("handles the event if it returns winston's logger, whose `error` is a method", async () => {
    const logger = winston.createLogger({ silent: true })
    expect(logger.info('sent')).toHaveProperty('error')
    expect((await consume(optionsOf(() => logger.info('sent')))).row(EVENT, 'h')?.status).toBe('done')
  })

  it('causes no warning if it returns an ordinary value', async () => {
    const empty = { data: 1, error: null, errors: {}, Failed: [], FailedEntryCount: 0, UnprocessedItems: {} }
    const odd = [new Proxy({}, { getPrototypeOf: () => throwError() })]
    for (const result of [
      false,
      null,
      0,
      'failed',
      new Response(''),
      new Response('', { status: 302 }),
      [{ status: 'fulfilled', value: new Response('') }],
      empty,
      { status: 'rejected' },
      [1, 2],
      odd,
      { subscribe() {} },
      { [Symbol.for('effect/Effect')]: {}, _tag: 'Success' },
      () => {},
    ])
      expect((await consume(optionsOf(() => result))).lines).toEqual([])
  })
})

describe.each<[string, unknown]>([
  ['an Error', new Error('late')],
  ['a Response with status 503', new Response('', { status: 503 })],
  ['`{ error }`', { error: 'late' }],
])('a handler that returns %s', (_, result) => {
  const commitsFirst = on('order.placed', 'h', (_, ctx) => ctx.commit([]).then(() => result))

  it('has finished its event if it has committed', async () => {
    const kit = await consume({ handlers: [commitsFirst] })
    expect(kit.row(EVENT, 'h')?.status).toBe('done')
    expect(kit.lines).toMatchObject([{ level: 'warn', message: expect.stringContaining('after ctx.commit') }])
  })

  it("fails in the test kit's `runHandler`, unless it has committed", async () => {
    await using aws = await startLocalAws()
    await expect(
      aws.runHandler(
        on('t', 'h', () => result),
        { data: 1 },
      ),
    ).rejects.toThrow(/late|handler returned/)
    expect(await aws.runHandler(commitsFirst, { data: 1 })).toMatchObject({ items: [] })
  })

  it('ends as a dead letter in a worker', async () => {
    const kit = openWiredWorkers()
    await kit.write({ data: 'a' })
    const worker = kit.start([on('order.placed', 'h', () => result, { maxAttempts: 2 })])
    await kit.until(() => kit.isDead('a'))
    await worker.stop()
  })
})

it.each([
  ['`retryLater()`', 'retryLater', () => new Error('x', { cause: later() })],
  [
    'an AggregateError that contains `retryLater()`',
    'retryLater',
    () => new Error('x', { cause: new AggregateError([later()]) }),
  ],
  ['`permanentError()`', 'permanentError', () => new Error('x', { cause: permanentError('no') })],
])('a handler is retried as usual if it throws an error whose `cause` is %s', async (_, name, error) => {
  const kit = await consume({
    handlers: [on('order.placed', 'h', () => Promise.reject(error()), { maxAttempts: 3 })],
  })
  await kit.drain()
  expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'dead', attempts: 3 })
  expect(kit.lines.filter(({ message }) => message.startsWith(`${name} is only the cause`))).toHaveLength(1)
})

it.each([{ writes: [] }, { events: [] }, { Put: {} }])('ctx.commit(%j) fails with the right call', async (given) => {
  const kit = await consume({ handlers: [on('order.placed', 'h', (_, ctx) => ctx.commit(given as never))] })
  expect(kit.row(EVENT, 'h')?.failure).toContain('call ctx.commit([{ Put: … }], { events })')
})

it('a consumer asks for the remaining time once for each invocation', async () => {
  const getRemainingTimeInMillis = vi.fn(() => 30_000)
  const kit = createConsumerKit({ handlers: [on('order.placed', 'h', () => {})] })
  await kit.consumerWith({ clock: systemClock })({ Records: [] }, { getRemainingTimeInMillis })
  expect(getRemainingTimeInMillis).toHaveBeenCalledOnce()
})

describe('ctx.lambdaContext', () => {
  type Configured = Context & { config: number }
  function recordContexts() {
    const seen: Configured[] = []
    return { seen, handler: on('order.placed', 'h', (_, ctx) => seen.push(ctx.lambdaContext as Configured)) }
  }

  it('is the Lambda context of the current invocation, including properties that a middy middleware has added', async () => {
    const { seen, handler } = recordContexts()
    const kit = createConsumerKit({ handlers: [handler] })
    const wrapped = middy(kit.consumer).before(({ context }) => void Object.assign(context, { config: seen.length }))
    for (const n of [1, 2]) {
      await kit.send({ n })
      await kit.invoke(1, wrapped as never)
    }
    expect(seen.map(({ config }) => config)).toEqual([0, 1])
  })

  it('is undefined in a worker, which polls the outbox outside Lambda', async () => {
    const { seen, handler } = recordContexts()
    const kit = openWiredWorkers()
    await kit.write({})
    const stop = new AbortController()
    const running = runWorker({ ...kit.shared, name: 'jobs', handlers: [handler], signal: stop.signal })
    await kit.drain()
    stop.abort()
    await kit.answered(running)
    expect(seen).toEqual([undefined])
  })

  it('is the object that a test passes to runHandler', async () => {
    await using aws = await startLocalAws()
    const { seen, handler } = recordContexts()
    const lambdaContext = { config: 7 }
    await aws.runHandler(handler, { data: 1 }, { lambdaContext })
    expect(seen[0]).toBe(lambdaContext)
    await expect(aws.runHandler(handler, { data: 1 }, { lambdaContext: 7 as never })).rejects.toThrow(
      'must be an object',
    )
  })
})

describe('returning `retryLater()` has the same effect as throwing it', () => {
  it('in a worker that polls the outbox', async () => {
    const kit = openWiredWorkers()
    const times: number[] = []
    const handlers = [on('order.placed', 'h', () => times.push(kit.clock.now()) === 1 && later())]
    await kit.write({})
    const stop = new AbortController()
    const running = runWorker({ ...kit.shared, name: 'jobs', handlers, signal: stop.signal })
    await kit.drain()
    stop.abort()
    await kit.answered(running)
    expect(times).toEqual([expect.any(Number), expect.toSatisfy((at) => at >= (times[0] ?? 0) + 30_000)])
  })

  it('in `processOnce`', async () => {
    const { ledger, clock } = openWiredWorkers()
    const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
    const once = (eventId: string, result: unknown) =>
      processOnce(ledger, { consumer: 'c', handler: 'h', eventId, clock, logger }, () => result)
    expect(await once('a', { ok: false })).toEqual({ status: 'handled', result: { ok: false } })
    expect(logger.warn).not.toHaveBeenCalled()
    expect(await once('c', later())).toMatchObject({ status: 'later', due: clock.now() + 33_000 })
  })

  it('in a handler with a custom `run` method', async () => {
    const kit = await consume({
      handlers: [{ ...on('order.placed', 'h', () => {}), run: async () => later() as never }],
    })
    expect(kit.row(EVENT, 'h')).toMatchObject({ status: 'failed', attempts: 0 })
  })

  it("in the test kit's `runHandler`", async () => {
    await using aws = await startLocalAws()
    await expect(aws.runHandler(on('t', 'h', later), { data: 1 })).rejects.toMatchObject({ name: 'RetryLater' })
  })
})

it.each<[string, StandardSchema, StandardSchema]>([
  ['Zod', z.object({ name: z.string() }), z.object({ first: z.string() })],
  ['Valibot', v.object({ name: v.string() }), v.object({ first: v.string() })],
  ['ArkType', type({ '+': 'delete', name: 'string' }), type({ '+': 'delete', first: 'string' })],
])('a handler with two %s schemas for one event type uses the last schema that matches', async (_, ...schemas) => {
  const handled: unknown[] = []
  const versions = schemas.map((schema) => defineEvent({ type: 'order.placed', schema }))
  const kit = createConsumerKit({ handlers: [on(versions, 'h', ({ data }) => handled.push(data))] })
  await kit.send(...[{ name: 'a' }, { name: 'b', first: 'b' }, {}].map((data, n) => ({ group: 'g', n: n + 1, data })))
  await kit.invoke()
  expect(handled).toEqual([{ name: 'a' }, { first: 'b' }])
  expect(kit.row({ group: 'g', n: 3 }, 'h')).toMatchObject({
    status: 'dead',
    failure: expect.stringMatching(/data\.first$/),
  })
})

describe('with a custom `decode` function and two handlers,', () => {
  class Cart {
    #count = 0
    add = (): number => ++this.#count
  }
  class Tally {
    count = 0
    add(): number {
      return ++this.count
    }
  }

  it.each<[title: string, Kind: typeof Cart | typeof Tally]>([
    ['private fields', Cart],
    ['prototype methods', Tally],
  ])('each handler gets its own copy of a class instance with %s', async (_, Kind) => {
    const counts: number[] = []
    const decode = () => ({ id: '1', source: 'old', type: 't', data: { cart: new Kind() } })
    const handlers = ['a', 'b'].map((name) => on('t', name, ({ data }) => counts.push(Object(data).cart.add())))
    await consume({ handlers, consumer: { decode, decodeFirst: true } })
    expect(counts).toEqual([1, 1])
  })

  it('each handler gets its own copy of the headers, even if a second `decode` call throws', async () => {
    const decode = vi.fn((): never => throwError('no more'))
    decode.mockReturnValueOnce({ id: '1', source: 'old', type: 't', data: new Tally() } as never)
    const seen: unknown[] = []
    const handlers = ['a', 'b'].map((name) =>
      on('t', name, ({ data, headers }) => {
        seen.push([data instanceof Tally, Object.keys(headers)])
        Object(headers)[name] = 'seen'
      }),
    )
    await consume({ handlers, consumer: { decode, decodeFirst: true } })
    expect(seen).toEqual(Array(2).fill([true, []]))
  })

  it('`decode` is called only once if the data can be cloned', async () => {
    const decode = vi.fn(() => ({ id: '1', source: 'old', type: 't', data: [new Date(0)] }))
    const lengths: number[] = []
    const handlers = ['a', 'b'].map((name) => on('t', name, ({ data }) => lengths.push(Object(data).push(1))))
    await consume({ handlers, consumer: { decode, decodeFirst: true } })
    expect(lengths).toEqual([2, 2])
    expect(decode.mock.calls.length).toEqual(1)
  })
})

describe('if `structuredClone` returns the objects of another realm, as under Jest,', () => {
  beforeEach(() => {
    const [clone, parse] = [structuredClone, runInNewContext('JSON.parse')]
    // The fakes clone their items too. Only events and envelopes change their realm.
    vi.stubGlobal('structuredClone', (value?: { headers?: object; sqs?: object }) =>
      value?.headers || value?.sqs ? parse(JSON.stringify(value)) : clone(value),
    )
  })
  afterEach(() => vi.unstubAllGlobals())

  it('two handlers get an event and an envelope of their own realm', async () => {
    const classes: unknown[] = []
    const handlers = ['a', 'b'].map((name) =>
      on('order.placed', name, ({ headers }, ctx) => classes.push(headers.constructor, ctx.envelope?.constructor)),
    )
    await consume({ handlers })
    expect(classes).toEqual(Array(4).fill(Object))
  })

  it('two handlers get the non-enumerable properties that `decode` has set', async () => {
    const decode = () => ({ id: '1', source: 'old', type: 't', data: Object.defineProperty({}, 'n', { value: 1 }) })
    const seen: unknown[] = []
    const handlers = ['a', 'b'].map((name) => on('t', name, ({ data }) => seen.push(Object(data).n)))
    await consume({ handlers, consumer: { decode, decodeFirst: true } })
    expect(seen).toEqual([1, 1])
  })
})
