import { describe, expect, it } from 'vitest'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import type { NewEvent } from '../../../../src/event/event.ts'
import { pageKey } from '../../../../src/ledger/format/items.ts'
import { NEVER_EXPIRES } from '../../../../src/ledger/format/ledger-row.ts'
import { sampleRetention } from '../../../../src/ledger/store/dynamo-reads.ts'
import { type ForgetReport, forget, redrive, replay } from '../../../../src/ops/index.ts'
import { createSweeper } from '../../../../src/relay/sweep/sweeper.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { ANN, fail, openWiredShop, type Run, type WiredShop } from '../../../support/setups/wired-shop.ts'

const GROUP = { source: 'shop', group: 'zoë' }
const RELATED = { ...ANN, related: true }
const ALL = { ...RELATED, undelivered: true }
const UNDELIVERED = { ...ANN, undelivered: true }
const EVERY = { ...ANN, select: { all: true } } as const
const isComplete = ({ remains, unchecked }: ForgetReport) => remains === undefined && unchecked === undefined
const order = (more: Partial<NewEvent>): NewEvent => ({ source: 'shop', type: 'order.placed', data: 'secret', ...more })

/** Advances the clock and deletes the rows whose TTL has passed. Then sends and handles all events that are due. */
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

/**
 * Creates a shop whose handler commits the follow-up events that `effects` lists under the current event's key. It
 * throws for the key `dies`.
 */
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

describe('a timer that a handler set for 90 days ahead', () => {
  const forgetsReminder = async (shop: WiredShop) => {
    await pass(shop, 40 * DAY)
    await expect(forget(shop.system, GROUP, RELATED)).rejects.toMatchObject({ code: 'INVALID_USE' })
    await pass(shop, 3 * MINUTE)
    const report = await forget(shop.system, GROUP, ALL)
    expect(report.events).toContainEqual(expect.objectContaining({ key: 'reminder', undelivered: true }))
    expect(isComplete(report)).toBe(true)
    await pass(shop, 51 * DAY)
    expect(shop.runs.includes('pay reminder')).toEqual(false)
    expect(shop.search('secret')).toEqual([])
  }

  it("is erased by `forget --related` even after the ledger's usual 30-day TTL", async () => {
    const shop = reminding()
    await shop.order([1], 'zoë')
    await forgetsReminder(shop)
  })

  it('is erased by `forget --related` even if the parent event was a redriven dead letter', async () => {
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

  it("keeps the parent event's ledger row from expiring while that row stores a dead letter", async () => {
    const shop = reminding()
    const { handle } = shop
    shop.handle = fail
    const [id] = await shop.order([1], 'zoë')
    shop.handle = (run) => Promise.resolve(handle(run)).then(shop.crash)
    await redrive(shop.system, EVERY)
    await shop.run()
    expect(shop.rows.get(id, 'c/pay')).toMatchObject({ status: { S: 'done' }, expires: { N: String(NEVER_EXPIRES) } })
  })

  it('is erased by `forget --related` even if the parent event was replayed', async () => {
    const shop = reminding()
    await shop.order([1], 'zoë')
    shop.skip(HOUR)
    await replay(shop.system, { ...ANN, ...GROUP, handlers: ['c/pay'] })
    await shop.run()
    expect(shop.runs).toEqual(['pay 1', 'pay 1'])
    await forgetsReminder(shop)
  })

  it('is erased by `forget --related` even if the parent event was already erased', async () => {
    const shop = reminding()
    await shop.order([1], 'zoë')
    await forget(shop.system, GROUP, ANN)
    await forgetsReminder(shop)
  })

  it("keeps the parent event's ledger row until 30 days after the timer is due", async () => {
    const shop = reminding()
    const [id] = await shop.order([1], 'zoë')
    const expires = Math.floor((shop.clock.now() + 120 * DAY) / 1000)
    expect(shop.rows.get(id, 'c/pay')).toMatchObject({ expires: { N: String(expires) } })
    expect(await sampleRetention(shop.direct.dynamo, 'ledger-c')).toBe(30 * DAY)
  })
})

describe('`forget --related` after ledger rows have expired', () => {
  const uncheckedOn = async (shop: WiredShop, ref: Parameters<typeof forget>[1] = GROUP) =>
    (await forget(shop.system, ref, ALL)).unchecked?.join()
  const idOf = (shop: WiredShop, key: string) => shop.outboxRows.get(`K#shop/${key}`, '-')?.['id']?.S ?? 'no row'

  it("warns about a timer that the erased event's handler may have scheduled", async () => {
    const shop = reminding()
    const [id] = await shop.order([1], 'zoë')
    await pass(shop, 40 * DAY)
    shop.rows.delete(id, 'c/pay')
    for (const ref of [GROUP, { id }]) expect(await uncheckedOn(shop, ref)).toContain(idOf(shop, 'reminder'))
    expect(await forget(shop.system, GROUP, ANN)).not.toHaveProperty('unchecked')
    await forget(shop.system, { id: idOf(shop, 'reminder') }, UNDELIVERED)
    expect(await uncheckedOn(shop)).toBeUndefined()
  })

  it('warns about a timer that may be an indirect follow-up event', async () => {
    const shop = shopWith((now) => ({ 1: [{ key: '2' }], 2: [{ key: 'reminder', deliverAt: now + 90 * DAY }] }))
    await shop.order([1], 'zoë')
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toContain(idOf(shop, 'reminder'))
  })

  it("warns about a timer of an early page once that page's list of follow-up events has expired", async () => {
    const shop = openWiredShop()
    const events = [order({ key: 'reminder', deliverAt: shop.clock.now() + 90 * DAY })]
    shop.handle = ({ ctx }) => ctx.commit([], ctx.cursor === undefined ? { events, next: 2 } : {})
    const [id] = await shop.order([1], 'zoë')
    const plan = (ref: typeof GROUP) => forget(shop.system, ref, { ...ALL, dryRun: true })
    expect(await plan(GROUP)).not.toHaveProperty('unchecked')

    const pages = pageKey({ id, name: 'c/pay' }, '').pk
    for (const { pk, sk } of shop.rows.items()) if (pk?.S === pages) shop.rows.delete(pages, sk?.S)
    expect((await plan(GROUP)).unchecked?.join()).toContain(idOf(shop, 'reminder'))
    expect(await plan({ ...GROUP, group: 'nobody' })).not.toHaveProperty('unchecked')
  })

  it('warns about a dead letter that may be a follow-up event', async () => {
    const shop = shopWith(() => ({ 1: [{ key: 'dies' }] }))
    await shop.order([1], 'zoë')
    const id = idOf(shop, 'dies')
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toContain(id)
  })

  it('warns about a possible follow-up event that the relay could not send', async () => {
    const shop = shopWith(() => ({ 1: [{ key: 'refused' }] }))
    await shop.order([1], 'zoë')
    const { expires: _, ...row } = shop.outboxRows.get('K#shop/refused', '-') ?? {}
    shop.outboxRows.put({ ...row, shard: { S: 'd#0' } })
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toContain(idOf(shop, 'refused'))
  })

  it('does not warn about a dead letter that is older than the erased event', async () => {
    const shop = shopWith(() => ({ 1: [{ key: 'dies' }] }))
    await shop.order([1], 'zoë')
    await pass(shop, 40 * DAY)
    const [id] = await shop.order([2])
    await shop.write({ key: '3' })
    expect(await uncheckedOn(shop, { source: 'shop', key: '3' })).toBeUndefined()
    await pass(shop, 10 * DAY)
    expect(await uncheckedOn(shop, { id })).toBeUndefined()
  })

  it('ignores an unrelated event whose `causationid` header was set by the application', async () => {
    const shop = reminding()
    await shop.write({ key: 'own', deliverAt: shop.clock.now() + 90 * DAY, headers: { causationid: 'request-7' } })
    await shop.order([2], 'zoë')
    expect(await uncheckedOn(shop)).toBeUndefined()
    await pass(shop, 40 * DAY)
    expect(await uncheckedOn(shop)).toBeUndefined()
  })

  it('does not warn about follow-up events of another group or service', async () => {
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

describe('a timer that was rescheduled many times', () => {
  const timer = { source: 'shop', timer: 'draft' }
  /**
   * Sets a timer and reschedules it 20 times. With `older`, the canceled rows keep their payload, as in older releases.
   */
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

  it('is fully erased by `forget` of its latest event, without a table scan', async () => {
    const { shop, ref } = await moved()
    expect(isComplete(await forget(shop.system, ref, UNDELIVERED))).toBe(true)
    expect(shop.inTables('secret')).toEqual([])
  })

  it('leaves no payload in the table once it is canceled', async () => {
    const { shop } = await moved()
    await shop.outbox.transact({ cancels: [timer] })
    expect(shop.inTables('secret')).toEqual([])
  })

  it('by an older release needs `forget --scan` to erase its earlier payloads', async () => {
    const { shop, ref } = await moved({ older: true })
    const other = await shop.write({ timer: 'other', data: 'kept', deliverAt: shop.clock.now() + DAY })
    shop.outboxRows.put({ ...shop.outboxRows.get(`K#shop/${other}`, '-'), canceled: { S: 'a call' } })
    expect((await forget(shop.system, ref, UNDELIVERED)).unchecked).toEqual([expect.stringContaining('--scan')])
    const report = await forget(shop.system, ref, SCAN)
    expect(report.events?.length).toEqual(21)
    expect(isComplete(report)).toEqual(true)
    expect(shop.inTables('secret')).toEqual([])
    expect(shop.inTables('kept')).toEqual([shop.direct.outboxTable])
  })

  it('by an older release makes `forget` warn about its earlier payloads for 30 days', async () => {
    const { shop, move } = await moved({ older: true })
    await move()
    const ref = { source: 'shop', key: await move() }
    const plan = () => forget(shop.system, ref, { ...UNDELIVERED, dryRun: true })
    expect(await plan()).toHaveProperty('unchecked')
    await pass(shop, 31 * DAY)
    expect(await plan()).not.toHaveProperty('unchecked')
  })
})

it('a canceled scheduled event is still deduplicated after its payload is deleted', async () => {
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

describe('a recurring timer with a dead-lettered event', () => {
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

  it('keeps recurring if the dead letter is redriven 31 days later', async () => {
    const { redriveAfter } = await died()
    expect(await redriveAfter(31 * DAY)).toEqual(['scheduled', 'scheduled'])
  })

  it('stays canceled when the dead letter is redriven 300 days later', async () => {
    const { shop, redriveAfter } = await died()
    await shop.outbox.transact({ cancels: [timer] })
    expect(await redriveAfter(300 * DAY)).toEqual(['superseded'])
  })

  it('stays canceled after a redrive, even if it was canceled 31 days after the failure', async () => {
    const { shop, redriveAfter } = await died()
    await pass(shop, 31 * DAY)
    expect(await shop.outbox.transact({ cancels: [timer] })).toMatchObject({ cancels: [{ status: 'unknown' }] })
    expect(await redriveAfter(269 * DAY)).toEqual(['superseded'])
  })

  it('stays canceled after a redrive, even if the timer was rescheduled before it was canceled', async () => {
    const { shop, redriveAfter } = await died()
    await shop.write({ ...timer, deliverAt: shop.clock.now() + HOUR })
    await shop.outbox.transact({ cancels: [timer] })
    expect(await redriveAfter(31 * DAY)).toEqual(['superseded'])
  })
})
