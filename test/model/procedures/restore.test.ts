import { describe, expect, it } from 'vitest'
import type { Handler } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { idOf, untilSent } from './harness/incidents.ts'
import { eventOf, openShop, REMINDER_MS, SEEDS, type Shop } from './harness/shop.ts'
import type { DeployedConsumer, Order } from './harness/stack.ts'
import { openMove } from './moving.ts'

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

const [SEED = 1] = SEEDS
const LEDGER = 'operate/restore.md#restore-a-ledger'
const REPAIR = 'verify --after-seconds 0 --repair'
const nothing = async (): Promise<void> => {}

/** What a test does before the backup, between the backup and the restore, and in the restored table. */
type Hooks = Partial<Record<'before' | 'meanwhile' | 'repeat', () => Promise<unknown>>>

describe('restoring the outbox table', () => {
  /** `deployed` runs when the stack uses the restored table, but before anything is started again. */
  type OutboxHooks = Hooks & { readonly deployed?: () => Promise<unknown> }

  /** Plays the first seven steps, with a backup that is 17 minutes old. Returns the timers that are lost. */
  async function restore(
    shop: Shop,
    { before = nothing, meanwhile = nothing, repeat = nothing, deployed = nothing }: OutboxHooks = {},
    stopsSweeper = true,
  ) {
    const page = await shop.read('operate/restore.md#restore-the-outbox-table')
    const setRunning = (isEnabled: boolean) =>
      shop.deploy({
        hasSweeper: isEnabled || !stopsSweeper,
        consumers: { shop: { isEnabled }, shipping: { isEnabled } },
      })
    await shop.start()
    await before()
    const { items: backup } = await backUp(shop, 'outbox')
    await meanwhile()
    await shop.pass(13 * MINUTE)
    await shop.pass(4 * MINUTE)

    page.says('disable the event source mappings of all consumers')
    shop.traffic.isOn = false
    page.says("Disable the sweeper's schedule")
    await setRunning(false)
    page.says('Then wait two minutes')
    await shop.pass(2 * MINUTE)
    shop.table('restored', 'outbox', backup)
    await repeat()
    await shop.deploy({ outboxTable: 'restored' })
    await deployed()
    const unfired = shop
      .table('outbox')
      .items()
      .filter(({ shard }) => shard?.S?.startsWith('t#'))
    const isLost = (id: string) => unfired.some((row) => row.id?.S === id) && !backup.some((row) => row.id?.S === id)
    const lost = shop.written.filter(({ id }) => isLost(id))
    expect(lost).not.toEqual([])
    shop.traffic.isOn = true
    page.says("Enable the sweeper's schedule by hand")
    await setRunning(true)
    return { shop, page, lost }
  }

  it.each(SEEDS)('has each effect once, if the timers are set again (seed %i)', async (seed) => {
    const { shop, page, lost } = await restore(openShop(seed))
    page.says('Set each recurring timer again')
    await shop.perform(() => shop.publish(shop.app.stockCheck(100)))
    page.says('Write the lost ones again from your own data')
    const timers = lost.map(({ type, name, n, at }) => eventOf(type, { name, n }, { deliverAt: at + REMINDER_MS }))
    await shop.perform(() => shop.publish(...timers))
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('otherwise loses timers, and neither `status` nor `verify` notices', async () => {
    const { shop, lost } = await restore(openShop(SEED))
    expect(await shop.redriveAndFinish()).toEqual({
      stuck: ['the recurring timer'],
      never: lost.map(({ name }) => `remind ${name}`),
    })
  })

  it.each([
    ['fires no canceled or moved timer, if they are changed in the new table first', true, []],
    ['otherwise fires both before they can be changed', false, ['remind canceled', 'remind moved']],
  ])('%s', async (_, repeats, fired) => {
    const shop = openShop(SEED)
    const timer = (name: string, ms: number) =>
      eventOf('order.reminder', { name, n: 0 }, { timer: name, deliverAt: shop.now() + ms })
    const change = (outboxTable: string) => () =>
      shop.perform(() =>
        shop
          .outboxFor(shop.simulator.spawn('writer'), { ...shop.stack(), outboxTable })
          .transact({ events: [timer('moved', DAY)], cancels: [{ source: 'shop', timer: 'canceled' }] }),
      )
    const { page } = await restore(shop, {
      before: () => shop.perform(() => shop.publish(timer('canceled', 10 * MINUTE), timer('moved', 10 * MINUTE))),
      meanwhile: change('outbox'),
      repeat: repeats ? change('restored') : nothing,
    })
    page.says('In the new table, repeat the cancellations and moves of timers')
    await shop.redriveAndFinish()
    const texts = shop.record.effects.map(({ text }) => text)
    expect(texts.filter((text) => /canceled|moved/.test(text)).sort()).toEqual(fired)
  })

  it.each([
    ['fires once if it is canceled in the new table', true, 1],
    ['fires twice if its move is repeated', false, 2],
  ])('a timer that was moved and has fired since the restore point %s', async (_, cancels, effects) => {
    const shop = openShop(SEED)
    const timer = (deliverAt: number) =>
      eventOf('order.reminder', { name: 'moved', n: 0 }, { timer: 'moved', deliverAt })
    const move = () => ({ events: [timer(shop.now() + MINUTE)] })
    const cancel = () => ({ cancels: [{ source: 'shop', timer: 'moved' }] })
    const change = (outboxTable: string, request: typeof move | typeof cancel) => () =>
      shop.perform(() =>
        shop.outboxFor(shop.simulator.spawn('writer'), { ...shop.stack(), outboxTable }).transact(request()),
      )
    const { page } = await restore(shop, {
      before: () => shop.perform(() => shop.publish(timer(shop.now() + 10 * MINUTE))),
      meanwhile: change('outbox', move),
      repeat: change('restored', cancels ? cancel : move),
    })
    page.says('If a moved timer has fired since, cancel it instead')
    await shop.redriveAndFinish()
    expect(shop.record.effects.filter(({ text }) => text === 'remind moved')).toHaveLength(effects)
  })

  it.each([
    ['sends no erased data, if `forget` is repeated before the restart', true],
    ['otherwise sends it, although no handler runs a forgotten or discarded event that has waited', false],
  ])('%s', async (_, repeats) => {
    const shop = openShop(SEED)
    const page = await shop.read('operate/restore.md#restore-the-outbox-table')
    const timer = (name: string) => eventOf('order.reminder', { name, n: 0 }, { deliverAt: shop.now() + 10 * MINUTE })
    const forget = () => page.type(`forget ${idOf(shop, 'forgotten')} --undelivered --yes`)
    // A consumer reads the tombstone only for a message that has waited for more than five seconds.
    const sweepFirst = () => shop.deploy({ hasSweeper: true }).then(() => shop.pass(2 * MINUTE))

    page.says('Repeat each `forget` since the restore point, before you start anything')
    await restore(shop, {
      before: () => shop.perform(() => shop.publish(timer('forgotten'), timer('discarded'))),
      meanwhile: async () => {
        await forget()
        await shop.type(`discard ${idOf(shop, 'discarded')} --unfinished --reason test --yes`)
      },
      deployed: repeats ? forget : sweepFirst,
    })
    await shop.redriveAndFinish()

    const rows = shop.table('restored').items()
    const row = rows.find(({ id }) => id?.S === idOf(shop, 'forgotten'))
    expect(row).toHaveProperty(repeats ? 'forgotten' : 'sent')
    expect(row).not.toHaveProperty(repeats ? 'sent' : 'forgotten')
    expect(shop.record.effects.filter(({ text }) => /forgotten|discarded/.test(text))).toEqual([])
  })

  /** Moves 60 timers, so that one is due every five seconds from step 1 on. Returns how often each has fired. */
  async function restoreAmidTimers(seed: number, stopsSweeper: boolean): Promise<readonly number[]> {
    const shop = openShop(seed)
    const names = Array.from({ length: 60 }, (_, n) => `moved${n}`)
    const ids = new Map<string, string | undefined>()
    let firstAt = shop.now() + DAY
    const hasFired = (name: string): boolean =>
      shop
        .table('outbox')
        .items()
        .some(({ id, shard }) => id?.S === ids.get(name) && !shard?.S?.startsWith('t#'))
    const setAll = (outboxTable: string, canceled: readonly string[] = []): Promise<void> =>
      shop.perform(async () => {
        const outbox = shop.outboxFor(shop.simulator.spawn('writer'), { ...shop.stack(), outboxTable })
        const set = async (timer: string, n: number): Promise<void> => {
          const event = eventOf('order.reminder', { name: timer, n: 0 }, { timer, deliverAt: firstAt + n * 5000 })
          const request = canceled.includes(timer) ? { cancels: [{ source: 'shop', timer }] } : { events: [event] }
          ids.set(timer, (await outbox.transact(request)).events[0]?.id)
        }
        await Promise.all(names.map(set))
      })
    const hooks: Hooks = {
      before: () => setAll('outbox'),
      meanwhile: () => {
        firstAt = shop.now() + 17 * MINUTE
        return setAll('outbox')
      },
      repeat: () => {
        const fired = names.filter(hasFired)
        // Wake-ups that were queued before step 1 have fired these.
        expect(fired).not.toEqual([])
        return setAll('restored', fired)
      },
    }
    await restore(shop, hooks, stopsSweeper)
    await shop.redriveAndFinish()
    return names.map((name) => shop.record.effects.filter(({ text }) => text === `remind ${name}`).length)
  }

  it.each(SEEDS)('fires each moved timer once, even if it is due during the restore (seed %i)', async (seed) => {
    expect(await restoreAmidTimers(seed, true)).toEqual(Array(60).fill(1))
  })

  it('fires some of them twice, if the sweeper keeps running', async () => {
    expect(await restoreAmidTimers(SEED, false)).toContain(2)
  })
})

describe('restoring a ledger', () => {
  const paid = (order: Order, key?: string) => eventOf('order.paid', order, { source: 'billing', key })
  const handlersWith = (app: Shop['app'], followUps: (order: Order) => ReturnType<typeof paid>[]) => [
    app.charge('charge', { followUps }),
    app.confirm(),
    app.remind(),
    app.checkStock(),
  ]

  const withKeys = (app: Shop['app']) => handlersWith(app, (order) => [paid(order, order.name)])
  const openWithKeys = (seed: number, more: (app: Shop['app']) => Handler[] = () => []) =>
    openShop(seed, (app) => ({ consumers: { shop: { handlers: [...withKeys(app), ...more(app)] } } }))

  type Steps = Hooks & {
    /** The handlers of step 4. `isDone` tells whether they have had an effect for this order before. */
    readonly change?: (isDone: (effect: string, order: Order) => boolean) => readonly Handler[]
    /** Runs before the dead-letter queue is purged. */
    readonly rescue?: () => Promise<unknown>
    /** Step 9 discards by id with these flags, instead of by source and key. */
    readonly discardsById?: string
    /** The step or flag that is left out. */
    readonly mistake?: 'queue' | 'dead-letter queue' | '--handler'
  }

  /** Returns the audit, and the orders that were charged between the backup and the restore. */
  async function restore(shop: Shop, steps: Steps = {}) {
    const { before = nothing, meanwhile = nothing, rescue = nothing, repeat = nothing, change, mistake } = steps
    const { app, record, traffic } = shop
    const page = await shop.read(LEDGER)
    await shop.start()
    await before()
    const backup = await backUp(shop, 'shop-ledger')
    await meanwhile()
    await shop.place('own', 'redone')
    app.refused.add('confirm unwanted')
    await shop.place(undefined, 'unwanted')
    await untilSent(shop)
    await shop.pass(MINUTE)
    await shop.type(`discard ${idOf(shop, 'unwanted')} --reason test --yes`)
    record.owed.delete('confirm unwanted')
    app.refused.delete('confirm unwanted')
    await shop.pass(15 * MINUTE)

    page.says("Disable the consumer's event source mapping, and wait two minutes")
    await shop.deploy({ consumers: { shop: { isEnabled: false } } }, { orders: 4 })
    await shop.pass(2 * MINUTE, 0)
    await shop.place('own', 'queued')
    await untilSent(shop)
    page.says("Restore your handlers' own tables to that same point in time")
    shop.table('restored', 'ledger', backup.items)
    const since = record.effects.splice(backup.effects)
    record.effects.push(...since.filter(({ effect }) => effect === 'prepare-parcel'))
    const charged = since.filter(({ effect }) => effect === 'charge').map(({ name }) => name)
    page.says('whether it has handled this event before. If so, commit your items, but leave out')
    const handlers = change?.((effect, { name }) => since.some(({ text }) => text === `${effect} ${name}`))
    await shop.deploy(
      { consumers: { shop: { ledgerTable: 'restored', ...(handlers && { handlers }) } } },
      { orders: 4 },
    )
    if (mistake !== 'queue') {
      page.says('Wait five minutes before the purge, and five after it')
      traffic.isOn = false
      await untilSent(shop)
      await shop.pass(5 * MINUTE)
      shop.queuesOf('shop').queue.purge()
      await shop.pass(5 * MINUTE)
    }
    await rescue()
    page.says('Purge the dead-letter queue')
    if (mistake !== 'dead-letter queue') shop.queuesOf('shop').deadLetters.purge()
    page.says(`\`npx dynamodb-outbox ${REPAIR}\``)
    await page.type(`${REPAIR} --yes`, mistake === 'queue' ? 1 : 0)
    if (mistake === 'queue') await page.type(`${REPAIR} --out-of-order --yes`)
    const only = mistake === '--handler' ? '' : '--handler shop/confirm'
    const unwanted = steps.discardsById ? `${idOf(shop, 'unwanted')} ${steps.discardsById}` : 'shop unwanted --related'
    await page.type(`discard ${unwanted} ${only} --reason test --yes`)
    await repeat()
    traffic.isOn = true
    await shop.deploy({ consumers: { shop: { isEnabled: true } } }, { orders: 4 })
    const audit = await shop.redriveAndFinish()
    expect(record.effects.map(({ text }) => text)).not.toContain('confirm unwanted')
    return { audit, charged }
  }

  describe.each(SEEDS)('seed %i', (seed) => {
    it('has each effect once and in order, if follow-up events have keys', async () => {
      expect((await restore(openWithKeys(seed))).audit).toEqual({})
    })

    it('has each effect once and in order, if the handler leaves out follow-up events without keys', async () => {
      const shop = openShop(seed)
      const { audit } = await restore(shop, {
        change: (isDone) => handlersWith(shop.app, (order) => (isDone('charge', order) ? [] : [paid(order)])),
      })
      expect(audit).toEqual({})
    })
  })

  it('otherwise repeats those events, and breaks the order unless the queue is purged', async () => {
    const { audit, charged } = await restore(openShop(SEED), { mistake: 'queue' })
    expect({ ...audit, twice: audit.twice?.toSorted() }).toEqual({
      twice: charged.map((name) => `prepare-parcel ${name}`).sort(),
      late: expect.arrayContaining(['charge redone', 'confirm redone']),
    })
  })

  describe.each(['before', 'after'])('a handler has moved to another consumer %s the restore point', (when) => {
    /** Plays the steps up to the repair. No event is queued or dead, so there is nothing to purge. */
    async function restoreSharedLedger() {
      const shop = openShop(SEED, (app) => ({ consumers: { shop: { handlers: withKeys(app).slice(0, 2) } } }))
      const page = await shop.read(LEDGER)
      const place = (name: string) => shop.place('own', name).then(() => shop.pass(MINUTE, 0))
      const deployBoth = (change: Partial<DeployedConsumer>) =>
        shop.deploy({ consumers: { shop: change, Mail: change } })
      const moveConfirm = async () => {
        const move = await openMove(shop, ({ name }) => name === 'confirm')
        await move.addConsumer()
        await move.drain()
        await move.switchOver()
      }

      shop.traffic.isOn = false
      await place('kept')
      if (when === 'before') await moveConfirm()
      const backup = await backUp(shop, 'shop-ledger')
      await place('first')
      if (when === 'after') await moveConfirm()
      await place('second')
      await shop.pass(5 * MINUTE, 0)

      page.says('as after you have moved a handler, do each step for all of them')
      await deployBoth({ isEnabled: false })
      shop.table('restored', 'ledger', backup.items)
      const since = shop.record.effects.splice(backup.effects)
      shop.record.effects.push(...since.filter(({ effect }) => effect === 'prepare-parcel'))
      await deployBoth({ ledgerTable: 'restored' })
      await shop.pass(10 * MINUTE, 0)
      return { shop, page, enable: () => deployBoth({ isEnabled: true }) }
    }

    it('has each effect once and in order, if the repair has `--force`', async () => {
      const { shop, page, enable } = await restoreSharedLedger()
      expect((await page.type(REPAIR, 1)).words).toContain('is younger than')
      page.says('take the restored table for an empty one | Add `--force`')
      await page.type(`${REPAIR} --force --yes`)
      await enable()
      expect(await shop.finish()).toEqual({})
    })

    it('keeps events of the moved handler without `--force`', async () => {
      const { shop, page, enable } = await restoreSharedLedger()
      await page.type(`${REPAIR} --yes`, 1)
      await enable()
      await shop.pass(5 * MINUTE, 0)
      const texts = shop.record.effects.map(({ text }) => text)
      expect(texts).toContain('charge second')
      expect(texts).not.toContain('confirm second')
    })
  })

  it.each(['--unfinished', '--related'])(
    'on a large table, `discard %s` needs `--scan` for the id of an event that has no ledger row yet',
    async (flag) => {
      const shop = openWithKeys(SEED)
      shop.enlargeTables()
      const page = await shop.read(LEDGER)
      page.says('Add `--scan` to each command that names such an event by its id')
      const withoutScan = async () => {
        const { words } = await shop.type(`discard ${idOf(shop, 'unwanted')} ${flag} --reason test --yes`, 2)
        expect(words).toContain('Event not found')
      }
      expect((await restore(shop, { rescue: withoutScan, discardsById: `${flag} --scan` })).audit).toEqual({})
    },
  )

  it('`discard --related` without `--handler` loses the effect of another handler', async () => {
    const { audit } = await restore(openWithKeys(SEED), { mistake: '--handler' })
    expect(audit).toEqual({ never: ['charge unwanted'] })
  })

  it.each([
    ['a purge of the dead-letter queue lets it run once', {}, {}],
    ['without that purge, a redrive repeats it', { mistake: 'dead-letter queue' }, { twice: ['confirm failed'] }],
  ] as const)('if an event has failed since the restore point, %s', async (_, steps, expected) => {
    const shop = openWithKeys(SEED)
    shop.app.refused.add('confirm failed')
    const repeat = async () => {
      shop.fix()
      await shop.type('redrive --handler shop/confirm --yes')
    }
    const { audit } = await restore(shop, { ...steps, meanwhile: () => shop.place(undefined, 'failed'), repeat })
    expect(audit).toEqual(expected)
  })

  it('a dead letter from another source survives if it is redriven before that purge', async () => {
    const shop = openWithKeys(SEED, (app) => [app.handler('order.imported', 'import')])
    const page = await shop.read(LEDGER)
    const event = {
      specversion: '1.0',
      id: 'foreign',
      source: 'erp',
      type: 'order.imported',
      data: { name: 'foreign', n: 0 },
    }
    const message = { MessageBody: JSON.stringify(event), MessageGroupId: 'erp', MessageDeduplicationId: 'foreign' }
    shop.app.refused.add('import foreign')
    shop.record.owed.add('import foreign')
    const { audit } = await restore(shop, {
      meanwhile: async () => shop.queuesOf('shop').queue.accept(message),
      rescue: async () => {
        shop.app.refused.delete('import foreign')
        page.says('first redrive those by their ids')
        await page.type('redrive foreign --yes')
      },
    })
    expect(audit).toEqual({})
  })

  it.each([
    ['is done again with `--again`', '--again', []],
    ['is lost without it', '', ['index old']],
  ])('a backfill since the restore point %s', async (_, flag, lost) => {
    const shop = openWithKeys(SEED)
    const page = await shop.read(LEDGER)
    page.says('A `replay` without `--missing` needs `--again`')
    const backfill = 'replay --source shop --group past --handler shop/index --force --yes'
    const { audit } = await restore(shop, {
      before: async () => {
        await shop.place('past', 'old')
        await untilSent(shop)
        const handlers = [...withKeys(shop.app), shop.app.handler('order.placed', 'index')]
        await shop.deploy({ consumers: { shop: { handlers } } }, { orders: 1 })
        shop.record.owed.add('index old')
      },
      meanwhile: () => shop.type(backfill),
      repeat: () => shop.type(`${backfill} ${flag}`, 'any'),
    })
    expect(audit.never ?? []).toEqual(lost)
    expect(audit.twice ?? []).toEqual([])
  })

  describe.each([
    ['leaves out', true],
    ['repeats', false],
  ])('a handler that %s its cancellations and follow-up events', (_, leavesOut) => {
    it(leavesOut ? 'keeps a timer that was set again' : 'loses a timer that was set again', async () => {
      const cancel = (app: Shop['app'], isDone = (_: Order) => false) =>
        app.handler('order.closed', 'close', {
          emits: ['order.reminder'],
          cancels: (order) => (isDone(order) ? [] : ['live']),
        })
      const shop = openWithKeys(SEED, (app) => [cancel(app)])
      const { audit } = await restore(shop, {
        meanwhile: async () => {
          await shop.perform(() => shop.publish(eventOf('order.closed', { name: 'closed', n: 0 })))
          await shop.pass(MINUTE, 0)
          const timer = { timer: 'live', deliverAt: shop.now() + 45 * MINUTE }
          await shop.perform(() => shop.publish(eventOf('order.reminder', { name: 'live', n: 0 }, timer)))
        },
        change: (isDone) => [...withKeys(shop.app), cancel(shop.app, (order) => leavesOut && isDone('close', order))],
      })
      expect(audit).toEqual(leavesOut ? {} : { never: ['remind live'] })
    })

    it(leavesOut ? 'writes no event with a new timestamp' : 'fails on an event with a new timestamp', async () => {
      const stamped = (order: Order) => [{ ...paid(order, order.name), data: { ...order, at: shop.now() } }]
      const shop: Shop = openShop(SEED, (app) => ({ consumers: { shop: { handlers: handlersWith(app, stamped) } } }))
      const { audit } = await restore(shop, {
        change: (isDone) =>
          handlersWith(shop.app, (order) => (leavesOut && isDone('charge', order) ? [] : stamped(order))),
      })
      if (leavesOut) return expect(audit).toEqual({})
      expect(kindsOf(audit.never)).toContain('charge')
      expect((await shop.type(`show ${idOf(shop, 'redone')}`, 'any')).words).toContain('EVENT_CONFLICT')
    })
  })
})
