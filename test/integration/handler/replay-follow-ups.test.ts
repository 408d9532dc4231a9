import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { redrive, replay } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { ANN, fail, openWiredShop, type Run, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const TableName = 'orders'
const SOURCE = { source: 'shop', handlers: ['c/pay'], onEstimate: () => true, again: true, ...ANN }
const RECEIPT = { source: 'mail', type: 'receipt.due', data: 'secret data' }
const DEADLINE = { source: 'mail', timer: 'unpaid/secret' }

function openShop(options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop({ ignore: ['receipt.due', 'payout.due', 'order.unpaid'], ...options })
  const orders = shop.fake.createTable({
    TableName,
    KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
    AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'S' }],
  })
  shop.fix()
  return Object.assign(shop, { orders })
}

async function replayAll(shop: WiredShop, more = {}): Promise<void> {
  shop.skip(MINUTE)
  await replay(shop.system, { ...SOURCE, ...more })
  await shop.run(MINUTE)
}

const put = (id: unknown) => ({ Put: { TableName, Item: { id: { S: `${id}` } } } })

/** Commits a write that can succeed only once. */
const markPaid =
  (effects: Parameters<Run['ctx']['commit']>[1]) =>
  async ({ event, ctx }: Run): Promise<void> => {
    try {
      await ctx.commit([{ Put: { ...put(event.key).Put, ConditionExpression: 'attribute_not_exists(id)' } }], effects)
    } catch (error) {
      if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
    }
  }

const rowsOf = (shop: WiredShop, type: string) => shop.outboxRows.items().filter((row) => row['type']?.S === type)
const logged = (shop: WiredShop, text: string) => shop.logs.filter(({ message }) => `${message}`.includes(text))
const mayBeNew = (shop: WiredShop) => logged(shop, 'may be new')
const generalWarnings = (shop: WiredShop) => logged(shop, 'this replay skips')

describe('a handler with `eventsAgain`', () => {
  const handler = { eventsAgain: true }

  it.each([undefined, false])('writes the events that a swallowed error has left out: %s', async (withEvents) => {
    const shop = openShop({ handler })
    await shop.order([1])
    const deadline = { ...DEADLINE, type: 'order.unpaid', data: {}, deliverAt: shop.clock.now() + DAY }
    shop.handle = markPaid({ events: [RECEIPT, deadline] })
    for (const _ of upTo(2)) await replayAll(shop, withEvents === undefined ? {} : { withEvents })
    expect(shop.runs).toHaveLength(3)
    expect([rowsOf(shop, 'receipt.due').length, rowsOf(shop, 'order.unpaid').length]).toEqual([1, 1])
    expect(logged(shop, 'skip')).toEqual([])
  })

  it('cancels its timer, also if the replay fails and is redriven', async () => {
    const shop = openShop({ handler: { ...handler, emits: [] } })
    await shop.write({ ...DEADLINE, type: 'order.unpaid', deliverAt: shop.clock.now() + DAY })
    await shop.order([1])
    shop.handle = fail
    await replayAll(shop)
    shop.handle = markPaid({ cancels: [DEADLINE] })
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    expect(rowsOf(shop, 'order.unpaid')).toMatchObject([{ canceled: expect.anything() }])
  })

  it('writes the events of each page, if the replay of a job finds new work', async () => {
    const shop = openShop({ handler })
    shop.handle = ({ ctx }) => ctx.commit([])
    await shop.order([1])
    shop.handle = ({ ctx }) => {
      const page = ctx.cursor ?? 1
      const payout = { source: 'mail', type: 'payout.due', key: `payout/${page}`, data: {} }
      return ctx.commit([put(page)], { events: [payout], next: page < 3 && page + 1 })
    }
    await replayAll(shop)
    expect([shop.orders.items().length, rowsOf(shop, 'payout.due').length]).toEqual([3, 3])
  })

  it('does not affect another `on` with the same name', async () => {
    let isFixed = false
    const publish = (type: string, options = {}) =>
      on(type, 'pay', (_, ctx) => isFixed && ctx.commit([], { events: [{ ...RECEIPT, key: type }] }), options)
    const shop = openShop({ handlers: [publish('order.placed', handler), publish('order.changed')] })
    for (const type of ['order.placed', 'order.changed']) await shop.write({ type, key: type })
    await shop.run()
    isFixed = true
    await replayAll(shop)
    expect(rowsOf(shop, 'receipt.due').map(({ pk }) => pk?.S)).toEqual(['K#mail/order.placed'])
  })

  it('has the same manifest as one without it', async () => {
    const versions = []
    for (const options of [{}, handler]) {
      const shop = openShop({ handler: options })
      await shop.order([1])
      expect(JSON.stringify(shop.rows.items())).not.toContain('eventsAgain')
      versions.push(shop.rows.items().flatMap(({ version }) => version?.S ?? []))
    }
    expect(versions[0]).not.toEqual([])
    expect(versions[1]).toEqual(versions[0])
  })

  it('is rejected unless the option is a boolean', () => {
    expect(() => on('a', 'pay', () => {}, { eventsAgain: 'false' as never })).toThrow(
      'on("pay"): eventsAgain must be true or false',
    )
  })
})

it.each([
  [{ eventsAgain: false }, { withEvents: true }],
  [{ eventsAgain: true }, {}],
])('a replay that was parked in a held group writes its events, with %j and %j', async (options, flags) => {
  const shop = openShop({ handler: { ...options, onDeadLetter: 'hold' } })
  await shop.order([1, 2], 'g')
  shop.handle = fail
  await replayAll(shop, flags)
  expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  shop.handle = markPaid({ events: [RECEIPT] })
  await redrive(shop.system, { select: { all: true }, ...ANN })
  await shop.run(MINUTE)
  expect(rowsOf(shop, 'receipt.due')).toHaveLength(2)
})

it.each([
  [true, 2],
  [false, 1],
])('`processOnce` with `eventsAgain: %s` has written %i events after a second round', async (eventsAgain, written) => {
  const shop = openShop()
  const { clock, outbox } = shop
  const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock })
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const options = { consumer: 'c', handler: 'pay', eventId: 'a', eventsAgain, clock, outbox, logger }
  for (const round of [0, clock.now()])
    await processOnce(ledger, { ...options, round }, (ctx) => ctx.commit([], { events: [RECEIPT] }))
  expect(rowsOf(shop, 'receipt.due')).toHaveLength(written)
})

describe('a replay that skips events warns for each commit', () => {
  it('that has saved items without an event that may be new, and logs neither keys nor data', async () => {
    const shop = openShop()
    const ids = await shop.order([1, 2])
    shop.handle = markPaid({ events: [{ ...RECEIPT, key: 'secret key' }, RECEIPT], cancels: [DEADLINE] })
    await replayAll(shop)
    expect(shop.orders.items()).toHaveLength(2)
    expect(rowsOf(shop, 'receipt.due')).toEqual([])
    expect(
      mayBeNew(shop)
        .map(({ eventId }) => eventId)
        .sort(),
    ).toEqual(ids.toSorted())
    expect(mayBeNew(shop)[0]).toMatchObject({ handler: 'c/pay', types: ['receipt.due'], events: 2, cancels: 1 })
    expect(logged(shop, 'has finished this event before')).toHaveLength(2)
    expect(JSON.stringify(shop.logs)).not.toContain('secret')
  })

  it.each([
    ['type', { type: 'payout.due' }, 'payout.due'],
    ['key', { key: 'second' }, 'receipt.due'],
  ])('whose event has another %s than that of the first run', async (_, change, type) => {
    const shop = openShop()
    const same = { ...RECEIPT, type: 'order.unpaid' }
    shop.handle = ({ ctx }) => ctx.commit([], { events: [same, RECEIPT] })
    await shop.order([1])
    shop.handle = markPaid({ events: [same, { ...RECEIPT, ...change }] })
    await replayAll(shop)
    expect(mayBeNew(shop)).toMatchObject([{ types: [type] }])
  })

  it('and does not validate the skipped events', async () => {
    const shop = openShop()
    await shop.order([1])
    shop.handle = markPaid({ events: [null, 7, { type: { secret: 1 } }, { type: 'x'.repeat(999) }] as never })
    await replayAll(shop)
    expect(shop.done).toEqual(['pay 1', 'pay 1'])
    expect(mayBeNew(shop)).toMatchObject([{ types: ['x'.repeat(128)] }])
  })

  it('and names at most ten types', async () => {
    const shop = openShop()
    await shop.order([1])
    shop.handle = markPaid({ events: upTo(11).map((n) => ({ ...RECEIPT, type: `type.${n}` })) })
    await replayAll(shop)
    expect(mayBeNew(shop)).toMatchObject([{ events: 11, types: upTo(10).map((n) => `type.${n}`) }])
  })

  it('but gives no warning to a script that stops at the first one', async () => {
    const shop = openShop()
    await shop.order([1])
    const warnings: string[] = []
    const onWarning = (text: string) => void warnings.push(text)
    const summary = await replay(shop.system, { ...SOURCE, onWarning, onCounted: () => {} })
    expect([summary.repeated, summary.warnings, warnings]).toEqual([1, undefined, []])
  })

  it('but not if the commit has failed', async () => {
    const shop = openShop()
    shop.handle = markPaid({})
    await shop.order([1])
    shop.handle = markPaid({ events: [RECEIPT] })
    await replayAll(shop)
    expect([...mayBeNew(shop), ...generalWarnings(shop)]).toEqual([])
  })
})

describe('a replay that skips events warns once for each process and handler', () => {
  it('if it rebuilds a read model', async () => {
    const shop = openShop({ names: ['pay', 'count'] })
    shop.handle = ({ handler, event: { key }, ctx }) => {
      const timer = { timer: `${handler}/${key}`, type: 'order.unpaid', deliverAt: shop.clock.now() + DAY }
      const events = [RECEIPT, { ...RECEIPT, key: `${handler}/${key}` }, { ...RECEIPT, ...timer }]
      return ctx.commit([put(`${handler}/${key}`)], { events })
    }
    await shop.order(upTo(20))
    const before = [shop.orders.items(), rowsOf(shop, 'receipt.due'), rowsOf(shop, 'order.unpaid')]
    await replayAll(shop, { handlers: ['c/pay', 'c/count'] })
    expect([shop.orders.items(), rowsOf(shop, 'receipt.due'), rowsOf(shop, 'order.unpaid')]).toEqual(before)
    expect(mayBeNew(shop)).toEqual([])
    expect(
      generalWarnings(shop)
        .map(({ handler }) => handler)
        .sort(),
    ).toEqual(['c/count', 'c/pay'])
    expect(logged(shop, 'are not written again')).toHaveLength(40)
    shop.deploy()
    await replayAll(shop)
    expect(generalWarnings(shop)).toHaveLength(3)
  })

  const check = { TableName, Key: { id: { S: 'other' } }, ConditionExpression: 'attribute_not_exists(id)' }
  it.each<[string, (run: Run) => unknown]>([
    ['cancels', markPaid({ cancels: [DEADLINE] })],
    ['a commit without items', ({ ctx }) => ctx.commit([], { events: [RECEIPT] })],
    [
      'a commit that only checks an item',
      ({ event, ctx }) =>
        ctx.commit([{ ConditionCheck: { ...check, Key: { id: { S: `${event.key}` } } } }], { events: [RECEIPT] }),
    ],
    ['pages', ({ event, ctx }) => ctx.commit([put(event.key)], { events: [RECEIPT], next: !ctx.cursor && 2 })],
  ])('for %s', async (_, handle) => {
    const shop = openShop()
    await shop.order([1, 2])
    shop.handle = handle
    await replayAll(shop)
    expect([mayBeNew(shop).length, generalWarnings(shop).length]).toEqual([0, 1])
  })

  it('but not if the handler commits only items, or with `withEvents`', async () => {
    const shop = openShop()
    await shop.order([1])
    shop.handle = ({ ctx }) => ctx.commit([put(1)])
    await replayAll(shop)
    shop.handle = ({ ctx }) => ctx.commit([put(1)], { events: [RECEIPT] })
    await replayAll(shop, { withEvents: true })
    expect(logged(shop, 'skip')).toEqual([])
    expect(rowsOf(shop, 'receipt.due')).toHaveLength(1)
  })
})

describe('`ctx.commit` of an event without a time, whose key was scheduled before', () => {
  const keyed = { ...RECEIPT, key: 'secret key' }

  it.each([
    ['canceled', 'It is never sent'],
    ['waiting', 'is scheduled for later'],
  ])('warns if that event is %s', async (state, text) => {
    const shop = openShop()
    await shop.outbox.transact({ events: [{ ...keyed, deliverAt: shop.clock.now() + DAY }] })
    if (state === 'canceled') await shop.outbox.transact({ cancels: [keyed] })
    shop.handle = markPaid({ events: [keyed] })
    await shop.order([1])
    expect(shop.orders.items()).toHaveLength(1)
    expect(rowsOf(shop, 'receipt.due').filter((row) => row['sent'])).toEqual([])
    expect(logged(shop, text)).toMatchObject([{ path: 'events[0]', state }])
    expect(JSON.stringify(shop.logs)).not.toContain('secret')
  })

  it('is silent, and sends it, if the key was canceled before any event had it', async () => {
    const shop = openShop()
    await shop.outbox.transact({ cancels: [keyed] })
    shop.handle = markPaid({ events: [keyed] })
    await shop.order([1, 2])
    expect(rowsOf(shop, 'receipt.due').filter((row) => row['sent'])).toHaveLength(1)
    expect(logged(shop, 'ctx.commit')).toEqual([])
  })
})
