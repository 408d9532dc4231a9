import { describe, expect, it } from 'vitest'
import { idOf, untilSent } from './harness/incidents.ts'
import { eventOf, MINUTE, openShop, REMINDER_MS, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

/** Takes a backup between transactions, because it would have only a part of one that is in progress. */
async function backUp(shop: Shop, table: string) {
  for (;;) {
    const effects = shop.record.effects.length
    await shop.pass(5000, 0)
    const items = shop.table(table).items()
    await shop.pass(5000, 0)
    if (shop.record.effects.length === effects) return { items, effects }
  }
}

describe.each(SEEDS)('restoring the outbox table (seed %i)', (seed) => {
  /** Plays the first three steps, with a backup that is 17 minutes old. Returns the timers that are lost. */
  async function restore() {
    const shop = openShop(seed)
    const page = await shop.read('operate/restore.md#restore-the-outbox-table')
    const setMappings = (isEnabled: boolean) =>
      shop.deploy({ consumers: { shop: { isEnabled }, shipping: { isEnabled } } })
    await shop.start()
    const { items: backup } = await backUp(shop, 'outbox')
    await shop.pass(13 * MINUTE)
    await shop.pass(4 * MINUTE)

    page.says('disable the event source mappings of all consumers')
    shop.traffic.isOn = false
    await setMappings(false)
    shop.table('restored', 'outbox', backup)
    await shop.deploy({ outboxTable: 'restored' })
    const unfired = shop
      .table('outbox')
      .items()
      .filter(({ shard }) => shard?.S?.startsWith('t#'))
    const isLost = (id: string) => unfired.some((row) => row.id?.S === id) && !backup.some((row) => row.id?.S === id)
    const lost = shop.written.filter(({ id }) => isLost(id))
    expect(lost).not.toEqual([])
    shop.traffic.isOn = true
    await setMappings(true)
    return { shop, page, lost }
  }

  it('has each effect once, if the timers are set again', async () => {
    const { shop, page, lost } = await restore()
    page.says('Set each [recurring timer](../guides/timers.md#recurring-timers) again')
    await shop.perform(() => shop.publish(shop.app.stockCheck(100)))
    page.says('Write the lost ones again from your own data')
    const timers = lost.map(({ type, name, n, at }) => eventOf(type, { name, n }, { deliverAt: at + REMINDER_MS }))
    await shop.perform(() => shop.publish(...timers))
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('otherwise loses timers, and neither `status` nor `verify` notices', async () => {
    const { shop, page, lost } = await restore()
    page.says('Neither they nor `verify` know of events that the backup lacks')
    expect(await shop.redriveAndFinish()).toEqual({
      stuck: ['the recurring timer'],
      never: lost.map(({ name }) => `remind ${name}`),
    })
  })
})

describe.each(SEEDS)('restoring a ledger (seed %i)', (seed) => {
  const paid = (order: Order, key?: string) => eventOf('order.paid', order, { source: 'billing', key })
  const handlersWith = (app: Shop['app'], followUps: (order: Order) => ReturnType<typeof paid>[]) => [
    app.charge('charge', { followUps }),
    app.confirm(),
    app.remind(),
    app.checkStock(),
  ]

  /** Returns the audit, and the orders that were charged between the backup and the restore. */
  async function restore(shop: Shop, { omitsFollowUps = false, purges = true }) {
    const { app, record, traffic } = shop
    const page = await shop.read('operate/restore.md#restore-a-ledger')
    const repair = await shop.read('operate/lost-events.md#after-a-queue-was-purged')
    await shop.start()
    const backup = await backUp(shop, 'shop-ledger')
    await shop.place('own', 'redone')
    app.refused.add('confirm unwanted')
    await shop.place(undefined, 'unwanted')
    await untilSent(shop)
    await shop.pass(MINUTE)
    await shop.type(`discard ${idOf(shop, 'unwanted')} --reason test --yes`)
    record.owed.delete('confirm unwanted')
    app.refused.delete('confirm unwanted')
    await shop.pass(15 * MINUTE)

    page.says("Disable the consumer's event source mapping")
    await shop.deploy({ consumers: { shop: { isEnabled: false } } }, { orders: 4 })
    await shop.place('own', 'queued')
    await untilSent(shop)
    page.says('Restore the tables that the handlers write to the same point in time')
    shop.table('restored', 'ledger', backup.items)
    const since = record.effects.splice(backup.effects)
    record.effects.push(...since.filter(({ effect }) => effect === 'prepare-parcel'))
    const charged = since.filter(({ effect }) => effect === 'charge').map(({ name }) => name)
    page.says('leave them out for work that they have done before')
    const handlers = handlersWith(app, (order) => (charged.includes(order.name) ? [] : [paid(order)]))
    await shop.deploy(
      { consumers: { shop: { ledgerTable: 'restored', ...(omitsFollowUps && { handlers }) } } },
      { orders: 4 },
    )
    if (purges) {
      page.says("Purge the consumer's queue, and wait a minute")
      traffic.isOn = false
      await untilSent(shop)
      shop.queuesOf('shop').queue.purge()
      await shop.pass(MINUTE)
    }
    page.says('(lost-events.md#after-a-queue-was-purged)')
    await repair.next('verify --after-seconds 0 --repair --yes', 1)
    page.says('needs [`discard --related`]')
    await shop.type('discard shop unwanted --related --handler shop/confirm --reason test --yes')
    traffic.isOn = true
    await shop.deploy({ consumers: { shop: { isEnabled: true } } }, { orders: 4 })
    const audit = await shop.redriveAndFinish()
    expect(record.effects.map(({ text }) => text)).not.toContain('confirm unwanted')
    return { audit, charged }
  }

  it('has each effect once and in order, if follow-up events have keys', async () => {
    const shop = openShop(seed, (app) => ({
      consumers: { shop: { handlers: handlersWith(app, (order) => [paid(order, order.name)]) } },
    }))
    expect((await restore(shop, {})).audit).toEqual({})
  })

  it('has each effect once and in order, if the handler leaves out follow-up events without keys', async () => {
    expect((await restore(openShop(seed), { omitsFollowUps: true })).audit).toEqual({})
  })

  it('otherwise repeats those events, and breaks the order unless the queue is purged', async () => {
    const { audit, charged } = await restore(openShop(seed), { purges: false })
    expect({ ...audit, twice: audit.twice?.toSorted() }).toEqual({
      twice: charged.map((name) => `prepare-parcel ${name}`).sort(),
      late: expect.arrayContaining(['charge redone', 'confirm redone']),
    })
  })
})
