import { describe, expect, it } from 'vitest'
import { findTimer } from '../../../src/ops/find/dynamo-timer.ts'
import { discardRelated, forget, listRows, replay, showEvent, showGroup, verify } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { asks, atEachRequest, precededBy } from '../../support/faults/wire.ts'
import { WHY } from '../../support/setups/wired-shop.ts'
import { GROUP, openWiredTimers, UNPAID, type WiredTimers } from '../../support/setups/wired-timers.ts'

const { group } = GROUP
const ERASE = { ...WHY, undelivered: true }
const hashes = (shop: WiredTimers) => shop.outboxRows.items().filter(({ hash }) => hash !== undefined)

describe.each([
  ['with a key', 'timer'],
  ['without a key', undefined],
])('a timer %s', (_, key) => {
  it('is shown and listed with its group, before and after it has fired', async () => {
    const shop = openWiredTimers()
    const id = await shop.setTimer({ key })
    const show = async () => showEvent(shop.system, (await findTimer(shop.system, UNPAID)) as { id: string })
    expect((await listRows(shop.system, { state: 'scheduled' })).rows).toMatchObject([{ id, group }])
    for (const view of [await show(), await showEvent(shop.system, { id })])
      expect(view).toMatchObject({ id, event: GROUP, row: { state: 'scheduled' } })

    await shop.fire()
    const fired = { id, event: { ...GROUP, sequence: expect.any(Number) }, row: { state: 'relayed' } }
    for (const view of [await show(), await showEvent(shop.system, { id })]) expect(view).toMatchObject(fired)
    expect((await showGroup(shop.system, GROUP)).events).toMatchObject([{ id }])
    expect((await listRows(shop.system, { state: 'scheduled' })).rows).toEqual([])
  })

  it('is found by `verify` if its message is lost, and is replayed in its group', async () => {
    const shop = openWiredTimers()
    const check = () => verify(shop.system, { onEstimate: () => true })
    await shop.order(['placed'], group)
    const id = await shop.setTimer({ key, deliverAt: shop.clock.now() + 2 * DAY })
    shop.skip(2 * DAY - MINUTE)
    expect(await check()).toMatchObject({ ok: true })

    shop.skip(MINUTE)
    await shop.sweep()
    await shop.relayPending()
    for (const { handle = '' } of shop.queue.receive(10)) shop.queue.delete(handle)
    shop.skip(DAY)
    const report = await check()
    expect([report.ok, JSON.stringify(report).includes(id)]).toEqual([false, true])

    await replay(shop.system, { ...GROUP, handlers: ['c/pay'], ...WHY })
    await shop.run(MINUTE)
    expect(shop.done).toEqual(['pay placed', 'pay placed', `pay ${key}`])
    expect(await check()).toMatchObject({ ok: true })
  })

  it.each(['scheduled', 'fired'])('that a handler has set is stopped by `discardRelated` once %s', async (when) => {
    const shop = openWiredTimers({ handler: { maxAttempts: 5 } })
    const deliverAt = shop.clock.now() + 30 * MINUTE
    const timer = { ...GROUP, ...UNPAID, type: 'order.placed', key, data: null, deliverAt }
    shop.handle = ({ event, ctx }) => event.key === 'placed' && ctx.commit([], { events: [timer] })
    const [id] = await shop.order(['placed'], group)
    expect(shop.scheduled()).toHaveLength(1)
    if (when === 'fired') {
      shop.skip(30 * MINUTE)
      await shop.sweep()
      await shop.relayPending()
    }

    await discardRelated(shop.system, { id }, WHY)
    await shop.fire()
    expect(shop.runs).toEqual(['pay placed'])
  })
})

describe('`forget` of a group', () => {
  it('erases its timers, which never fire, and spares all others', async () => {
    const shop = openWiredTimers()
    await shop.setTimer()
    await shop.setTimer({ key: undefined, timer: undefined, data: 'secret-timer!' })
    const others = Array.from({ length: 20 }, (_, n) => ({ key: `other-${n}`, timer: undefined, group: `g${n}` }))
    for (const other of [...others, { key: 'elsewhere', source: 'depot' }]) await shop.setTimer(other)

    await expect(forget(shop.system, GROUP, WHY)).rejects.toThrow(/--undelivered/)
    await forget(shop.system, GROUP, ERASE)
    await shop.fire()
    expect([shop.done.length, shop.groupRows(), shop.search('secret-timer!')]).toEqual([21, [], []])
  })

  it('erases a timer that has fired, and one that could not join the group', async () => {
    const shop = openWiredTimers()
    await shop.setTimer()
    await shop.fire()
    await shop.setTimer({ key: 'dead', group: 'numbered' })
    await shop.write({ group: 'numbered', sequence: 1 })
    await shop.fire()

    await forget(shop.system, GROUP, WHY)
    await forget(shop.system, { ...GROUP, group: 'numbered' }, WHY)
    expect([shop.search('secret-'), hashes(shop), await shop.listed()]).toEqual([[], [], []])
  })

  it('erases a timer that fires at any moment of the call', () =>
    atEachRequest(
      async () => {
        const shop = openWiredTimers()
        await shop.setTimer()
        shop.skip(30 * MINUTE)
        return shop
      },
      ({ operator }) => operator,
      (shop) => forget(shop.system, GROUP, ERASE),
      async (shop, match, where) => {
        shop.operator.once(
          match,
          precededBy(() => shop.wake()),
        )
        await forget(shop.system, GROUP, ERASE)
        await shop.fire()
        expect([shop.runs, shop.search('secret-'), hashes(shop)], where).toEqual([[], [], []])
      },
      asks('Describe'),
    ))
})
