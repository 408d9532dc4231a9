import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { isOutboxError, permanentError } from '../../../src/base/errors.ts'
import { createConsumer, createLedger, on, processOnce, retryLater } from '../../../src/consumer/index.ts'
import type { Handler, HandlerContext } from '../../../src/handler/define/handler.ts'
import { createOutbox, defineEvent } from '../../../src/index.ts'
import { redrive, replay } from '../../../src/ops/index.ts'
import { type LocalAwsOptions, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { HOUR } from '../../support/durations.ts'

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

const TableName = 'shop'
const ADD = {
  TableName,
  Key: { pk: 'total' },
  UpdateExpression: 'ADD n :one',
  ExpressionAttributeValues: { ':one': 1 },
}
const ADDED_ONCE = [{ pk: 'total', n: 1 }]
const SOLD_OUT = { Update: { ...ADD, Key: { pk: 'stock' }, ConditionExpression: 'attribute_exists(pk)' } }
const put = (pk: string) => ({ Put: { TableName, Item: { pk } } })
const add = (ctx: HandlerContext) => ctx.commit([{ Update: ADD }])
const ONCE = { consumer: 'shop', handler: 'bill', eventId: 'e-1' }

async function openKit(options: LocalAwsOptions = { alwaysRetry: true }) {
  const info = vi.spyOn(console, 'info')
  const warn = vi.spyOn(console, 'warn')
  const aws = await startLocalAws({ tables: { shop: ['pk'] }, ...options })
  onTestFinished(() => aws.stop())
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
  const db = DynamoDBDocument.from(new DynamoDBClient())
  const charges = new Set<string>()
  return {
    aws,
    db,
    info,
    warn,
    charges,
    items: async () => (await db.scan({ TableName })).Items ?? [],
    write: (outbox = createOutbox()) =>
      outbox.transact({ events: [{ source: 'shop', type: 'order.placed', group: 'g', data: { lines: [1] } }] }),
    run: (handle: (ctx: HandlerContext) => unknown) =>
      aws.runHandler(
        on('order.placed', 'bill', (_, ctx) => handle(ctx)),
        { data: {} },
      ),
  }
}

type Kit = Awaited<ReturnType<typeof openKit>>

async function deliver({ aws, write }: Kit, ...handlers: Handler[]): Promise<void> {
  await aws.deliverTo({ name: 'shop', handlers })
  await write()
  await aws.idle()
}

/** The handlers that the kit has warned of. */
const rejectionsIn = (calls: readonly unknown[][]): readonly string[] =>
  calls.flatMap(([line]) => /^alwaysRetry rejected a ctx\.commit of (\S+)/.exec(String(line))?.[1] ?? [])

const ifSoldOut = (react: () => unknown) => (error: unknown) => {
  if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
  return react()
}

type Twins = Record<'wrong' | 'right', (ctx: HandlerContext, kit: Kit) => unknown> & {
  readonly read: (kit: Kit) => unknown
  readonly expected: unknown
}

const TOTAL = { right: add, read: (kit: Kit) => kit.items(), expected: ADDED_ONCE }
const withKeys = (
  handle: (ctx: HandlerContext, call: () => Promise<unknown>) => unknown,
  badKey: () => string,
): Twins => ({
  wrong: (ctx, { charges }) => handle(ctx, async () => charges.add(badKey())),
  right: (ctx, { charges }) => handle(ctx, async () => charges.add(ctx.idempotencyKey)),
  read: ({ charges }) => charges.size,
  expected: 1,
})

const BUGS: Record<string, Twins> = {
  'a plain ADD before the commit': { ...TOTAL, wrong: (ctx, { db }) => db.update(ADD).then(() => ctx.commit([])) },
  'a plain ADD instead of the commit': { ...TOTAL, wrong: (_, { db }) => db.update(ADD) },
  'a plain Put under a random id': {
    wrong: (_, { db }) => db.put(put(randomUUID()).Put),
    right: (ctx) => ctx.commit([put(randomUUID())]),
    read: async ({ items }) => (await items()).length,
    expected: 1,
  },
  'a call with a random key': withKeys((ctx, call) => call().then(() => add(ctx)), randomUUID),
  'a call with the time as its key': withKeys(
    (_, call) => call(),
    () => String(Date.now()),
  ),
  'a refund without a key after CONDITION_FAILED': withKeys(
    (ctx, call) => ctx.commit([SOLD_OUT]).catch(ifSoldOut(call)),
    randomUUID,
  ),
  'such a refund before another commit': withKeys(
    (ctx, call) => ctx.commit([SOLD_OUT]).catch(ifSoldOut(() => call().then(() => add(ctx)))),
    randomUUID,
  ),
}

describe.each(Object.entries(BUGS))('%s', (_, { wrong, right, read, expected }) => {
  const resultOf = async (handle: Twins['wrong'], options?: LocalAwsOptions): Promise<unknown> => {
    const kit = await openKit(options)
    await kit.run((ctx) => handle(ctx, kit))
    return read(kit)
  }
  it('goes unnoticed by default', async () => expect(await resultOf(wrong, {})).toEqual(expected))
  it('fails a test with alwaysRetry', async () => expect(await resultOf(wrong)).not.toEqual(expected))
  it('passes that test once it is fixed', async () => expect(await resultOf(right)).toEqual(expected))
})

const CALLERS: Record<string, (kit: Kit, handler: Handler) => Promise<unknown>> = {
  "a consumer's options": deliver,
  'a function of createConsumer': async ({ aws, write }, handler) => {
    await aws.deliverTo(createConsumer({ name: 'shop', handlers: [handler] }))
    await write()
    await aws.idle()
  },
  runHandler: ({ aws }, handler) => aws.runHandler(handler, { data: { lines: [1] } }),
  'a worker': async ({ write, items }, handler) => {
    const stop = new AbortController()
    await write(createOutbox({ delivery: 'worker' }))
    const worker = runWorker({ name: 'shop', source: 'shop', handlers: [handler], signal: stop.signal })
    await waitFor(async () => (await items()).some(({ pk }) => pk === 'total')).finally(() => stop.abort())
    await worker
  },
}

describe.each(Object.entries(CALLERS))('%s', (_, call) => {
  it('runs twice with one attempt, key and slot, and with a fresh event', async () => {
    const kit = await openKit()
    const runs: { attempt: number; key: string; line: unknown }[] = []
    const handler = on(
      'order.placed',
      'bill',
      ({ data }, ctx) => {
        runs.push({ attempt: ctx.attempt, key: ctx.idempotencyKey, line: (data as { lines: number[] }).lines.pop() })
        return add(ctx)
      },
      { maxAttempts: 1, rateLimit: { runs: 1, perSeconds: 3600 } },
    )
    await call(kit, handler)
    const first = { attempt: 1, key: runs[0]?.key, line: 1 }
    expect(runs).toEqual([first, first])
    expect(await kit.items()).toEqual(ADDED_ONCE)
    expect(kit.warn.mock.calls).toEqual([])
  })

  it('repeats each page', async () => {
    const kit = await openKit()
    const cursors: unknown[] = []
    const handler = on('order.placed', 'bill', (_, ctx) => {
      cursors.push(ctx.cursor)
      return ctx.cursor === undefined ? ctx.commit([], { next: 'b' }) : add(ctx)
    })
    await call(kit, handler)
    expect(cursors).toEqual([undefined, undefined, 'b', 'b'])
  })
})

describe('processOnce', () => {
  it('returns the result of the last run', async () => {
    await openKit()
    let runs = 0
    expect(await processOnce(createLedger(), ONCE, () => ++runs)).toEqual({ status: 'handled', result: 2 })
  })

  it('does not return the result of the first run if the last one throws after its commit', async () => {
    await openKit()
    const outcome = await processOnce(createLedger(), ONCE, (ctx) =>
      add(ctx).then(
        () => Promise.reject(new Error('late')),
        () => 'first',
      ),
    )
    expect(outcome).toEqual({ status: 'handled', result: undefined })
  })

  it('still cannot commit events without an outbox', async () => {
    await openKit()
    const events = [{ source: 'shop', type: 'order.billed', data: {} }]
    const outcome = await processOnce(createLedger(), ONCE, (ctx) => ctx.commit([], { events }))
    expect(outcome).toMatchObject({
      status: 'later',
      error: { code: 'INVALID_USE', message: expect.stringContaining('Give the handler `emits`') },
    })
  })

  it("runs once on another kit's ledger", async () => {
    await openKit()
    await openKit({ alwaysRetry: false })
    let runs = 0
    await processOnce(createLedger(), ONCE, () => ++runs)
    expect(runs).toBe(1)
  })

  it('sees another timestamp in each run, however fast the handler is', async () => {
    await openKit()
    const ledger = createLedger()
    const stamps = new Set<string>()
    for (const eventId of 'abcdefghij')
      await processOnce(ledger, { ...ONCE, eventId }, () => void stamps.add(`${eventId} ${Date.now()}`))
    expect(stamps.size).toBe(20)
  })

  it('still runs twice after another kit has stopped', async () => {
    await openKit()
    await (await startLocalAws({ alwaysRetry: true })).stop()
    let runs = 0
    await processOnce(createLedger(), ONCE, () => ++runs)
    expect(runs).toBe(2)
  })

  it('does not start another run after its lease', async () => {
    await openKit()
    vi.useFakeTimers({ toFake: ['Date'] })
    const slow = vi.fn(() => void vi.setSystemTime(Date.now() + 60_000))
    await processOnce(createLedger(), ONCE, slow)
    expect(slow).toHaveBeenCalledTimes(1)
  })
})

describe('the rejected commit', () => {
  it('is TRANSACTION_BUSY, and writes neither items nor events', async () => {
    const { aws, run, items } = await openKit()
    const seen: unknown[] = []
    const events = [{ source: 'shop', type: 'order.billed', data: {} }]
    const committed = await run((ctx) =>
      ctx
        .commit([put('bill')], { events })
        .catch(async ({ code }) => seen.push(code, await items(), await aws.events())),
    )
    expect(seen).toEqual(['TRANSACTION_BUSY', [], []])
    expect(committed).toEqual({ items: [put('bill')], events, cancels: [] })
  })

  it('lets the handler release a mutex', async () => {
    const { run, items } = await openKit()
    let released: Promise<unknown> = Promise.resolve()
    await run((ctx) => {
      const work = released.then(() => add(ctx))
      released = work.catch(() => {})
      return work
    })
    expect(await items()).toEqual(ADDED_ONCE)
  })

  it.each<[string, (ctx: HandlerContext) => unknown]>([
    ['replaces its error', (ctx) => add(ctx).catch(() => Promise.reject(new Error('Could not bill')))],
    ['answers with retryLater', (ctx) => add(ctx).catch(() => retryLater({ seconds: 600 }))],
    ['does not await it', (ctx) => void add(ctx)],
  ])('is retried at once if the handler %s', async (_, handle) => {
    const { run, items } = await openKit()
    await run(handle)
    expect(await items()).toEqual(ADDED_ONCE)
  })

  it('ends in the permanentError that the handler makes of it, with one warning', async () => {
    const { run, warn } = await openKit()
    const giveUp = () => run((ctx) => add(ctx).catch(() => permanentError('Sold out')))
    for (const _ of [1, 2]) await expect(giveUp()).rejects.toThrow('Sold out')
    expect(rejectionsIn(warn.mock.calls)).toEqual(['bill'])
  })

  it('is retried without a warning if the handler commits another result', async () => {
    const { run, items, warn } = await openKit()
    await run((ctx) => add(ctx).catch(() => ctx.commit([put('rejected')])))
    expect(await items()).toEqual(ADDED_ONCE)
    expect(warn).not.toHaveBeenCalled()
  })

  it('causes a warning for each handler, which names its consumer', async () => {
    const kit = await openKit()
    const handlers = ['a', 'b'].map((name) =>
      on('order.placed', name, (_, ctx) => add(ctx).catch(() => permanentError('Sold out'))),
    )
    await deliver(kit, ...handlers)
    expect(rejectionsIn(kit.warn.mock.calls)).toEqual(['shop/a', 'shop/b'])
  })

  it('does not come again after a redrive of the dead letter that it has caused', async () => {
    const kit = await openKit()
    await deliver(
      kit,
      on('order.placed', 'bill', (_, ctx) => add(ctx).catch(() => permanentError('Sold out'))),
    )
    expect(await kit.items()).toEqual([])
    await redrive(kit.aws.system(), { select: { handler: 'shop/bill' }, by: 'test' })
    await kit.aws.idle()
    expect(await kit.items()).toEqual(ADDED_ONCE)
  })

  it('leaves the early claim of the next handler to the real commit', async () => {
    const kit = await openKit()
    const send = vi.spyOn(kit.aws.dynamo, 'send')
    const isClaimed = () => send.mock.calls.some(([{ input }]) => /INSERT.*"shop\/b"/.test(JSON.stringify(input)))
    const seen: boolean[] = []
    const first = on('order.placed', 'a', async (_, ctx) => {
      await kit.items()
      seen.push(isClaimed())
      await add(ctx)
      seen.push((await waitFor(isClaimed)) && !ctx.signal.aborted)
    })
    await deliver(
      kit,
      first,
      on('order.placed', 'b', () => {}),
    )
    expect(seen).toEqual([false, false, true])
  })
})

describe("a handler's own failure", () => {
  it.each<[string, number, (ctx: HandlerContext) => unknown]>([
    ['Declined', 1, () => Promise.reject(new Error('Declined'))],
    ['The condition', 2, (ctx) => ctx.commit([SOLD_OUT])],
    ['Sold out', 2, (ctx) => ctx.commit([SOLD_OUT]).catch(ifSoldOut(() => permanentError('Sold out')))],
    ['did not await', 2, (ctx) => void ctx.commit([SOLD_OUT])],
  ])('"%s" stands after run %i', async (message, runs, handle) => {
    const { run, warn } = await openKit()
    const counted = vi.fn(handle)
    await expect(run(counted)).rejects.toThrow(message)
    expect(counted).toHaveBeenCalledTimes(runs)
    expect(warn).not.toHaveBeenCalledWith(expect.stringContaining('alwaysRetry'))
  })

  it('stands if it is a timeout', async () => {
    const { aws } = await openKit()
    const hang = vi.fn((_: unknown, { signal }: HandlerContext) => once(signal, 'abort'))
    const handler = on('order.placed', 'bill', hang, { timeoutSeconds: 600 })
    await expect(aws.runHandler(handler, { data: {} }, { hangsAfterMs: 0 })).rejects.toThrow('timeoutSeconds')
    expect(hang).toHaveBeenCalledTimes(1)
  })

  it.each([
    { throttled: 'even', remainder: 0, expected: [1, 1, 2] },
    { throttled: 'odd', remainder: 1, expected: [1, 2, 2, 3] },
  ])('does not last if a provider throttles each $throttled call', async ({ remainder, expected }) => {
    const { items } = await openKit()
    vi.useFakeTimers({ toFake: ['Date'] })
    const attempts: number[] = []
    for (let delivery = 0; delivery < 4; delivery++) {
      await processOnce(createLedger(), ONCE, (ctx) =>
        attempts.push(ctx.attempt) % 2 === remainder ? Promise.reject(new Error('429')) : add(ctx),
      )
      vi.setSystemTime(Date.now() + 600_000)
    }
    expect(attempts).toEqual(expected)
    expect(await items()).toEqual(ADDED_ONCE)
  })
})

it.each([false, true])('runHandler throws the error after a page, with alwaysRetry: %s', async (alwaysRetry) => {
  const { run } = await openKit({ alwaysRetry })
  const result = run(async (ctx) => {
    if (ctx.cursor !== undefined) return add(ctx)
    await ctx.commit([], { next: 'b' })
    throw new Error('After the first page')
  })
  await expect(result).rejects.toThrow('After the first page')
})

describe('a correct handler', () => {
  class Cart {
    readonly #lines: number[]
    constructor(lines: number[]) {
      this.#lines = lines
    }
    take = (): number | undefined => this.#lines.pop()
  }

  it("gets a new instance of its schema's class in each run, after one call of `when`", async () => {
    const kit = await openKit()
    const schema = z.object({ lines: z.array(z.number()).transform((lines) => new Cart(lines)) })
    const OrderPlaced = defineEvent({ type: 'order.placed', schema })
    const taken: unknown[] = []
    const when = vi.fn(() => true)
    await deliver(
      kit,
      on(OrderPlaced, 'bill', ({ data }) => taken.push(data.lines.take()), { when }),
    )
    expect(taken).toEqual([1, 1])
    expect(when).toHaveBeenCalledTimes(1)
    expect(kit.warn.mock.calls).toEqual([])
  })

  it('gets a new result of `decode` in each run', async () => {
    const { aws } = await openKit()
    const taken: unknown[] = []
    await aws.deliverTo({
      name: 'shop',
      handlers: [on('order.placed', 'bill', ({ data }) => taken.push((data as Cart).take()))],
      decode: (text) => ({ id: '1', source: 'shop', type: 'order.placed', data: new Cart(JSON.parse(text)) }),
    })
    const QueueUrl = aws.system().consumers?.[0]?.queueUrl
    await aws.sqs.send(
      new SendMessageCommand({ QueueUrl, MessageBody: '[1]', MessageGroupId: 'g', MessageDeduplicationId: '1' }),
    )
    await aws.idle()
    expect(taken).toEqual([1, 1])
  })

  it('can commit AttributeValues if its ledger has a plain client', async () => {
    const { aws, items } = await openKit()
    const Put = { TableName, Item: { pk: { S: 'bill' } } }
    await processOnce(createLedger({ client: aws.dynamo }), ONCE, (ctx) => ctx.commit([{ Put }]))
    expect(await items()).toEqual([{ pk: 'bill' }])
  })

  it('reschedules its timer, and publishes one event each time', async () => {
    const { aws, items, warn } = await openKit()
    const next = () => ({ source: 'shop', type: 'tick', timer: 'hourly', deliverAt: Date.now() + HOUR, data: {} })
    const due = { source: 'shop', type: 'bill.due', group: 'g', data: {} }
    const handlers = [
      on('tick', 'tick', (_, ctx) => ctx.commit([], { events: [next(), due] }), { emits: ['tick', 'bill.due'] }),
      on('bill.due', 'bill', (_, ctx) => add(ctx)),
    ]
    await aws.deliverTo({ name: 'shop', handlers })
    await createOutbox().transact({ events: [next()] })
    await aws.advanceTime(3 * HOUR)
    expect(await items()).toEqual([{ pk: 'total', n: 3 }])
    expect(warn.mock.calls).toEqual([])
  })

  it('is repeated for a redriven and a parked event, but not again for a replay', async () => {
    const { aws, write, items } = await openKit()
    const bill = vi.fn((_: unknown, ctx: HandlerContext) => add(ctx)).mockRejectedValueOnce(permanentError('Down'))
    await aws.deliverTo({ name: 'shop', handlers: [on('order.placed', 'bill', bill, { onDeadLetter: 'hold' })] })
    await write()
    await write()
    await aws.idle()
    bill.mockClear()
    await redrive(aws.system(), { select: { handler: 'shop/bill' }, by: 'test' })
    await aws.idle()
    expect(bill).toHaveBeenCalledTimes(4)
    expect(await items()).toEqual([{ pk: 'total', n: 2 }])

    await replay(aws.system(), {
      force: true,
      source: 'shop',
      group: 'g',
      from: 0,
      handlers: ['shop/bill'],
      again: true,
      by: 'test',
    })
    await aws.idle()
    expect(bill).toHaveBeenCalledTimes(6)
  })
})

it('gives each run its own timeoutSeconds, also under fake timers', async () => {
  const { aws, items } = await openKit()
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'] })
  const slow = (_: unknown, ctx: HandlerContext) => {
    vi.setSystemTime(Date.now() + 15_000)
    return add(ctx)
  }
  await aws.runHandler(on('order.placed', 'bill', slow, { timeoutSeconds: 20 }), { data: {} }, { hangsAfterMs: 60_000 })
  expect(await items()).toEqual(ADDED_ONCE)
})

it('repeats each handler for each event in order, and says so once', async () => {
  const { aws, write, info } = await openKit()
  const runs: string[] = []
  const handlers = ['a', 'b'].map((name) => on('order.placed', name, (_, ctx) => runs.push(name) && add(ctx)))
  await aws.deliverTo({ name: 'shop', handlers })
  await Promise.all([write(), write()])
  await aws.idle()
  expect(runs.join('')).toBe('aabbaabb')
  expect(info.mock.calls.filter(([line]) => line.includes('alwaysRetry'))).toHaveLength(1)
})

it('sends the same requests with and without the option', async () => {
  const requestsOf = async (alwaysRetry: boolean): Promise<string[]> => {
    const { aws, run } = await openKit({ alwaysRetry })
    const send = vi.spyOn(aws.dynamo, 'send')
    await run(add)
    return send.mock.calls.map(([command]) => command.constructor.name).sort()
  }
  const plain = await requestsOf(false)
  expect(plain).toContain('TransactWriteItemsCommand')
  expect(await requestsOf(true)).toEqual(plain)
})

it('rejects a value that is not a boolean', async () => {
  await expect(startLocalAws({ alwaysRetry: 'false' as never })).rejects.toThrow(/alwaysRetry.*true or false/)
})
