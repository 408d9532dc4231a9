import { describe, expect, it } from 'vitest'
import { on } from '../../../src/handler/define/handler.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import {
  discard,
  forget,
  listDeadLetters,
  pause,
  type ReplayOptions,
  redrive,
  replay,
  resume,
} from '../../../src/ops/index.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runWorker } from '../../../src/worker/worker.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { asks, atEachRequest, precededBy, refused, unanswered } from '../../support/faults/wire.ts'
import { CONTINUE, openGroupedShop } from '../../support/setups/grouped-shop.ts'
import { fail, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const ANN = { by: 'ann', reason: 'a test' }
const ALL = { ...ANN, select: { all: true } } as const
const of = (handler: string) => ({ ...ANN, select: { handler } })
const HOLD = { handler: { onDeadLetter: 'hold' } } as const
const foreign = (source: string, id: string) => JSON.stringify({ specversion: '1.0', source, id, type: 'order.placed' })

describe('the out-of-order warning of `redrive`', () => {
  const warnings = async (shop: WiredShop, more = {}) => {
    const found: unknown[] = []
    await redrive(shop.system, { ...of('c/pay'), ...more, dryRun: true, onOutcome: (one) => found.push(one.overtaken) })
    return found
  }

  it.each([
    ['is shown if a later event of the group is unsent and could run first', { handler: CONTINUE }, 'yes'],
    ["is omitted if the dead letter blocks its group's later events", HOLD, undefined],
  ])('%s', async (_, options, warning) => {
    const shop = openWiredShop(options)
    await shop.order([1], 'g')
    await shop.write({ type: 'other', group: 'g' })
    expect(await warnings(shop)).toEqual([undefined])
    await shop.write({ group: 'g' })
    expect(await warnings(shop)).toEqual([warning])
  })

  it('is shown if the renamed handler has already handled a later event of the group', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order([1], 'g')
    shop.fix()
    shop.deploy({ names: ['charge'] })
    await shop.order([2], 'g')
    expect(await warnings(shop, { as: 'c/charge' })).toEqual(['yes'])
  })

  it('is omitted if the later event was rejected by its queue, and then discarded', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order([1], 'g')
    shop.relay.always(asks('SendMessage'), refused('InvalidMessageContents'))
    const [id] = await shop.order([2], 'g')
    expect(await discard(shop.system, { ...ANN, select: { ids: [id] } })).toMatchObject({ done: 1 })
    expect(await warnings(shop)).toEqual([undefined])
  })

  it('says "unknown" if the group has too many later events to look up', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order([1], 'g')
    for (const _ of upTo(199)) await shop.write({ type: 'other', group: 'g' })
    expect(await warnings(shop)).toEqual([undefined])
    for (const _ of upTo(2)) await shop.write({ type: 'other', group: 'g' })
    expect(await warnings(shop)).toEqual(['unknown'])
  })

  it('says "unknown" for a FIFO message that did not come from the outbox', async () => {
    const shop = openWiredShop()
    await shop.order([1])
    shop.send(foreign('/billing', '17'), 'g')
    await shop.run()
    expect((await warnings(shop)).sort()).toEqual(['unknown', undefined])
  })
})

it('`replay` refuses to replay a group that is blocked by a dead letter', async () => {
  const shop = openWiredShop(HOLD)
  shop.failOnly('pay 2')
  await shop.order([1, 2], 'g')
  const again = (more: Partial<ReplayOptions>) =>
    replay(shop.system, { ...ANN, source: 'shop', handlers: ['c/pay'], ...more })
  await expect(again({ group: 'g' })).rejects.toThrow('c/pay holds group g')
  await expect(again({ onEstimate: () => true })).rejects.toThrow('c/pay holds group g')
  expect(await again({ group: 'other' })).toMatchObject({ whole: true })
  shop.fix()
  await redrive(shop.system, ALL)
  await shop.run()
  await again({ group: 'g' })
  await shop.run()
  expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 1', 'pay 2'])
})

it('replayed events stay in order while a dead letter blocks their group', async () => {
  const shop = openWiredShop(HOLD)
  shop.failOnly('pay 2')
  await shop.order([1], 'g')
  for (const key of ['2', '3']) await shop.write({ key, group: 'g' })
  await shop.relayPending()
  await replay(shop.system, { ...ANN, source: 'shop', handlers: ['c/pay'], group: 'g' })
  await shop.run()
  shop.fix()
  await redrive(shop.system, ALL)
  await shop.run()
  expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 1', 'pay 2', 'pay 3'])
  expect((await listDeadLetters(shop.system)).items).toEqual([])
})

it("discarding one handler's dead letter does not drop the event for another handler", async () => {
  const shop = openGroupedShop(
    [
      ['placed', 'pay'],
      ['placed', 'mail', CONTINUE],
    ],
    ['pay 1', 'mail 2'],
  )
  await shop.play('placed', 'placed')
  const id = shop.id(2)
  expect(await discard(shop.system, { ...ANN, select: { ids: [id] } })).toMatchObject({ done: 1 })
  shop.failing.clear()
  await redrive(shop.system, ALL)
  await shop.run()
  expect(shop.done).toEqual(['mail 1', 'pay 1', 'pay 2'])
})

describe('a dead letter from a polling worker', () => {
  const openWithDeadRow = async (...names: string[]) => {
    const shop = openWiredShop()
    const table = { client: shop.direct.dynamo, tableName: shop.system.outboxTable, clock: shop.clock }
    await createOutbox({ ...table, delivery: 'worker' }).transact({
      events: [{ source: 'shop', type: 'order.placed', key: '1', data: {} }],
    })
    const stop = new AbortController()
    const logger = { info: () => {}, warn: () => {}, error: () => stop.abort() }
    await runWorker({
      ...table,
      source: 'shop',
      name: 'w',
      handlers: names.map((name) =>
        on('order.placed', name, (event, ctx) => fail({ handler: name, event, ctx }), { maxAttempts: 1 }),
      ),
      ledger: createLedger({ ...table, tableName: shop.ledgerTable }),
      signal: stop.signal,
      logger,
    })
    return shop
  }

  it('cannot be discarded for just one handler if two handlers failed', async () => {
    const { system } = await openWithDeadRow('pay', 'mail')
    for (const [handler, length] of Object.entries({ w: 1, 'w/pay': 1, 'w/mail': 1, 'w/ship': 0, c: 0 }))
      for (const page of [{}, { limit: 5 }])
        expect((await listDeadLetters(system, { select: { handler }, ...page })).items, handler).toHaveLength(length)
    expect(await discard(system, of('w/pay'))).toMatchObject({ done: 0, kept: 1 })
    expect(await redrive(system, of('w/pay'))).toMatchObject({ done: 1 })
  })

  it('can be discarded with a handler filter if only that handler failed', async () => {
    expect(await discard((await openWithDeadRow('pay')).system, of('w/pay'))).toMatchObject({ done: 1 })
  })

  const statesIn = ({ rows }: WiredShop) => rows.items().flatMap(({ closed, status }) => closed?.S ?? status?.S ?? [])

  it.each([
    ['fails', refused('Error')],
    ['loses its response', unanswered],
  ])('is fully discarded by rerunning `discard` after an AWS request %s', async (_, fault) => {
    await atEachRequest(
      () => openWithDeadRow('pay', 'mail'),
      ({ operator }) => operator,
      async ({ system, operator }) => {
        await discard(system, ALL)
        expect(operator.requests.map(({ action }) => action)).toContain('TransactWriteItems')
      },
      async (shop, match, where) => {
        expect(statesIn(shop)).toEqual(['dead', 'dead'])
        shop.operator.once(match, fault)
        await discard(shop.system, ALL).catch(() => {})
        await discard(shop.direct, ALL)
        expect(statesIn(shop), where).toEqual(['discarded', 'discarded'])
        expect((await listDeadLetters(shop.direct)).items).toEqual([])
      },
    )
  })

  it.each<[string, number, (shop: WiredShop) => unknown]>([
    [
      'another program wrote its outbox row',
      2,
      ({ outboxRows }) => outboxRows.items().map(({ id: _, v: __, ...row }) => outboxRows.put(row)),
    ],
    [
      'it has more handlers than fit into one transaction',
      101,
      ({ rows }) => {
        const dead = rows.items().find(({ status }) => status?.S === 'dead')
        for (let n = 0; n < 99; n++) rows.put({ ...dead, sk: { S: `w/more-${n}` } })
      },
    ],
    [
      'one of its ledger rows changes concurrently',
      2,
      ({ rows, operator }) => {
        const change = async () =>
          rows.items().map((row) => row['status'] && rows.put({ ...row, changed: { N: '1' }, token: { S: 'other' } }))
        operator.once(asks('TransactWriteItems'), precededBy(change))
      },
    ],
  ])('is discarded for every handler even if %s', async (_, handlers, prepare) => {
    const shop = await openWithDeadRow('pay', 'mail')
    prepare(shop)
    shop.operator.always(({ action, text }) => /Update|Write/.test(action) && text.includes('K#shop/1'), unanswered)
    await discard(shop.system, ALL).catch(() => {})
    await discard(shop.system, ALL)
    expect(shop.rows.items().flatMap(({ closed, status }) => closed?.S ?? status?.S ?? [])).toEqual(
      Array(handlers).fill('discarded'),
    )
    expect((await listDeadLetters(shop.system)).items).toEqual([])
  })

  it('is not discarded if another operator redrives it concurrently', async () => {
    const shop = await openWithDeadRow('pay')
    const { operator, system } = shop
    operator.once(
      asks('TransactWriteItems'),
      precededBy(() => redrive(shop.direct, ALL)),
    )
    expect(await discard(system, ALL)).toMatchObject({ done: 0, kept: 1 })
    expect(statesIn(shop)).toEqual(['dead'])
  })

  it("makes `redrive` and `forget` warn if the worker's ledger table is not configured", async () => {
    const system = { ...(await openWithDeadRow('pay', 'mail')).system, consumers: [] }
    expect(String((await redrive(system, of('w/pay'))).unchecked)).toContain('which handlers gave up')
    expect(String((await forget(system, { source: 'shop', key: '1' }, ANN)).unchecked)).toContain(
      'ledger of its workers',
    )
  })
})

describe('`forget`', () => {
  it('--undelivered prevents a queued event from being handled', async () => {
    const shop = openWiredShop()
    shop.fix()
    await shop.write({ key: '1', data: 'secret' })
    await shop.relayPending()
    shop.skip(MINUTE)
    await forget(shop.system, { source: 'shop', key: '1' }, { ...ANN, undelivered: true })
    await shop.run()
    expect(shop.done).toEqual([])
    expect(shop.search('secret')).toEqual([])
  })

  it('needs only one extra ledger read in the consumer to check a delayed batch for erased events', async () => {
    const shop = openWiredShop()
    shop.fix()
    for (const id of ['1', '2', '3']) shop.send(foreign('/a', id))
    shop.skip(MINUTE)
    await shop.run()
    expect(shop.consumer.requests.filter(asks('BatchGetItem'))).toHaveLength(2)
  })

  it("does not cancel another source's event that has the same id", async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 2 } })
    const id = shop.clock.id()
    for (const source of ['/a', '/b']) {
      shop.send(foreign(source, id))
      await shop.run()
    }
    await forget(shop.system, { id }, { ...ANN, undelivered: true })
    shop.fix()
    await shop.run(MINUTE)
    expect(shop.done).toHaveLength(1)
    expect((await listDeadLetters(shop.system)).items).toEqual([])
  })

  const staysInQueueUntilHandled = async (shop: WiredShop, id: string) => {
    expect((await forget(shop.system, { id }, ANN)).remains).toMatchObject([{ where: 'queue' }])
    await shop.run(MINUTE)
    shop.send('another message')
    expect((await forget(shop.system, { id }, ANN)).remains).toBeUndefined()
    expect(shop.search('secret')).toEqual([])
  }

  it('reports data in the queue right after a paused handler is resumed', async () => {
    const shop = openWiredShop({ names: ['pay', 'mail'] })
    shop.fix()
    await pause(shop.system, { ...ANN, name: 'c/mail' })
    const [id] = await shop.order([1])
    await resume(shop.system, { name: 'c/mail' })
    await staysInQueueUntilHandled(shop, id)
  })

  it('reports data in the queue right after a redrive to a renamed handler', async () => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    shop.skip(20 * DAY)
    shop.deploy({ names: ['charge'] })
    await redrive(shop.system, { ...of('c/pay'), as: 'c/charge' })
    expect((await forget(shop.system, { id }, ANN)).remains).toMatchObject([{ where: 'queue' }])
    await shop.run(60 * MINUTE)
    expect((await forget(shop.system, { id }, ANN)).remains).toBeUndefined()
    expect(shop.search('secret')).toEqual([])
  })

  it('warns that a redriven message may still exist under a new SQS message id', async () => {
    const shop = openWiredShop({ decode: (body) => JSON.parse(body) })
    const idOfDead = async () => {
      await shop.run()
      return { id: (await listDeadLetters(shop.system)).items[0]?.id ?? '' }
    }
    shop.send('secret')
    const old = await idOfDead()
    await redrive(shop.system, ALL)
    await forget(shop.system, await idOfDead(), ANN)
    expect(shop.search('secret')).toEqual([])
    expect(String((await forget(shop.system, old, ANN)).unchecked)).toContain('it has a new id')
  })
})
