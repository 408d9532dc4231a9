import { describe, expect, it } from 'vitest'
import { isOutboxError } from '../../../src/base/errors.ts'
import { createLedger, on, processOnce } from '../../../src/consumer/index.ts'
import { discard, forget, listDeadLetters, readStatus, redrive, replay } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, type Run, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const TableName = 'orders'
const SOURCE = { source: 'shop', handlers: ['c/pay'], onEstimate: () => true, again: true, force: true, ...ANN }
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
const reasons = async (shop: WiredShop) => (await listDeadLetters(shop.direct)).items.map(({ reason }) => reason)
const REFUSED = expect.stringMatching(/nothing was written.*--with-events/)
const generalWarnings = (shop: WiredShop) => logged(shop, 'this replay withholds')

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
    for (const options of [{ replayable: false }, handler]) {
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

describe('a replayed commit with items, and with an event that no earlier run has written,', () => {
  it('writes nothing, and becomes a dead letter whose advice writes both', async () => {
    const shop = openShop({ handler: { maxAttempts: 8 } })
    const [id] = await shop.order([1])
    shop.handle = markPaid({ events: [{ ...RECEIPT, key: 'secret key' }] })
    await replayAll(shop)
    expect([shop.orders.items(), rowsOf(shop, 'receipt.due')]).toEqual([[], []])
    expect(await reasons(shop)).toEqual([REFUSED])
    expect(shop.runs).toHaveLength(2)
    expect(JSON.stringify([shop.logs, await reasons(shop)])).not.toContain('secret')

    await discard(shop.system, { select: { all: true }, ...WHY })
    await replay(shop.system, { events: [{ id }], handlers: ['c/pay'], withEvents: true, withDiscarded: true, ...ANN })
    await shop.run(MINUTE)
    expect([shop.orders.items().length, rowsOf(shop, 'receipt.due').length]).toEqual([1, 1])
  })

  it.each([
    [true, 1],
    [false, 0],
  ])('succeeds in a redrive once the handler has `eventsAgain: %s`', async (eventsAgain, events) => {
    const shop = openShop()
    await shop.order([1])
    shop.handle = markPaid({ events: [RECEIPT] })
    await replayAll(shop)
    shop.deploy({ handler: { eventsAgain } })
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    expect([shop.orders.items().length, rowsOf(shop, 'receipt.due').length]).toEqual([1, events])
    expect(generalWarnings(shop)).toEqual([])
  })

  it.each<[string, object]>([
    ['has another type', { type: 'payout.due' }],
    ['has another key', { key: 'second' }],
    ['is a second one of its type', {}],
    ['is a timer', { type: 'payout.due', timer: 'payout', deliverAt: Date.now() }],
    ['is invalid', { type: { secret: 1 } }],
  ])('is refused if that event %s', async (_, change) => {
    const shop = openShop()
    shop.handle = ({ ctx }) => ctx.commit([], { events: [RECEIPT] })
    await shop.order([1])
    shop.handle = markPaid({ events: [RECEIPT, { ...RECEIPT, ...change }] })
    await replayAll(shop)
    expect([shop.orders.items(), await reasons(shop)]).toEqual([[], [REFUSED]])
  })

  it.each([undefined, 'hold'] as const)('does not hold its group, under `onDeadLetter: %s`', async (onDeadLetter) => {
    const shop = openShop({ handler: { ...(onDeadLetter && { onDeadLetter }) } })
    await shop.order([1, 2], 'g')
    shop.handle = markPaid({ events: [RECEIPT] })
    await replayAll(shop)
    await shop.order([3], 'g')
    expect([await shop.listed(), shop.done.at(-1)]).toEqual([['1 dead', '2 dead'], 'pay 3'])
  })

  it('holds its group if its redrive fails for another reason, even with the same words', async () => {
    const shop = openShop()
    await shop.order([1], 'g')
    shop.handle = markPaid({ events: [RECEIPT] })
    await replayAll(shop)
    const [words] = await reasons(shop)
    shop.handle = ({ event }) => event.key === '1' && Promise.reject(new Error(words))
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.order([2], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  })

  it('leaves no held group for `status` to report, even if no event follows', async () => {
    const shop = openShop()
    await shop.order([1], 'g')
    shop.handle = markPaid({ events: [RECEIPT] })
    await replayAll(shop)
    expect([await shop.listed(), (await readStatus(shop.direct)).holds]).toEqual([['1 dead'], []])
  })

  it('does not hold its group after it was parked behind an ordinary dead letter', async () => {
    const shop = openShop()
    await shop.order([1, 2], 'g')
    shop.handle = fail
    await replayAll(shop)
    await shop.order([3], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 parked', '3 parked'])

    shop.handle = markPaid({ events: [RECEIPT] })
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    await shop.order([4], 'g')
    expect([await shop.listed(), shop.done.slice(2)]).toEqual([
      ['1 dead', '2 dead'],
      ['pay 3', 'pay 4'],
    ])
  })

  it('becomes a dead letter at once, even if the handler catches the error', async () => {
    const shop = openShop({ handler: { maxAttempts: 8 } })
    await shop.order([1])
    shop.handle = ({ ctx }) => ctx.commit([put(1)], { events: [RECEIPT] }).catch(() => {})
    await replayAll(shop)
    expect([shop.runs.length, await reasons(shop)]).toEqual([2, [REFUSED]])
  })

  it('fails its own condition instead, if that no longer holds', async () => {
    const shop = openShop()
    shop.handle = ({ ctx }) => ctx.commit([put(1)])
    await shop.order([1])
    shop.handle = markPaid({ events: [RECEIPT] })
    await replayAll(shop)
    expect([shop.done, await reasons(shop), rowsOf(shop, 'receipt.due')]).toEqual([['pay 1', 'pay 1'], [], []])
  })

  it('fails its own condition with plain values too', async () => {
    const shop = openShop()
    const { clock, direct, ledgerTable: tableName } = shop
    const ledger = createLedger({ documentClient: direct.dynamo, tableName, clock })
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const options = { consumer: 'c', handler: 'pay', eventId: 'a', clock, logger }
    const once = (id: string) => ({ Put: { TableName, Item: { id }, ConditionExpression: 'attribute_not_exists(id)' } })
    await processOnce(ledger, options, (ctx) => ctx.commit([once('old')]))

    const again = (round: number, id: string) =>
      processOnce(ledger, { ...options, round }, (ctx) =>
        ctx.commit([once(id)], { events: [RECEIPT] }).catch(({ code, details }) => ({ code, details })),
      )
    expect(await again(1, 'old')).toMatchObject({ result: { code: 'CONDITION_FAILED', details: { index: 0 } } })
    expect(await again(2, 'new')).toMatchObject({ status: 'exhausted', reason: REFUSED })
    expect(shop.orders.items()).toHaveLength(1)
  })

  it('is `exhausted` in a second round of `processOnce`', async () => {
    const shop = openShop()
    const { clock, outbox } = shop
    const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock })
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const options = { consumer: 'c', handler: 'pay', eventId: 'a', clock, outbox, logger }
    await processOnce(ledger, options, () => {})
    const again = processOnce(ledger, { ...options, round: 1 }, (ctx) => ctx.commit([put(1)], { events: [RECEIPT] }))
    expect([await again, shop.orders.items()]).toMatchObject([{ status: 'exhausted', reason: REFUSED }, []])
  })
})

describe('a replayed commit with items, and with an event without a key,', () => {
  const TIMER = { ...DEADLINE, type: 'order.unpaid', data: { order: 1, cents: 500 } }

  /** The first run saves a deadline, and sets its timer. The replay saves another item, and `change` fixes its timer. */
  async function replayWith(change: (deliverAt: number) => object, between: (shop: WiredShop) => unknown = () => {}) {
    const shop = openShop()
    const deliverAt = shop.clock.now() + DAY
    shop.handle = ({ ctx }) => ctx.commit([put('old')], { events: [{ ...TIMER, deliverAt }] })
    const [id] = await shop.order([1])
    await between(shop)
    shop.handle = ({ ctx }) => ctx.commit([put('new')], { events: [{ ...TIMER, deliverAt, ...change(deliverAt) }] })
    await replayAll(shop)
    return { shop, id, deliverAt, result: [shop.orders.items().length, await reasons(shop)] }
  }

  it('saves neither a moved deadline nor its timer, and both with `withEvents`', async () => {
    const { shop, id, deliverAt, result } = await replayWith((at) => ({ deliverAt: at + DAY }))
    expect(result).toEqual([1, [REFUSED]])

    await discard(shop.system, { select: { all: true }, ...WHY })
    await replay(shop.system, { events: [{ id }], handlers: ['c/pay'], withEvents: true, withDiscarded: true, ...ANN })
    await shop.run(MINUTE)
    const scheduled = rowsOf(shop, 'order.unpaid').filter((row) => !row['canceled'])
    expect([shop.orders.items().length, scheduled.map(({ due }) => Number(due?.N))]).toEqual([2, [deliverAt + DAY]])
  })

  it.each([{ data: { order: 1, cents: 600 } }, { timer: 'other' }, { group: 'g' }, { source: 'other' }])(
    'is refused if that event differs from the earlier one in %j',
    async (change) => {
      expect((await replayWith(() => change)).result).toEqual([1, [REFUSED]])
    },
  )

  it.each<[string, (deliverAt: number) => object]>([
    ['nothing', () => ({})],
    ['the order of its properties', () => ({ data: { cents: 500, order: 1 } })],
    ['the form of its time', (at) => ({ deliverAt: new Date(at) })],
    ['its headers', () => ({ headers: { run: 'second' } })],
  ])('saves its items if that event differs in %s', async (_, change) => {
    expect((await replayWith(change)).result).toEqual([2, []])
  })

  it('saves its items if the same timer was canceled since', async () => {
    const cancel = (shop: WiredShop) => shop.outbox.transact({ cancels: [DEADLINE] })
    expect((await replayWith(() => ({}), cancel)).result).toEqual([2, []])
  })

  it('is refused if a later run has replaced that timer', async () => {
    const move = (shop: WiredShop) => {
      shop.handle = ({ ctx }) => ctx.commit([], { events: [{ ...TIMER, deliverAt: shop.clock.now() + 2 * DAY }] })
      return replayAll(shop, { withEvents: true })
    }
    expect((await replayWith(() => ({}), move)).result).toEqual([1, [REFUSED]])
  })

  it('saves its items if that event has a header that is invalid, as a copied one can be', async () => {
    const shop = openShop()
    const { clock, outbox } = shop
    const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock })
    const options = { consumer: 'c', handler: 'pay', eventId: 'a', clock, outbox }
    await processOnce(ledger, options, (ctx) => ctx.commit([put('old')], { events: [RECEIPT] }))
    const events = [{ ...RECEIPT, headers: { 'X-Tenant': 'a' } }]
    await processOnce(ledger, { ...options, round: 1 }, (ctx) => ctx.commit([put('new')], { events }))
    expect(shop.orders.items()).toHaveLength(2)
  })

  it('is refused if the ledger row has no digests, as in earlier releases', async () => {
    const removeDigests = ({ rows }: WiredShop): void => {
      for (const { digests: _, ...row } of rows.items()) rows.put(row)
    }
    expect((await replayWith(() => ({}), removeDigests)).result).toEqual([1, [REFUSED]])
  })
})

describe.each([1, 2])('a replayed commit with items, and with a scheduled event with a key, in %i pages,', (pages) => {
  async function replayWith(move: (deliverAt: number) => number | Date | undefined) {
    const shop = openShop()
    const first = shop.clock.now() + DAY
    const schedule =
      (item: string, deliverAt: number | Date | undefined) =>
      ({ ctx }: Run) =>
        ctx.cursor === undefined
          ? ctx.commit([put(item)], { events: [{ ...RECEIPT, key: 'k', deliverAt }], next: pages > 1 && 2 })
          : ctx.commit([])
    shop.handle = schedule('old', first)
    await shop.order([1])
    await shop.run(MINUTE)
    shop.handle = schedule('new', move(first))
    await replayAll(shop)
    return [shop.orders.items().length, await reasons(shop)]
  }

  it.each([
    ['moves', (at: number) => at + DAY],
    ['drops', () => undefined],
  ])('is refused if it %s the time', async (_, move) => {
    expect(await replayWith(move)).toEqual([1, [expect.stringMatching(/nothing was written.*use a `timer`$/)]])
  })

  it('saves its items if the time is the same', async () => {
    expect(await replayWith((at) => new Date(at))).toEqual([2, []])
  })
})

describe('the digest of an event without a key', () => {
  async function forgetOne(which: 'cause' | 'effect', options: object) {
    const shop = openShop()
    const effects: string[] = []
    shop.handle = async ({ ctx }) => effects.push(Object((await ctx.commit([], { events: [RECEIPT] })).events[0]).id)
    const [cause] = await shop.order([1, 2])
    await shop.run(MINUTE)
    const id = `${which === 'cause' ? cause : effects[0]}`
    await forget(shop.direct, { id }, { ...WHY, onEstimate: () => true, undelivered: true, ...options })
    return shop.rows.items().filter(({ digests }) => digests?.S).length
  }

  it.each([
    ['effect', {}],
    ['cause', { related: true }],
  ] as const)('is erased when `forget` selects the %s, with %j', async (which, options) => {
    expect(await forgetOne(which, options)).toBe(1)
  })

  it('stays in a dry run', async () => {
    expect(await forgetOne('effect', { dryRun: true })).toBe(2)
  })
})

describe.each([
  ['a timer', DEADLINE],
  ['a key', { source: 'mail', key: 'unpaid/secret' }],
])('a replayed commit with items, and with the cancel of %s,', (_, cancel) => {
  const schedule = (shop: WiredShop) =>
    shop.write({ ...cancel, type: 'order.unpaid', deliverAt: shop.clock.now() + DAY })
  const pay = ({ ctx }: Run) => ctx.commit([put(1)], { cancels: [cancel] })
  const scheduled = (shop: WiredShop) => rowsOf(shop, 'order.unpaid').filter((row) => !row['canceled'])

  async function openScheduled(firstRun: WiredShop['handle']) {
    const shop = openShop()
    await schedule(shop)
    shop.skip(MINUTE)
    shop.handle = firstRun
    await shop.order([1])
    shop.handle = pay
    return shop
  }

  it('writes neither if the first run has left the event scheduled, and both with `eventsAgain`', async () => {
    const shop = await openScheduled(() => {})
    await replayAll(shop)
    expect([shop.orders.items().length, scheduled(shop).length, await reasons(shop)]).toEqual([0, 1, [REFUSED]])

    shop.deploy({ handler: { eventsAgain: true } })
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    expect([shop.orders.items().length, scheduled(shop).length]).toEqual([1, 0])
  })

  it('saves its items if the first run has canceled it, and leaves a timer that was set again', async () => {
    const shop = await openScheduled(({ ctx }) => ctx.commit([], { cancels: [cancel] }))
    shop.skip(MINUTE)
    await schedule(shop)
    await replayAll(shop)
    expect([shop.orders.items().length, await reasons(shop)]).toEqual([1, []])
    expect(scheduled(shop)).toHaveLength('timer' in cancel ? 1 : 0)
  })

  it('waits without using an attempt if it cannot read the outbox', async () => {
    const shop = await openScheduled(() => {})
    shop.consumer.always(asks('TransactGetItems', 'unpaid/secret'), refused('ThrottlingException'))
    await replayAll(shop)
    expect(shop.runs.length).toBeGreaterThan(2)
    expect([shop.orders.items(), await reasons(shop)]).toEqual([[], []])
  })
})

describe('the replay of a handler that works in pages', () => {
  /** Each page saves an item, and publishes an event for each of its keys. */
  const paging =
    (pages: readonly (readonly number[])[], version: string) =>
    ({ ctx }: Run) => {
      const page: number = ctx.cursor ?? 0
      const events = (pages[page] ?? []).map((key) => ({ ...RECEIPT, key: `${key}` }))
      return ctx.commit([put(`${version}${page}`)], { events, next: page + 1 < pages.length && page + 1 })
    }
  const PAGES = upTo(12).map((n) => [n])

  async function openPaged(replayed: readonly (readonly number[])[]) {
    const shop = openShop()
    shop.handle = paging(PAGES, 'first')
    await shop.order([1])
    await shop.run(MINUTE)
    shop.handle = paging(replayed, 'again')
    const saved = (): number => shop.orders.items().filter(({ id }) => id?.S?.startsWith('again')).length
    return { shop, saved }
  }

  it.each([
    ['the same pages', PAGES],
    ['other pages', [[12, 11, 1], [], [2, 9]]],
  ])('saves its items if earlier runs have written all its events, in %s', async (_, pages) => {
    const { shop, saved } = await openPaged(pages)
    await replayAll(shop)
    expect([saved(), await reasons(shop), rowsOf(shop, 'receipt.due').length]).toEqual([pages.length, [], 12])
  })

  it.each([
    ['the first', [[13], [1]], 0],
    ['a later', [[1], [2, 13], [3]], 1],
    ['the last', [[1], [2], [13]], 2],
  ])('stops at a new event on %s page', async (_, pages, before) => {
    const { shop, saved } = await openPaged(pages)
    await replayAll(shop)
    expect([saved(), await reasons(shop)]).toEqual([before, [REFUSED]])
  })

  it.each([
    ['neither its items nor its events', {}, { items: 2, events: 2, reasons: [REFUSED] }],
    ['both, with `withEvents`', { withEvents: true }, { items: 6, events: 6, reasons: [] }],
  ])('saves %s if these have no keys, and it finds more work', async (_, options, expected) => {
    const shop = openShop()
    const payOut =
      (pages: number, version: string) =>
      ({ ctx }: Run) => {
        const page: number = ctx.cursor ?? 1
        return ctx.commit([put(`${version}${page}`)], { events: [RECEIPT], next: page < pages && page + 1 })
      }
    shop.handle = payOut(2, 'first')
    await shop.order([1])
    await shop.run(MINUTE)
    shop.handle = payOut(4, 'again')
    await replayAll(shop, options)
    const [items, events] = [shop.orders.items().length, rowsOf(shop, 'receipt.due').length]
    expect({ items, events, reasons: await reasons(shop) }).toEqual(expected)
  })

  it('waits without using an attempt if it cannot read the earlier pages', async () => {
    const { shop, saved } = await openPaged([[1], [2]])
    shop.consumer.once(asks('BatchGetItem', '0000000000000005'), refused('ThrottlingException'))
    await replayAll(shop)
    expect(shop.logs).toContainEqual(expect.objectContaining({ reason: 'ThrottlingException' }))
    expect([saved(), await reasons(shop)]).toEqual([2, []])
  })
})

describe('a replay that skips events', () => {
  it('rebuilds a read model, and warns of nothing', async () => {
    const shop = openShop({ names: ['pay', 'count'] })
    shop.handle = ({ handler, event: { key, time }, ctx }) => {
      const timer = { timer: `${handler}/${key}`, type: 'order.unpaid', deliverAt: Date.parse(time) + DAY }
      const events = [RECEIPT, { ...RECEIPT, key: `${handler}/${key}` }, { ...RECEIPT, ...timer }]
      return ctx.commit([put(`${handler}/${key}`)], { events })
    }
    await shop.order(upTo(20))
    const before = [shop.orders.items(), rowsOf(shop, 'receipt.due'), rowsOf(shop, 'order.unpaid')]
    await replayAll(shop, { handlers: ['c/pay', 'c/count'] })
    expect([shop.orders.items(), rowsOf(shop, 'receipt.due'), rowsOf(shop, 'order.unpaid')]).toEqual(before)
    expect([await reasons(shop), generalWarnings(shop)]).toEqual([[], []])
    expect(logged(shop, 'are not written again')).toHaveLength(40)
  })

  it('gives no warning to a script that stops at the first one', async () => {
    const shop = openShop()
    await shop.order([1])
    const warnings: string[] = []
    const onWarning = (text: string) => void warnings.push(text)
    const summary = await replay(shop.system, { ...SOURCE, onWarning, onCounted: () => {} })
    expect([summary.repeated, summary.warnings, warnings]).toEqual([1, undefined, []])
  })

  it('names at most ten types in its log, each cut to 128 characters', async () => {
    const shop = openShop()
    await shop.order([1])
    const events = [null, { type: 'x'.repeat(999) }, ...upTo(10).map((n) => ({ type: `type.${n}` }))]
    shop.handle = ({ ctx }) => ctx.commit([], { events: events as never })
    await replayAll(shop)
    expect(generalWarnings(shop)).toMatchObject([{ types: ['x'.repeat(128), ...upTo(9).map((n) => `type.${n}`)] }])
  })
})

describe('a replay that skips what it cannot check warns once for each process and handler', () => {
  const check = { TableName, Key: { id: { S: 'other' } }, ConditionExpression: 'attribute_not_exists(id)' }
  it.each<[string, (run: Run) => unknown]>([
    ['cancels', markPaid({ cancels: [DEADLINE] })],
    ['a commit without items', ({ ctx }) => ctx.commit([], { events: [RECEIPT] })],
    [
      'a commit that only checks an item',
      ({ event, ctx }) =>
        ctx.commit([{ ConditionCheck: { ...check, Key: { id: { S: `${event.key}` } } } }], { events: [RECEIPT] }),
    ],
  ])('for %s', async (_, handle) => {
    const shop = openShop()
    await shop.order([1, 2])
    shop.handle = handle
    await replayAll(shop)
    expect([await reasons(shop), generalWarnings(shop).length]).toEqual([[], 1])
    expect(JSON.stringify(shop.logs)).not.toContain('secret')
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

  async function openScheduled(event: object, options?: Parameters<typeof openShop>[0]) {
    const shop = openShop(options)
    await shop.outbox.transact({ events: [{ ...keyed, ...event, deliverAt: shop.clock.now() + DAY }] })
    return Object.assign(shop, { cancel: () => shop.outbox.transact({ cancels: [keyed] }) })
  }

  it('warns if that event is still scheduled', async () => {
    const shop = await openScheduled({})
    shop.handle = markPaid({ events: [keyed] })
    await shop.order([1])
    expect(shop.orders.items()).toHaveLength(1)
    expect(rowsOf(shop, 'receipt.due').filter((row) => row['sent'])).toEqual([])
    expect(logged(shop, 'is scheduled for later')).toMatchObject([{ path: 'events[0]', state: 'scheduled' }])
    expect(JSON.stringify(shop.logs)).not.toContain('secret')
  })

  it.each([{}, { group: 'g' }])('fails with EVENT_CONFLICT if that event is canceled: %j', async (group) => {
    const shop = await openScheduled(group)
    await shop.cancel()
    shop.handle = markPaid({ events: [{ ...keyed, ...group }] })
    await shop.order([1])
    expect([shop.orders.items(), await reasons(shop)]).toEqual([[], [expect.stringContaining('a canceled event')]])
    expect(JSON.stringify([shop.logs, await reasons(shop)])).not.toContain('secret')
  })

  it('fails in the same way in `processOnce`', async () => {
    const shop = await openScheduled({})
    await shop.cancel()
    const { clock, outbox } = shop
    const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock })
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const options = { consumer: 'c', handler: 'pay', eventId: 'a', clock, outbox, logger }
    const outcome = await processOnce(ledger, options, (ctx) => ctx.commit([put(1)], { events: [keyed] }))
    expect([outcome, shop.orders.items()]).toMatchObject([{ status: 'later', error: { code: 'EVENT_CONFLICT' } }, []])
  })

  it.each([DAY, -DAY])('differs from one with a time (%i ms ahead), which stays canceled', async (ms) => {
    const shop = await openScheduled({})
    await shop.cancel()
    shop.handle = markPaid({ events: [{ ...keyed, deliverAt: shop.clock.now() + ms }] })
    await shop.order([1])
    expect([shop.orders.items().length, await reasons(shop)]).toEqual([1, []])
    expect(rowsOf(shop, 'receipt.due').filter((row) => row['sent'])).toEqual([])
  })

  it('only warns in a replay, whose event may have been canceled since its first run', async () => {
    const shop = await openScheduled({}, { handler: { eventsAgain: true } })
    await shop.order([1])
    await shop.cancel()
    shop.handle = markPaid({ events: [keyed] })
    await replayAll(shop)
    expect([shop.orders.items().length, await reasons(shop)]).toEqual([1, []])
    expect(logged(shop, 'It is never sent')).toMatchObject([{ path: 'events[0]', state: 'canceled' }])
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
