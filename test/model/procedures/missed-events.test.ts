import { describe, expect, it } from 'vitest'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { idOf, untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

/* What the handlers have already done decides which missed events may be sent. */

const [SEED = 1] = SEEDS
const PAGE = 'guides/changes.md'

/** Deploys the consumer `shop` with these handlers beside its usual ones. */
const release = (shop: Shop, more: readonly Handler[], options = {}): Promise<void> =>
  shop.deploy({ consumers: { shop: { handlers: [shop.app.charge(), shop.app.remind(), ...more] } } }, options)

it('the dry run for missed events names the group of a keyed event only with --json', async () => {
  const shop = openShop(SEED)
  shop.traffic.isOn = false
  await shop.place('customer-9', 'missed')
  await untilSent(shop)
  await release(shop, [shop.app.confirm(), shop.app.handler('order.placed', 'send-confirmation')])

  const page = await shop.read(`${PAGE}#send-missed-events`)
  const { out } = await page.peek('replay')
  expect(out).toContain(idOf(shop, 'missed'))
  expect(out).not.toContain('customer-9')
  const { events } = await shop.json('replay --missing --source shop --handler shop/send-confirmation --from 2h --scan')
  expect(events).toMatchObject([{ id: idOf(shop, 'missed'), group: 'customer-9' }])
})

it('on a large table, a missed timer is replayed by its id only with `--scan`', async () => {
  const shop = openShop(SEED, () => ({ consumers: { shop: { ignore: ['invoice.due'] } } }))
  shop.traffic.isOn = false
  shop.enlargeTables()
  await shop.place()
  const timer = eventOf('invoice.due', { name: 'missed', n: 1 }, { deliverAt: shop.now() + MINUTE })
  await shop.perform(() => shop.publish(timer))
  await shop.pass(5 * MINUTE)
  const handlers = [shop.app.handler('invoice.due', 'send-confirmation')]
  await shop.deploy({ consumers: { shop: { handlers, ignore: [] } } })

  const page = await shop.read(`${PAGE}#send-missed-events`)
  page.says('keep `--missing` and `--scan`')
  const replay = `replay ${idOf(shop, 'missed')} --handler shop/send-confirmation --missing --yes`
  expect((await page.type(replay, 1)).words).toContain('1 not found')
  await page.type(`${replay} --scan`)
  await shop.pass(MINUTE)
  expect(shop.record.effects.map(({ text }) => text)).toContain('send-confirmation missed')
})

describe('a handler has paid and then thrown, two days before the recovery from a rollback', () => {
  async function recover(discardsUnder?: string): Promise<string[]> {
    const shop = openShop(SEED)
    shop.traffic.isOn = false
    const keys = new Map<string, number>()
    const pay = on(
      'invoice.due',
      'send-confirmation',
      ({ data }, { idempotencyKey }) => {
        const order = data as Order
        // The provider keeps a key for a day.
        if ((keys.get(idempotencyKey) ?? 0) < shop.now() - DAY) shop.record.note('pay', order)
        keys.set(idempotencyKey, shop.now())
        if (shop.app.failing.has(`pay ${order.name}`)) throw new Error('a bug after the call')
      },
      { backoff: { firstSeconds: 120 } },
    )
    const bill = (name: string) => shop.perform(() => shop.publish(eventOf('invoice.due', { name, n: 1 })))
    const deployedAt = new Date(shop.now()).toISOString()
    await release(shop, [pay])
    shop.app.failing.add('pay begun')
    await bill('begun')
    await shop.pass(MINUTE)
    await release(shop, [])
    await bill('missed')
    await shop.pass(2 * DAY)
    shop.fix()
    await release(shop, [pay])

    const page = await shop.read(`${PAGE}#roll-back`, { '2h': deployedAt })
    const list = 'discard --handler shop/send-confirmation --retrying --reason "already done"'
    page.says(`list the events that it had begun with the dry run of \`${list}\``)
    page.says("Use the handler's own name, even if the event is also a dead letter under `shop/-`")
    const begun = idOf(shop, 'begun')
    const listed = await page.type(list)
    expect(listed.out).toContain(begun)
    expect(listed.out).not.toContain(idOf(shop, 'missed'))
    if (discardsUnder) await page.type(`discard ${begun} --handler ${discardsUnder} --retrying --reason paid --yes`)
    await page.confirm('redrive --handler shop/send-confirmation --handler')
    await shop.pass(3 * MINUTE)
    await page.confirm('verify')
    await page.next('replay')
    const { twice: _, ...rest } = await shop.finish()
    expect(rest).toEqual({})
    return shop.record.effects.map(({ text }) => text).sort()
  }

  it("pays once if the event is discarded under the handler's name", async () => {
    expect(await recover('shop/send-confirmation')).toEqual(['pay begun', 'pay missed'])
  })

  it.each([
    ['is only redriven', undefined],
    ['is discarded under shop/-', 'shop/-'],
  ])('pays twice if the event %s', async (_, name) => {
    expect(await recover(name)).toEqual(['pay begun', 'pay begun', 'pay missed'])
  })
})

describe.each([
  ['roll-back', 'unless that version did the same work elsewhere'],
  ['add-a-handler', 'unless the old version does the same work elsewhere'],
])('%s: the newer version has moved a payment to a new handler', (section, advice) => {
  async function moveThePayment() {
    const shop = openShop(SEED)
    const { app } = shop
    const older = [app.handler('order.placed', 'checkout', { effect: 'pay' })]
    const newer = [
      app.handler('order.placed', 'checkout'),
      app.handler('order.placed', 'send-confirmation', { effect: 'pay' }),
    ]
    const placeQuietly = async (name: string): Promise<void> => {
      await shop.place('a', name)
      await untilSent(shop)
    }
    shop.owes['order.placed'] = ['pay']
    await release(shop, older, { orders: 0 })
    const deployedAt = new Date(shop.now()).toISOString()
    if (section === 'roll-back') {
      await release(shop, newer, { orders: 0 })
      await placeQuietly('before')
      await release(shop, older, { orders: 0 })
      await placeQuietly('during')
      await release(shop, newer, { orders: 0 })
    } else await release(shop, newer, { overlapMs: 20 * MINUTE, orders: 8 })
    shop.traffic.isOn = false
    await shop.pass(3 * MINUTE)
    const page = await shop.read(`${PAGE}#${section}`, { '2h': deployedAt, '--missing': '--missing --out-of-order' })
    page.says(advice)
    page.says('Leave out a handler whose work other code has done')
    return { shop, page }
  }

  it('each order is paid once if that handler is left out, although `verify` counts its events as skipped', async () => {
    const { shop } = await moveThePayment()
    expect((await shop.type('verify --after-seconds 60', 'any')).words).toContain('"Send missed events"')
    expect(await shop.finish()).toEqual({ verify: [expect.stringContaining('shop/send-confirmation skipped')] })
  })

  it('orders are paid twice if it gets its missed events', async () => {
    const { shop, page } = await moveThePayment()
    await page.next('replay --missing')
    expect(kindsOf((await shop.finish()).twice)).toEqual(['pay'])
  })
})
