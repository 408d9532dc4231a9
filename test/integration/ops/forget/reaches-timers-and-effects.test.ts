import { describe, expect, it } from 'vitest'
import type { NewEvent } from '../../../../src/event/event.ts'
import { sampleRetention } from '../../../../src/ledger/dynamo-reads.ts'
import { FOREVER } from '../../../../src/ledger/ledger-row.ts'
import { type ForgetReport, forget, redrive, replay } from '../../../../src/ops/index.ts'
import { createSqsPublisher } from '../../../../src/relay/publishers/sqs-publisher.ts'
import { createSweeper } from '../../../../src/relay/sweep/sweeper.ts'
import { ANN, DAY, fail, HOUR, MINUTE, openWiredShop, type Run, type WiredShop } from '../../../support/wired-shop.ts'

const GROUP = { source: 'shop', group: 'zoë' }
const RELATED = { ...ANN, related: true }
const ALL = { ...RELATED, undelivered: true }
const UNDELIVERED = { ...ANN, undelivered: true }
const EVERY = { ...ANN, select: { all: true } } as const
const isComplete = ({ remains, unchecked }: ForgetReport) => remains === undefined && unchecked === undefined
const order = (more: Partial<NewEvent>): NewEvent => ({ source: 'shop', type: 'order.placed', data: 'secret', ...more })

/** Lets the time pass, and deletes what DynamoDB would. Then sends and handles all that is due. */
async function pass(shop: WiredShop, ms: number): Promise<void> {
  const { clock, direct, queue } = shop
  shop.skip(ms)
  for (const table of [shop.rows, shop.outboxRows])
    for (const { pk, sk, expires } of table.items())
      if (Number(expires?.N) * 1000 <= clock.now()) table.delete(pk?.S ?? '', sk?.S)
  const routes = [{ to: createSqsPublisher({ client: direct.sqs, queueUrl: queue.url }) }]
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  await createSweeper({ client: direct.dynamo, tableName: direct.outboxTable, routes, clock, logger })(undefined, {
    getRemainingTimeInMillis: () => 20_000,
  })
  await shop.run()
}

/** The handler of each key in `effects` writes these events. `dies` fails. */
function shopWith(effects: (now: number) => Record<string, readonly Partial<NewEvent>[]>): WiredShop {
  const shop = openWiredShop()
  shop.handle = (run) =>
    run.event.key === 'dies'
      ? fail(run)
      : run.ctx.commit([], { events: (effects(shop.clock.now())[run.event.key ?? ''] ?? []).map(order) })
  return shop
}

const reminding = () =>
  shopWith((now) => ({
    1: [
      { key: 'soon', deliverAt: now + DAY },
      { key: 'reminder', deliverAt: now + 90 * DAY },
    ],
  }))

describe('a handler has set a timer for day 90', () => {
  const forgetsReminder = async (shop: WiredShop) => {
    await pass(shop, 40 * DAY)
    await expect(forget(shop.system, GROUP, RELATED)).rejects.toMatchObject({ code: 'INVALID_USE' })
    await pass(shop, 3 * MINUTE)
    const report = await forget(shop.system, GROUP, ALL)
    expect(report.events).toContainEqual(expect.objectContaining({ key: 'reminder', undelivered: true }))
    expect(isComplete(report)).toBe(true)
    await pass(shop, 51 * DAY)
    expect([shop.runs.includes('pay reminder'), shop.search('secret')]).toEqual([false, []])
  }

  it('`forget` of its group ends it on day 40', async () => {
    const shop = reminding()
    await shop.order([1], 'zoë')
    await forgetsReminder(shop)
  })

  it('also if the handler has set it in a redrive', async () => {
    const shop = reminding()
    const { handle } = shop
    shop.handle = fail
    await shop.order([1], 'zoë')
    shop.handle = handle
    await redrive(shop.system, EVERY)
    await shop.run()
    expect(await sampleRetention(shop.direct.dynamo, 'ledger-c')).toBeLessThanOrEqual(30 * DAY)
    await forgetsReminder(shop)
  })

  it('a row with a letter does not expire, if the process stops after that commit', async () => {
    const shop = reminding()
    const { handle } = shop
    shop.handle = fail
    const [id] = await shop.order([1], 'zoë')
    shop.handle = (run) => Promise.resolve(handle(run)).then(shop.crash)
    await redrive(shop.system, EVERY)
    await shop.run()
    expect(shop.rows.get(id, 'c/pay')).toMatchObject({ status: { S: 'done' }, expires: { N: String(FOREVER) } })
  })

  it('also after a replay', async () => {
    const shop = reminding()
    await shop.order([1], 'zoë')
    shop.skip(HOUR)
    await replay(shop.system, { ...ANN, ...GROUP, handlers: ['c/pay'] })
    await shop.run()
    expect(shop.runs).toEqual(['pay 1', 'pay 1'])
    await forgetsReminder(shop)
  })

  it('also after a `forget` without its effects', async () => {
    const shop = reminding()
    await shop.order([1], 'zoë')
    await forget(shop.system, GROUP, ANN)
    await forgetsReminder(shop)
  })

  it('the row of its cause expires 30 days after it, and does not lengthen the memory of the ledger', async () => {
    const shop = reminding()
    const [id] = await shop.order([1], 'zoë')
    const expires = Math.floor((shop.clock.now() + 120 * DAY) / 1000)
    expect(shop.rows.get(id, 'c/pay')).toMatchObject({ expires: { N: String(expires) } })
    expect(await sampleRetention(shop.direct.dynamo, 'ledger-c')).toBe(30 * DAY)
  })
})

describe('an effect that has outlived the row of a cause', () => {
  const uncheckedOn = async (shop: WiredShop, ref: Parameters<typeof forget>[1] = GROUP) =>
    (await forget(shop.system, ref, ALL)).unchecked?.join()
  const idOf = (shop: WiredShop, key: string) => shop.outboxRows.get(`K#shop/${key}`, '-')?.['id']?.S ?? 'no row'

  it('is reported: a timer whose cause an older version has handled', async () => {
    const shop = reminding()
    const [id] = await shop.order([1], 'zoë')
    await pass(shop, 40 * DAY)
    shop.rows.delete(id, 'c/pay')
    for (const ref of [GROUP, { id }]) expect(await uncheckedOn(shop, ref)).toContain(idOf(shop, 'reminder'))
    expect(await forget(shop.system, GROUP, ANN)).not.toHaveProperty('unchecked')
    await forget(shop.system, { id: idOf(shop, 'reminder') }, UNDELIVERED)
    expect(await uncheckedOn(shop)).toBeUndefined()
  })

  it('is reported: the timer of an effect', async () => {
    const shop = shopWith((now) => ({ 1: [{ key: '2' }], 2: [{ key: 'reminder', deliverAt: now + 90 * DAY }] }))
    await shop.order([1], 'zoë')
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toContain(idOf(shop, 'reminder'))
  })

  it('is reported: a dead letter', async () => {
    const shop = shopWith(() => ({ 1: [{ key: 'dies' }] }))
    await shop.order([1], 'zoë')
    const id = idOf(shop, 'dies')
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toContain(id)
  })

  it('is reported: a dead row', async () => {
    const shop = shopWith(() => ({ 1: [{ key: 'refused' }] }))
    await shop.order([1], 'zoë')
    const { expires: _, ...row } = shop.outboxRows.get('K#shop/refused', '-') ?? {}
    shop.outboxRows.put({ ...row, shard: { S: 'd#0' } })
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toContain(idOf(shop, 'refused'))
  })

  it('is not reported for an event that is younger', async () => {
    const shop = shopWith(() => ({ 1: [{ key: 'dies' }] }))
    await shop.order([1], 'zoë')
    await pass(shop, 40 * DAY)
    const [id] = await shop.order([2])
    await shop.write({ key: '3' })
    expect(await uncheckedOn(shop, { source: 'shop', key: '3' })).toBeUndefined()
    await pass(shop, 10 * DAY)
    expect(await uncheckedOn(shop, { id })).toBeUndefined()
  })

  it('is none if no handler wrote it, although it has a `causationid`', async () => {
    const shop = reminding()
    await shop.write({ key: 'own', deliverAt: shop.clock.now() + 90 * DAY, headers: { causationid: 'request-7' } })
    await shop.order([2], 'zoë')
    expect(await uncheckedOn(shop)).toBeUndefined()
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toBeUndefined()
  })

  it('is none if its causes lead to another group, or to another service', async () => {
    const shop = reminding()
    await shop.order([1], 'other')
    await pass(shop, 40 * DAY)
    const foreign = { specversion: '1.0', id: 'x', source: 'crm', type: 'order.placed', causationid: 'elsewhere' }
    shop.handle = fail
    shop.send(JSON.stringify(foreign))
    await shop.run()
    expect(await uncheckedOn(shop)).toBeUndefined()
  })
})

describe('a timer that was moved 20 times', () => {
  const timer = { source: 'shop', timer: 'draft' }
  /** `older`: leaves the table as a version that keeps the data of a canceled event. */
  async function moved({ older = false } = {}) {
    const shop = openWiredShop()
    const { outboxRows } = shop
    const bodies = new Map()
    const move = async () => {
      const id = await shop.write({ ...timer, data: 'secret', deliverAt: shop.clock.now() + 90 * DAY })
      bodies.set(id, outboxRows.get(`K#shop/${id}`, '-')?.['body'])
      return id
    }
    for (let n = 0; n < 20; n++) await move()
    const id = await move()
    for (const { dataUntil: _, ...item } of older ? outboxRows.items() : [])
      outboxRows.put({ ...item, ...(item['id'] && { body: bodies.get(item['id'].S) }) })
    return { shop, move, ref: { source: 'shop', key: id } }
  }
  const SCAN = { ...UNDELIVERED, onEstimate: () => true }

  it('has no data after `forget` of its last event, which needs no scan', async () => {
    const { shop, ref } = await moved()
    expect(isComplete(await forget(shop.system, ref, UNDELIVERED))).toBe(true)
    expect(shop.inTables('secret')).toEqual([])
  })

  it('has no data once it is cleared', async () => {
    const { shop } = await moved()
    await shop.outbox.transact({ cancels: [timer] })
    expect(shop.inTables('secret')).toEqual([])
  })

  it('by an older version is reported, and a scan erases it and no other timer', async () => {
    const { shop, ref } = await moved({ older: true })
    const other = await shop.write({ timer: 'other', data: 'kept', deliverAt: shop.clock.now() + DAY })
    shop.outboxRows.put({ ...shop.outboxRows.get(`K#shop/${other}`, '-'), canceled: { S: 'a call' } })
    expect((await forget(shop.system, ref, UNDELIVERED)).unchecked).toEqual([expect.stringContaining('--scan')])
    const report = await forget(shop.system, ref, SCAN)
    expect([report.events?.length, isComplete(report)]).toEqual([21, true])
    expect([shop.inTables('secret'), shop.inTables('kept')]).toEqual([[], [shop.direct.outboxTable]])
  })

  it('by an older version, and then by this one, is reported for 30 days', async () => {
    const { shop, move } = await moved({ older: true })
    await move()
    const ref = { source: 'shop', key: await move() }
    const plan = () => forget(shop.system, ref, { ...UNDELIVERED, dryRun: true })
    expect(await plan()).toHaveProperty('unchecked')
    await pass(shop, 31 * DAY)
    expect(await plan()).not.toHaveProperty('unchecked')
  })
})

it('a canceled key has no data, and its event is still recognized as a duplicate', async () => {
  const shop = openWiredShop()
  const later = (key: string, data = 'secret') => order({ key, data, deliverAt: shop.clock.now() + DAY })
  await shop.outbox.transact({ events: [later('written first')] })
  await shop.outbox.transact({ cancels: ['written first', 'canceled first'].map((key) => ({ source: 'shop', key })) })
  await shop.outbox.transact({ events: [later('canceled first')] })
  expect(shop.inTables('secret')).toEqual([])
  for (const key of ['written first', 'canceled first']) {
    expect(await shop.outbox.transact({ events: [later(key)] })).toMatchObject({ events: [{ state: 'canceled' }] })
    await expect(shop.outbox.transact({ events: [later(key, 'other')] })).rejects.toMatchObject({
      code: 'EVENT_CONFLICT',
    })
  }
})

describe('a timer that sets itself has died', () => {
  const timer = { source: 'shop', timer: 'check' }
  async function died() {
    const shop = openWiredShop()
    await shop.write({ ...timer, deliverAt: shop.clock.now() + HOUR })
    await pass(shop, HOUR)
    const states: unknown[] = []
    shop.handle = async ({ ctx }: Run) => {
      const { events } = await ctx.commit([], { events: [order({ ...timer, deliverAt: shop.clock.now() + HOUR })] })
      states.push(events[0]?.state)
    }
    const redriveAfter = async (ms: number) => {
      await pass(shop, ms)
      await redrive(shop.system, EVERY)
      await shop.run()
      await pass(shop, HOUR)
      return states
    }
    return { shop, redriveAfter }
  }

  it('and fires again after a redrive on day 31', async () => {
    const { redriveAfter } = await died()
    expect(await redriveAfter(31 * DAY)).toEqual(['waiting', 'waiting'])
  })

  it('and stays cleared after a redrive on day 300, if it was cleared meanwhile', async () => {
    const { shop, redriveAfter } = await died()
    await shop.outbox.transact({ cancels: [timer] })
    expect(await redriveAfter(300 * DAY)).toEqual(['superseded'])
  })

  it('and stays cleared after a redrive on day 300, if it was cleared after its pointer had expired', async () => {
    const { shop, redriveAfter } = await died()
    await pass(shop, 31 * DAY)
    expect(await shop.outbox.transact({ cancels: [timer] })).toMatchObject({ cancels: [{ status: 'unknown' }] })
    expect(await redriveAfter(269 * DAY)).toEqual(['superseded'])
  })

  it('and stays cleared if it was set again before that', async () => {
    const { shop, redriveAfter } = await died()
    await shop.write({ ...timer, deliverAt: shop.clock.now() + HOUR })
    await shop.outbox.transact({ cancels: [timer] })
    expect(await redriveAfter(31 * DAY)).toEqual(['superseded'])
  })
})
