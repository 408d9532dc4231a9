import { describe, expect, it } from 'vitest'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { createPublisher } from '../../../src/relay/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { expectOnlyLate, FEW_SEEDS, idOf, NAMES, placeInGroup } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

const RUNBOOK = 'operate/runbook.md'
const [SEED = 1] = SEEDS

describe.each(FEW_SEEDS)('the pages for operators (seed %i)', (seed) => {
  it('a redrive keeps the order only in a held group, and a discard drops only its own event', async () => {
    const shop = openShop(seed)
    await shop.start()
    shop.app.refused.add('confirm first').add('charge poison')
    await placeInGroup(shop, 'first', 'second', 'poison', 'parked')
    const page = await shop.read('operate/dead-letters.md', { ...NAMES, '3fa9c1d2': idOf(shop, 'poison') })
    await page.next('dead-letters', 1)
    shop.fix()
    expect((await page.next('redrive', 1)).words).toContain('Later events')
    await page.next('redrive', 1)
    await page.type('redrive --handler shop/confirm --out-of-order --yes')
    await page.next('discard')
    const group = await shop.read(`${RUNBOOK}#a-dead-letter-belongs-to-a-group`, { 'customer-9': 'held' })
    await group.next('dead-letters', 1)
    await group.next('redrive --group customer-9 --yes')
    await shop.pass(2 * MINUTE)
    await shop.type('dead-letters')
    expect(await shop.finish()).toEqual({ late: ['confirm first'], never: ['charge poison', 'prepare-parcel poison'] })
  })

  it('a paused handler runs no event, and catches up in order', async () => {
    const shop = openShop(seed)
    await shop.start()
    const page = await shop.read(`${RUNBOOK}#a-service-is-down`, NAMES)
    const confirmed = () => shop.record.effects.filter(({ effect }) => effect === 'confirm').length
    await page.next('status', 1)
    await page.next('pause')
    await shop.pass(11_000, 1)
    const before = confirmed()
    await shop.pass(20 * MINUTE)
    expect(confirmed()).toBe(before)
    await page.next('resume')
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('a discard and a replay resolve a redrive that waits behind a later event', async () => {
    const shop = openShop(seed)
    const { app, record } = shop
    const ship = on('order.shipped', 'ship', async ({ data }, { commit }) => {
      if (!record.effects.some(({ text }) => text === 'confirm first')) throw retryLater({ seconds: 60 })
      await commit([record.write('ship', data as Order)])
    })
    const handlers = [app.charge(), app.confirm(), app.remind(), app.checkStock(), ship]
    await shop.deploy({ consumers: { shop: { handlers } } }, { orders: 1 })
    await shop.start()
    app.refused.add('confirm first')
    await shop.place('own', 'first')
    shop.owes['order.shipped'] = ['ship']
    await shop.perform(() => shop.publish(eventOf('order.shipped', { name: 'waiting', n: 1, group: 'own' })))
    await shop.pass(MINUTE)
    app.refused.delete('confirm first')
    const waiting = idOf(shop, 'waiting')
    expect((await shop.type('redrive --group own --yes')).words).toContain(waiting)
    await shop.pass(5 * MINUTE)
    expect(record.compare().never).toContain('confirm first')

    const page = await shop.read(`${RUNBOOK}#a-redrive-waits-behind-a-later-event`)
    page.says('`discard` the waiting event by its id, with `--handler` and `--retrying`')
    await shop.type(`discard ${waiting} --handler shop/ship --retrying --reason deadlock --yes`)
    page.says('`replay` the discarded event by its id, with `--handler`, `--with-discarded` and `--force`')
    await page.type(`replay ${waiting} --handler shop/ship --force --with-discarded --yes`)
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('a handler that was taken out of a filling queue gets each event once, after newer ones', async () => {
    const shop = openShop(seed)
    const { app } = shop
    const page = await shop.read(`${RUNBOOK}#queuefilling`)
    const names = ['shop/confirm', 'shop/remind']
    const others = [app.charge(), app.checkStock()]
    await shop.start()
    for (const name of names) await shop.type(`pause ${name} --reason down --yes`)
    await shop.pass(MINUTE)
    await placeInGroup(shop, 'missed', 'behind')
    page.says('deploy the consumer without this handler, and add the types that only it handled to `ignore`')
    await shop.deploy({ consumers: { shop: { handlers: others, ignore: ['order.reminder'] } } }, { orders: 2 })
    await shop.pass(20 * MINUTE, 2)
    expect(shop.record.compare().never).not.toContain('charge behind')

    page.says('remove those types from `ignore`')
    page.says('deploy the handler again, `resume` it, and [send the missed events]')
    const handlers = [...others, app.confirm(), app.remind()]
    await shop.deploy({ consumers: { shop: { handlers, ignore: [] } } }, { orders: 2 })
    const missed = shop.record.compare().never.filter((text) => text.startsWith('confirm'))
    for (const name of names) await shop.type(`resume ${name} --yes`)
    await placeInGroup(shop, 'newer')
    const replay = await shop.read('guides/changes.md#send-missed-events', {
      'shop/send-confirmation': names.join(' '),
    })
    const { words } = await replay.next('replay --missing', 1)
    expect(words).toContain('add --out-of-order')
    await replay.type(
      'replay --missing --source shop --handler shop/confirm shop/remind --from 2h --out-of-order --yes',
    )
    await expectOnlyLate(shop, missed, 'confirm missed')
  })

  it('an event without a route is redriven once its handler is deployed', async () => {
    const shop = openShop(seed)
    const { app } = shop
    await shop.start()
    app.failing.clear()
    shop.owes['order.returned'] = ['refund']
    await shop.perform(() => shop.publish(eventOf('order.returned', { name: 'returned', n: 1, group: 'own' })))
    await shop.place('own', 'behind')
    await shop.pass(HOUR + 5 * MINUTE)
    const page = await shop.read(`${RUNBOOK}#newdeadrows-deadrows`, { '"must be shorter"': 'route --out-of-order' })
    await page.next('dead-letters', 1)
    const handlers = [app.prepareParcel(), app.handler('order.returned', 'refund')]
    await shop.deploy({ consumers: { shipping: { handlers } } }, { orders: 4 })
    await page.next('redrive')
    await page.next('redrive')
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('events wait while relay and sweeper are stopped, and arrive in order when each is started again', async () => {
    const shop = openShop(seed)
    await shop.start()
    await shop.deploy({ hasRelay: false, hasSweeper: false }, { orders: 2 })
    await shop.place('own', 'waiting')
    await shop.pass(20 * MINUTE)
    const page = await shop.read(`${RUNBOOK}#oldestpending`)
    expect((await page.next('list')).words).toContain('own')
    await shop.deploy({ hasSweeper: true }, { orders: 2 })
    await shop.pass(3 * MINUTE, 2)
    expect(shop.record.compare().never).not.toContain('charge waiting')
    await shop.deploy({ hasRelay: true }, { orders: 2 })
    expect(await shop.redriveAndFinish()).toEqual({})
  })
})

describe('an event that the consumer has handled, and another destination has rejected', () => {
  /** The destination rejects the order `old`, and then takes `new` of the same group. Its limit is raised afterwards. */
  async function openRejected() {
    const received: string[] = []
    let isStrict = true
    const to = createPublisher({
      name: 'partner',
      send: async ({ body }) => {
        const { name } = JSON.parse(body).data as Order
        if (isStrict && name === 'old') return { status: 'refused', reason: 'The message must be shorter' }
        received.push(name)
        return { status: 'accepted' }
      },
    })
    const shop = openShop(SEED, () => ({ routes: () => [{ type: 'order.placed', to }] }))
    shop.traffic.isOn = false
    await placeInGroup(shop, 'old', 'new')
    isStrict = false
    const page = await shop.read(`${RUNBOOK}#newdeadrows-deadrows`, { 'shop order/17': idOf(shop, 'old') })
    await page.next('dead-letters', 1)
    return { shop, page, received, id: idOf(shop, 'old') }
  }

  it.each([
    ['is charged once after a discard', false, {}],
    ['control: is charged again by a new event', true, { twice: expect.arrayContaining(['charge old']) }],
  ])('%s', async (_, writesAgain, audit) => {
    const { shop, page, id } = await openRejected()
    page.says('write one only if no destination has accepted the old one')
    expect((await page.next('show', 'any')).words).toMatch(/(?<!not )accepted by/)
    await page.type(`discard ${id} --reason rejected --yes`)
    if (writesAgain)
      await shop.perform(() => shop.publish(eventOf('order.placed', { name: 'old', n: 3, group: 'own' })))
    expect(await shop.finish()).toEqual(audit)
  })

  it('leaves the newer state there if you follow "Later events"', async () => {
    const { shop, page, received, id } = await openRejected()
    expect((await page.next('redrive', 1)).words).toContain('Later events')
    page.says('discard with `--handler relay` and without `--unfinished`')
    expect((await page.type('show shop --group own', 'any')).words).toContain(idOf(shop, 'new'))
    await page.type(`discard ${id} --handler relay --reason outdated --yes`)
    await page.next('redrive')
    expect(await shop.finish()).toEqual({})
    expect(received.at(-1)).toBe('new')
  })

  it('control: restores the older state there only if you add --out-of-order', async () => {
    const { shop, page, received } = await openRejected()
    await page.next('redrive --handler relay --failure "must be shorter" --yes', 1)
    await shop.type('redrive --handler relay --out-of-order --yes')
    expect(await shop.finish()).toEqual({})
    expect(received.at(-1)).toBe('old')
  })
})
