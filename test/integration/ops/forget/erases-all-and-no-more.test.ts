import { randomBytes } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { retryLater } from '../../../../src/consumer/index.ts'
import { WHAT_STAYS } from '../../../../src/ops/forget/what-stays.ts'
import { discard, type ForgetReport, forget, readStatus, redrive, showEvent } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, atEachRequest, precededBy, readsIndex, refused, unanswered } from '../../../support/faults/wire.ts'
import { unorderedRow } from '../../../support/outbox-rows.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { deadAs } from '../../../support/setups/tables-and-queues.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

const K = { source: 'shop', key: 'k' }
const G = { source: 'shop', group: 'g' }
const UNDELIVERED = { ...ANN, undelivered: true }
const RELATED = { ...ANN, related: true }
const isComplete = (report?: ForgetReport) => report !== undefined && !report.remains && !report.unchecked
const stored = ({ outboxRows, rows }: WiredShop) => JSON.stringify([outboxRows.items(), rows.items()])
const cloudEvent = (source: string, id: string, data: string) =>
  JSON.stringify({ specversion: '1.0', id, source, type: 'order.placed', data })
const expireOutbox = ({ outboxRows }: WiredShop): void => {
  for (const { pk, sk } of outboxRows.items()) outboxRows.delete(pk?.S ?? '', sk?.S)
}

/** Sets up a chain of three events with the same data: the handler of `k` writes `kk`, whose handler writes `kkk`. */
async function withChain(shop = openWiredShop()) {
  shop.handle = ({ event: { key = '', data }, ctx }) =>
    ctx.commit([], { events: key.length < 3 ? [{ source: 'shop', type: 'order.placed', key: `${key}k`, data }] : [] })
  await shop.order(['k'])
  return shop
}

describe.each([
  ['fails', refused()],
  ['loses its response', unanswered],
])('when one AWS request %s, running `forget` again', (_, fault) => {
  const interrupt = (open: () => Promise<WiredShop>, ref: Parameters<typeof forget>[1], options = ANN) =>
    atEachRequest(
      open,
      (shop) => shop.operator,
      (shop) => forget(shop.system, ref, options),
      async (shop, match, where) => {
        shop.operator.once(match, fault)
        const first = await forget(shop.system, ref, options).catch(() => undefined)
        // Let the visibility timeout expire on the DLQ messages that the first run received.
        shop.skip(3 * MINUTE)
        if (!isComplete(first)) expect(isComplete(await forget(shop.system, ref, options)), where).toBe(true)
        expect(shop.search('secret'), where).toEqual([])
        expect(shop.inTables('"hash"'), where).toEqual([])
      },
      readsIndex,
    )

  it('erases a group that has dead letters in two handlers', () =>
    interrupt(async () => {
      const shop = openWiredShop({ handler: CONTINUE, names: ['mail', 'pay'] })
      await shop.order([1, 2], 'g')
      return shop
    }, G))

  it('erases an event and its follow-up events', () => interrupt(withChain, K, RELATED))

  it('erases an outbox row that another program wrote', () =>
    interrupt(async () => {
      const shop = openWiredShop()
      shop.outboxRows.put(unorderedRow('k', { body: cloudEvent('crm', '7', 'secret') }) as never)
      await shop.run()
      return shop
    }, K))
})

describe('`forget`', () => {
  const STATES: Record<string, () => Promise<WiredShop>> = {
    'not sent yet': async (shop = openWiredShop()) => shop.write({ key: 'k' }).then(() => shop),
    'scheduled for later': async (shop = openWiredShop()) =>
      shop.write({ key: 'k', deliverAt: new Date(shop.clock.now() + HOUR) }).then(() => shop),
    'being retried': async (shop = openWiredShop({ handler: { maxAttempts: 8 } })) =>
      shop.order(['k']).then(() => shop),
    'postponed by `retryLater`': async (shop = openWiredShop()) => {
      shop.handle = () => Promise.reject(retryLater({ reason: 'secret-k', all: true, seconds: 600 }))
      return shop.order(['k']).then(() => shop)
    },
    'waiting for a retry after a crash': async (shop = openWiredShop()) => {
      shop.handle = shop.crash
      return shop.order(['k']).then(() => shop)
    },
    'blocked by a dead letter': async (shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })) =>
      shop.order(['head', 'k'], 'g').then(() => shop),
  }

  it.each(Object.entries(STATES))('by default throws and changes nothing if the event is %s', async (_, open) => {
    const shop = await open()
    const before = stored(shop)
    await expect(forget(shop.system, K, ANN)).rejects.toMatchObject({ code: 'INVALID_USE' })
    for (const options of [ANN, UNDELIVERED])
      expect((await forget(shop.system, K, { ...options, dryRun: true })).events).toMatchObject([
        { key: 'k', undelivered: true },
      ])
    expect(stored(shop)).toBe(before)
  })

  it.each(Object.entries(STATES))('--undelivered erases and cancels an event that is %s', async (_, open) => {
    const shop = await open()
    await forget(shop.system, K, UNDELIVERED)
    expect(shop.inTables('secret-k')).toEqual([])
    expect(JSON.stringify(await readStatus(shop.direct))).not.toContain('secret-k')
    shop.fix()
    shop.runs.length = 0
    await redrive(shop.direct, { ...ANN, select: { all: true } })
    await shop.run(2 * HOUR)
    expect(shop.runs).not.toContain('pay k')
    expect(shop.outboxRows.items().filter(({ shard }) => shard !== undefined)).toEqual([])
    expect(isComplete(await forget(shop.system, K, ANN))).toBe(true)
    expect(shop.search('secret-k')).toEqual([])
  })

  it('throws if an operator concurrently redrives the event', async () => {
    const shop = openWiredShop()
    shop.fix()
    shop.outboxRows.put(deadAs(unorderedRow('k', { body: cloudEvent('shop', '7', 'secret') }), 'refused') as never)
    shop.operator.once(
      asks('UpdateItem', 'K#shop/k', 'forgotten'),
      precededBy(() => redrive(shop.direct, { ...ANN, select: { all: true } })),
    )
    await expect(forget(shop.system, K, ANN)).rejects.toMatchObject({ code: 'INVALID_USE' })
    await shop.run()
    expect(shop.done).toHaveLength(1)
  })

  it('reports remaining ledger data if the handler starts concurrently', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 8 } })
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.operator.once(asks('TransactWriteItems'), precededBy(shop.deliver))
    const report = await forget(shop.system, K, ANN)
    expect(report).toMatchObject({
      entries: 0,
      remains: expect.arrayContaining([expect.objectContaining({ where: 'ledger' })]),
    })
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay k'])
  })

  it('--undelivered prevents a running handler from committing', async () => {
    const shop = openWiredShop()
    shop.handle = async ({ event: { data }, ctx }) => {
      await forget(shop.system, K, UNDELIVERED)
      await ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', data }] })
    }
    await shop.order(['k'])
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay k'])
    expect(shop.search('secret')).toEqual([])
  })
})

describe('an erased event that is still in SQS', () => {
  it.each([
    ['is handled by every consumer after a plain `forget`', [ANN], ['c', 'd']],
    ['is skipped after `forget --undelivered`', [UNDELIVERED], []],
    ['is skipped after a plain `forget` and then `forget --undelivered`', [ANN, UNDELIVERED], []],
    ['is skipped after `forget --undelivered` and then a plain `forget`', [UNDELIVERED, ANN], []],
  ])('%s', async (_, calls, consumers) => {
    const shop = openWiredShop({ consumers: ['c', 'd'] })
    shop.fix()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    for (const options of calls) await forget(shop.system, K, options)
    shop.skip(6000)
    await shop.run(HOUR)
    expect(shop.runs.length).toEqual(consumers.length)
    expect(shop.search('secret')).toEqual([])
  })

  it('stays marked as erased in the ledger for 30 days', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order(['k'])
    await forget(shop.system, K, ANN)
    const left = Number(shop.rows.get(id, '! forgotten')?.['expires']?.N) * 1000 - shop.clock.now()
    expect(Math.round(left / DAY)).toBe(30)
  })
})

describe('a `forget` call', () => {
  it('erases all data of an event that the relay could not send', async () => {
    const shop = openWiredShop()
    const extra = { hash: { S: 'secret hash' } }
    const row = unorderedRow('k', { body: cloudEvent('shop', '7', 'secret'), extra })
    shop.outboxRows.put(deadAs(row, 'secret is invalid') as never)
    await redrive(shop.system, { ...ANN, reason: 'secret', select: { all: true } })
    shop.outboxRows.put(deadAs(shop.outboxRows.get('K#shop/k', '-') as never, 'secret is invalid') as never)
    expect(await forget(shop.system, K, ANN)).toEqual({
      row: 'forgotten',
      entries: 0,
      messages: 0,
      notes: [WHAT_STAYS],
    })
    expect(shop.inTables('secret')).toEqual([])
    expect(await shop.listed()).toEqual([])
    expect(shop.outboxRows.get('K#shop/k', '-')).toHaveProperty('expires')
  })

  it("erases the error messages and the operator's reason of a discarded dead letter", async () => {
    const shop = openWiredShop()
    await shop.order(['k'])
    await discard(shop.system, { ...ANN, reason: 'secret', select: { all: true } })
    expect(await forget(shop.system, K, WHY)).toEqual({
      row: 'forgotten',
      entries: 1,
      messages: 0,
      notes: [WHAT_STAYS],
    })
    expect(shop.search('secret')).toEqual([])
    expect((await showEvent(shop.system, K))?.handlers).toMatchObject([{ history: [{ action: 'forget', ...WHY }] }])
  })

  it('erases the payload hash, whether the event is selected by id, group or key', async () => {
    for (const by of ['id', 'group', 'key after the row has expired']) {
      const shop = openWiredShop()
      const [id] = await shop.order(['k'], 'g')
      const ordered = shop.outboxRows.items().find(({ pk }) => pk?.S === 'G#shop/g')
      if (by.startsWith('key')) shop.outboxRows.delete('G#shop/g', ordered?.['sk']?.S)
      await forget(shop.system, by === 'id' ? { id } : by === 'group' ? G : K, ANN)
      expect(
        shop.outboxRows.items().filter(({ hash }) => hash !== undefined),
        by,
      ).toEqual([])
    }
  })

  it.each([
    ['FIFO', true],
    ['standard', false],
  ])('erases all of a 1 MiB dead letter from the ledger and a %s DLQ', async (_, fifo) => {
    const shop = openWiredShop({ fifo, decode: (data) => ({ id: '7', source: 'crm', type: 'order.placed', data }) })
    // At 1 MiB, the DLQ message has no room for the message attribute that identifies its event.
    shop.send(`secret ${randomBytes(800_000).toString('base64')}`.slice(0, 1_048_576))
    await shop.run()
    expect(await forget(shop.system, { id: 'crm/7' }, { ...ANN, onEstimate: () => true })).toEqual({
      row: 'not-found',
      entries: 1,
      messages: 1,
      notes: [WHAT_STAYS],
    })
    expect(shop.rows.items().filter(({ data }) => data !== undefined)).toEqual([])
    expect(shop.deadLetters.depth().visible).toBe(0)
  })

  it.each([
    ['error message in the ledger', { handler: { maxAttempts: 8 } }],
    ['DLQ message', { withoutLetters: true }],
  ])("by group erases an event's %s even after its outbox row has expired", async (_, options) => {
    const shop = openWiredShop(options)
    await shop.order([1], 'g')
    shop.fix()
    await shop.run(HOUR)
    expireOutbox(shop)
    if ('withoutLetters' in options) for (const { pk, sk } of shop.rows.items()) shop.rows.delete(pk?.S ?? '', sk?.S)
    expect((await forget(shop.system, G, ANN)).events).toHaveLength(1)
    expect(shop.search('secret')).toEqual([])
  })

  it("erases all ledger rows of an event that shares its id with another source's event", async () => {
    const shop = openWiredShop({ names: ['pay'] })
    const id = await shop.write({ key: 'k', group: 'g' })
    shop.send(cloudEvent('crm', id, 'of-crm'))
    await shop.deliver()
    shop.deploy({ names: ['mail', 'pay'] })
    await shop.run()
    expect(await forget(shop.system, K, ANN)).toEqual({
      row: 'forgotten',
      entries: 2,
      messages: 2,
      notes: [WHAT_STAYS],
    })
    expect(shop.inTables('of-crm')).toEqual(['ledger-c'])
    expect(shop.search('secret')).toEqual([])
  })

  it("does not erase another source's event that has the same id", async () => {
    const shop = openWiredShop()
    const id = await shop.write({ key: 'k' })
    shop.send(cloudEvent('crm', id, 'of-crm'))
    await shop.deliver()
    await shop.run()
    expect(await forget(shop.system, K, ANN)).toEqual({
      row: 'forgotten',
      entries: 1,
      messages: 1,
      notes: [WHAT_STAYS],
    })
    expect(shop.inTables('of-crm')).toEqual(['ledger-c'])
    expect(shop.search('secret')).toEqual([])
  })
})

describe('the scope of `forget`:', () => {
  it('the dead letters of other groups and sources are kept', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.write({ source: 'crm', key: 'crm', group: 'g' })
    await shop.order(['other'], 'g2')
    await shop.order([1, 2], 'g')
    expect(await forget(shop.system, G, ANN)).toMatchObject({ entries: 2, messages: 2 })
    expect(await shop.listed()).toEqual(['crm dead', 'other dead'])
    expect(shop.deadLetters.depth().visible).toEqual(2)
    expect(shop.inTables('secret-crm')).toEqual(['outbox', 'ledger-c'])
  })

  it('a dry run changes no table and no queue', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order(['k', 2], 'g')
    const before = stored(shop)
    for (const ref of [K, G])
      expect(await forget(shop.system, ref, { ...RELATED, dryRun: true })).toMatchObject({
        row: 'forgotten',
        entries: 0,
        events: ref === K ? [{ key: 'k' }] : [{ key: 'k' }, { key: '2' }],
      })
    expect(stored(shop)).toEqual(before)
    expect(shop.deadLetters.depth().visible).toEqual(2)
  })

  it('a new event that concurrently reuses the idempotency key keeps its data', async () => {
    const shop = openWiredShop()
    await shop.order(['k'])
    const takeKey = () => {
      expireOutbox(shop)
      return shop.write({ key: 'k', data: 'of-new' })
    }
    shop.operator.once(asks('UpdateItem', 'K#shop/k', 'forgotten'), precededBy(takeKey))
    await forget(shop.system, K, UNDELIVERED)
    expect(shop.inTables('of-new')).toEqual(['outbox'])
  })

  it('a newer event with the same idempotency key keeps its payload hash', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order(['k'], 'g')
    expireOutbox(shop)
    await shop.write({ key: 'k', group: 'g2', data: 'of-new' })
    await forget(shop.system, { id }, ANN)
    expect(shop.outboxRows.get('K#shop/k', '-')).toHaveProperty('hash')
  })

  it.each([
    ['the dead letter that blocks a group unblocks the group', 'head', ['pay 2', 'pay 3'], []],
    ['an event that waits behind a dead letter leaves the group blocked', '2', [], ['3 parked', 'head dead']],
  ])('erasing %s', async (_, key, done, listed) => {
    const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
    await shop.order(['head', 2, 3], 'g')
    shop.fix()
    await forget(shop.system, { source: 'shop', key }, UNDELIVERED)
    await shop.run(HOUR)
    expect(shop.done).toEqual(done)
    expect(await shop.listed()).toEqual(listed)
  })
})

describe('`forget` of an event that has follow-up events', () => {
  it('lists the follow-up events, but erases them only with `--related`', async () => {
    const shop = await withChain()
    const KK = { source: 'shop', key: 'kk' }
    expect((await forget(shop.system, KK, ANN)).related).toMatchObject([
      { key: 'k', relation: 'cause' },
      { key: 'kkk', relation: 'effect' },
    ])
    expect(shop.outboxRows.items().filter(({ body }) => body !== undefined)).toHaveLength(2)
    expect((await forget(shop.system, K, ANN)).related).toMatchObject([{ key: 'kkk' }])
    expect(await forget(shop.system, KK, RELATED)).not.toHaveProperty('related')
    expect(shop.search('secret')).toEqual([])
  })

  it('with `--related` throws if a follow-up event has not been delivered yet', async () => {
    const shop = openWiredShop()
    shop.handle = ({ ctx }) => ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', data: {} }] })
    await shop.write({ key: 'k' })
    await shop.relayPending()
    await shop.deliver()
    const before = stored(shop)
    await expect(forget(shop.system, K, RELATED)).rejects.toMatchObject({ code: 'INVALID_USE' })
    expect(stored(shop)).toBe(before)
  })

  it('reports remaining data if a handler concurrently writes another follow-up event', async () => {
    const shop = openWiredShop()
    shop.handle = ({ event, ctx }) =>
      ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', data: event.data }] })
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.operator.once(asks('TransactWriteItems'), precededBy(shop.deliver))
    expect((await forget(shop.system, K, RELATED)).remains).toMatchObject([{ where: 'outbox', name: 'outbox' }])
  })

  it('with `--related` erases the follow-up events of a whole group', async () => {
    const shop = await withChain()
    await shop.order(['ab', 'cd'], 'g')
    expect((await forget(shop.system, G, RELATED)).events).toHaveLength(4)
    expect(shop.inTables('secret-cd')).toEqual([])
  })

  it('with `--related` erases the follow-up events of every handler and consumer', async () => {
    const shop = openWiredShop({ consumers: ['c', 'd'], names: ['mail', 'pay'] })
    shop.handle = (run) =>
      run.event.key === 'k'
        ? run.ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', data: run.event.data }] })
        : fail(run)
    await shop.order(['k'])
    expect((await forget(shop.system, K, { ...RELATED, undelivered: true })).events).toHaveLength(5)
    expect(shop.search('secret')).toEqual([])
  })
})
