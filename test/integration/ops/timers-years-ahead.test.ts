import { describe, expect, it } from 'vitest'
import { discardRelated, forget, replay, showEvent, verify } from '../../../src/ops/index.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { WHY } from '../../support/setups/wired-shop.ts'
import { GROUP, openWiredTimers, UNPAID, type WiredTimers } from '../../support/setups/wired-timers.ts'

const YEAR = 365 * DAY

/** Lets the time pass, with all that TTL deletes in it. Then fires and delivers what is due. */
async function pass(shop: WiredTimers, ms: number): Promise<void> {
  shop.skip(ms)
  for (const table of [shop.outboxRows, shop.rows])
    for (const { pk, sk, expires } of table.items())
      if (Number(expires?.N) * 1000 < shop.clock.now()) table.delete(pk?.S ?? '', sk?.S ?? '')
  await shop.sweep()
  await shop.run(HOUR)
}

it('`deliverAt` can be ten calendar years ahead, but not eleven', async () => {
  const shop = openWiredTimers()
  const now = Temporal.Instant.fromEpochMilliseconds(shop.clock.now()).toZonedDateTimeISO('UTC')
  await shop.setTimer({ deliverAt: now.add({ years: 10 }) })
  await expect(shop.setTimer({ key: 'later', deliverAt: now.add({ years: 11 }) })).rejects.toThrow(
    'events[0].deliverAt must be at most ten years ahead',
  )
  expect(shop.scheduled()).toHaveLength(1)
})

describe.each([
  ['with a group', GROUP.group],
  ['without a group', undefined],
])('a timer nine years ahead, %s,', (_, group) => {
  /** The consumer has run once, and then gets nothing until the timer fires. */
  async function open(): Promise<{ shop: WiredTimers; id: string }> {
    const shop = openWiredTimers()
    await shop.order(['placed'], group)
    shop.runs.length = 0
    return { shop, id: await shop.setTimer({ group, deliverAt: shop.clock.now() + 9 * YEAR }) }
  }
  const check = (shop: WiredTimers) => verify(shop.system, { onEstimate: () => true })

  it('fires once and not early, and keeps its key', async () => {
    const { shop, id } = await open()
    await pass(shop, 9 * YEAR - DAY)
    expect(await shop.setTimer({ group, deliverAt: shop.clock.now() + DAY })).toBe(id)
    expect([shop.runs, (await check(shop)).ok]).toEqual([[], true])

    await pass(shop, DAY)
    expect(await shop.setTimer({ group })).toBe(id)
    await pass(shop, DAY)
    expect([shop.runs, (await check(shop)).ok]).toEqual([['pay timer'], true])
    expect((await showEvent(shop.system, { id }))?.event?.group).toBe(group)
  })

  it('can be moved after eight years', async () => {
    const { shop } = await open()
    await pass(shop, 8 * YEAR)
    await shop.setTimer({ group, key: 'moved', deliverAt: shop.clock.now() + 9 * YEAR })
    await pass(shop, 2 * YEAR)
    expect(shop.runs).toEqual([])
    await pass(shop, 7 * YEAR)
    expect(shop.runs).toEqual(['pay moved'])
  })

  it.each([UNPAID, { source: 'shop', key: 'timer' }])('can be canceled after eight years as %o', async (cancel) => {
    const { shop } = await open()
    await pass(shop, 8 * YEAR)
    expect((await shop.outbox.transact({ cancels: [cancel] })).cancels).toMatchObject([{ status: 'canceled' }])
    await pass(shop, YEAR)
    expect([shop.runs, shop.scheduled()]).toEqual([[], []])
  })

  it.each([0, 8])('can be erased after %i years', async (years) => {
    const { shop, id } = await open()
    await pass(shop, years * YEAR)
    await forget(shop.system, { id }, { ...WHY, undelivered: true, onEstimate: () => true })
    expect(shop.inTables('secret-timer!')).toEqual([])
    await pass(shop, (9 - years) * YEAR)
    expect([shop.runs, shop.search('secret-timer!')]).toEqual([[], []])
  })

  it('is erased with the event whose handler has set it eight years before', async () => {
    const shop = openWiredTimers()
    const timer = { ...UNPAID, type: 'order.placed', group, data: 'secret-timer!' }
    shop.handle = ({ ctx }) => ctx.commit([], { events: [{ ...timer, deliverAt: shop.clock.now() + 9 * YEAR }] })
    const [id] = await shop.order(['placed'], group)
    await pass(shop, 8 * YEAR)
    await forget(shop.system, { id }, { ...WHY, related: true, undelivered: true, onEstimate: () => true })
    await pass(shop, YEAR)
    expect([shop.runs, shop.search('secret-timer!')]).toEqual([['pay placed'], []])
  })

  it.each([0, 8])('can be discarded after %i years', async (years) => {
    const { shop, id } = await open()
    await pass(shop, years * YEAR)
    expect(await discardRelated(shop.system, { id }, { ...WHY, onEstimate: () => true })).toMatchObject({
      stopped: true,
    })
    await pass(shop, (9 - years) * YEAR)
    expect([shop.runs, shop.scheduled(), await shop.listed()]).toEqual([[], [], []])
  })

  it('does not run under a new name of its handler, if it was discarded for the old one', async () => {
    const { shop, id } = await open()
    await discardRelated(shop.system, { id }, { ...WHY, onEstimate: () => true })
    shop.deploy({ names: ['charge'] })
    await shop.order(['other'])
    await pass(shop, 5 * YEAR)
    shop.deploy({ names: ['charge'] })
    await pass(shop, 4 * YEAR)
    expect([shop.runs, shop.scheduled()]).toEqual([['charge other'], []])
  })

  it('is found by `verify` if its message is lost, and can be replayed', async () => {
    const { shop, id } = await open()
    await pass(shop, 9 * YEAR - DAY)
    shop.skip(DAY)
    await shop.sweep()
    await shop.relayPending()
    for (const { handle = '' } of shop.queue.receive(10)) shop.queue.delete(handle)
    shop.skip(DAY)
    const report = await check(shop)
    expect([report.ok, JSON.stringify(report).includes(id)]).toEqual([false, true])

    await replay(shop.system, { ...WHY, events: [{ id }], handlers: ['c/pay'], missing: true, onEstimate: () => true })
    await shop.run(HOUR)
    expect([shop.runs, (await check(shop)).ok]).toEqual([['pay timer'], true])
  })
})

it('`discard` takes precautions only for the handlers of the last 400 days', async () => {
  const shop = openWiredTimers()
  for (const name of ['first', 'second', 'third', 'fourth']) {
    await pass(shop, 300 * DAY)
    shop.deploy({ names: ['pay', name] })
    await shop.order([name])
  }

  const id = await shop.setTimer()
  await discardRelated(shop.system, { id }, { ...WHY, onEstimate: () => true })
  const closed = shop.rows.items().flatMap(({ pk, sk }) => (pk?.S === id ? (sk?.S?.match(/c\/\w+/) ?? []) : []))
  expect(closed.sort()).toEqual(['c/fourth', 'c/pay', 'c/third'])
})

describe('a handler whose name was last used two years ago is new, so `verify`', () => {
  async function addAgain(): Promise<WiredTimers> {
    const shop = openWiredTimers()
    const run = async (names: string[], key: string, ms: number): Promise<void> => {
      shop.deploy({ names })
      await shop.order([key])
      await pass(shop, ms)
    }
    await run(['pay', 'mail'], 'first', DAY)
    await run(['pay', 'ship'], 'second', YEAR)
    await run(['pay', 'ship'], 'third', YEAR)
    await run(['pay', 'ship'], 'before', DAY)
    await run(['pay', 'ship', 'mail'], 'added', DAY)
    return shop
  }
  const lost = async (shop: WiredTimers) =>
    (await verify(shop.system, { onEstimate: () => true })).events.map(({ key, handlers }) => `${key} ${handlers}`)

  it('does not report the events from before its return', async () => {
    expect(await lost(await addAgain())).toEqual([])
  })

  it('reports what it misses after a rollback', async () => {
    const shop = await addAgain()
    shop.deploy({ names: ['pay', 'ship'] })
    await shop.order(['missed'])
    await pass(shop, DAY)
    expect(await lost(shop)).toEqual(['missed c/mail'])
  })
})
