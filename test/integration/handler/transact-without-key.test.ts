import { setImmediate } from 'node:timers/promises'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLedger, type HandlerContext, processOnce, retryLater } from '../../../src/consumer/index.ts'
import type { Outbox } from '../../../src/index.ts'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { asks, unanswered } from '../../support/faults/wire.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

type Handle = (outbox: Outbox, ctx: HandlerContext) => unknown

const CREDIT = { source: 'wallets', type: 'wallet.credited', data: {} }
const KEYED = { ...CREDIT, type: 'wallet.opened', key: 'k' }
const TOMORROW = createManualClock().now() + DAY
const ADVICE = expect.stringMatching(/ctx\.commit.*once.*last step.*ctx\.idempotencyKey.*random key\./)
const credit = (outbox: Outbox) => outbox.transact({ events: [CREDIT] })

/** Its handler fails in its first two attempts, after `handle`. */
async function play(handle: Handle, prepare: (shop: ReturnType<typeof openWiredShop>) => unknown = () => {}) {
  const shop = openWiredShop({ handler: { maxAttempts: 8 }, ignore: [CREDIT.type, KEYED.type] })
  shop.handle = async ({ ctx }) => {
    await handle(shop.outbox, ctx)
    if (ctx.attempt < 3) throw new Error('not yet')
  }
  prepare(shop)
  await shop.order(['a'])
  await shop.run(HOUR)

  const credits = () => shop.outboxRows.items().filter(({ type }) => type?.S === CREDIT.type).length
  const reasons = (await listDeadLetters(shop.direct)).items.map(({ reason }) => reason)
  return { shop, credits, result: { runs: shop.runs.length, credits: credits(), reasons } }
}

describe('a `transact` that a retry of its handler would write again', () => {
  const REFUSED = { runs: 1, credits: 0, reasons: [ADVICE] }
  const timer = { ...KEYED, key: undefined, timer: 'due', deliverAt: TOMORROW }
  const Put = { TableName: 'credits', Item: { id: { S: '1' } }, ConditionExpression: 'attribute_not_exists(id)' }

  it.each<[string, Parameters<Outbox['transact']>[0]]>([
    ['no key', { events: [CREDIT] }],
    ['only a group', { events: [{ ...CREDIT, group: 'g' }] }],
    ['only a condition', { writes: [{ Put }], events: [CREDIT] }],
    ['a timer beside an event without a key', { events: [timer, CREDIT] }],
    ['one key that does not cancel the call', { events: [KEYED, CREDIT], onExisting: 'commit' }],
  ])('writes nothing, and makes a dead letter at once, with %s', async (_, call) => {
    expect((await play((outbox) => outbox.transact(call))).result).toEqual(REFUSED)
  })

  it.each<[string, Handle]>([
    ['uses `collect`', (outbox) => outbox.collect((tx) => tx.enqueue(CREDIT))],
    ['ignores the error', (outbox) => credit(outbox).catch(() => {})],
    ['throws `retryLater` instead', (outbox) => credit(outbox).catch(() => Promise.reject(retryLater()))],
    ['commits instead', (outbox, ctx) => credit(outbox).catch(() => ctx.commit([], { events: [CREDIT] }))],
  ])('does so too if the handler %s', async (_, handle) => {
    expect((await play(handle)).result).toEqual(REFUSED)
  })

  it.each<[string, Handle]>([
    ['transact', (outbox) => void credit(outbox)],
    ['collect', (outbox) => void outbox.collect((tx) => tx.enqueue(CREDIT))],
  ])('causes no unhandled rejection if nobody awaits `%s`', async (_, start) => {
    const onUnhandled = vi.fn()
    process.on('unhandledRejection', onUnhandled)
    onTestFinished(() => void process.off('unhandledRejection', onUnhandled))
    const { result } = await play((outbox, ctx) => setImmediate(start(outbox, ctx)))
    expect([result, onUnhandled.mock.calls]).toEqual([REFUSED, []])
  })

  it('is an unhandled rejection in an async function that nobody awaits', async () => {
    const onUnhandled = vi.fn()
    process.on('unhandledRejection', onUnhandled)
    onTestFinished(() => void process.off('unhandledRejection', onUnhandled))
    const service = async (outbox: Outbox) => void (await credit(outbox))
    await play((outbox) => setImmediate(void service(outbox)))
    expect(onUnhandled.mock.calls.map(([error]) => error.message)).toEqual([ADVICE])
  })

  it('is written once by a redrive after the fix', async () => {
    const { shop, credits } = await play(credit)
    shop.handle = ({ ctx }) => ctx.commit([], { events: [CREDIT] })
    await redrive(shop.direct, { select: { all: true }, ...ANN })
    await shop.run(HOUR)
    expect([credits(), await shop.listed()]).toEqual([1, []])
  })

  it('makes a dead letter at once in a worker', async () => {
    const kit = openWiredWorkers()
    await kit.write({ data: 'a' })
    const worker = kit.start([kit.handler('pay', () => credit(kit.outbox))])
    await kit.until(() => kit.waiting() === 0 || kit.runs.length > 0)
    await kit.pass(1000)
    await worker.stop()
    expect([kit.isDead('a'), kit.runs, kit.rows.items().filter(({ body }) => body).length]).toEqual([
      true,
      ['pay a'],
      1,
    ])
  })

  it('throws INVALID_USE in `processOnce`, whose event is exhausted', async () => {
    const { clock, direct, ledgerTable: tableName, outbox } = openWiredShop()
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const codes: unknown[] = []
    const outcome = await processOnce(
      createLedger({ client: direct.dynamo, tableName, clock }),
      { consumer: 'c', handler: 'pay', eventId: 'a', clock, logger },
      () => credit(outbox).catch(({ code }) => codes.push(code)),
    )
    expect([outcome, codes]).toMatchObject([{ status: 'exhausted', attempts: 1, reason: ADVICE }, ['INVALID_USE']])
  })
})

describe('a `transact` in a handler is allowed', () => {
  it.each<[string, Handle, credits: number]>([
    [
      'with a key from the context',
      (outbox, ctx) => outbox.transact({ events: [{ ...CREDIT, key: ctx.idempotencyKey }] }),
      1,
    ],
    ['with one key that cancels the call', (outbox) => outbox.transact({ events: [KEYED, CREDIT] }), 1],
    [
      'with a key for each attempt',
      (outbox, ctx) => outbox.transact({ events: [{ ...CREDIT, key: `${ctx.attempt}` }] }),
      3,
    ],
    [
      'with only a timer',
      (outbox) => outbox.transact({ events: [{ ...KEYED, key: undefined, timer: 't', deliverAt: TOMORROW }] }),
      0,
    ],
    ['without an event', (outbox) => outbox.transact({ cancels: [{ source: 'shop', timer: 'due' }] }), 0],
  ])('%s', async (_, handle, credits) => {
    expect((await play(handle)).result).toEqual({ runs: 3, credits, reasons: [] })
  })

  it.each<[string, Handle]>([
    ['after the commit', (outbox, ctx) => ctx.commit([]).then(() => credit(outbox))],
    ['during the commit', (outbox, ctx) => Promise.all([ctx.commit([]), credit(outbox)])],
  ])('%s, because nothing would retry it', async (_, handle) => {
    expect((await play(handle)).result).toEqual({ runs: 1, credits: 1, reasons: [] })
  })

  it('after a commit that may have been written', async () => {
    const { result } = await play(
      (outbox, ctx) => ctx.commit([]).catch(() => credit(outbox)),
      (shop) => shop.consumer.always(asks('TransactWriteItems'), unanswered),
    )
    expect(result).toEqual({ runs: 1, credits: 1, reasons: [] })
  })

  it('after the handler has ended', async () => {
    const ended = Promise.withResolvers<void>()
    const calls: Promise<unknown>[] = []
    const { credits } = await play(
      (outbox, ctx) => ctx.attempt === 3 && calls.push(ended.promise.then(() => credit(outbox))),
    )
    ended.resolve()
    await Promise.all(calls)
    expect(credits()).toBe(1)
  })
})

it('a producer needs no key while a handler of its process runs', async () => {
  const started = Promise.withResolvers<Outbox>()
  const produced = started.promise.then(credit)
  const { result } = await play((outbox) => {
    started.resolve(outbox)
    return produced
  })
  expect(result).toEqual({ runs: 3, credits: 1, reasons: [] })
})
