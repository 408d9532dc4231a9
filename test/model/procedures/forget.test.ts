import { describe, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { jsonLines } from '../../support/json-lines.ts'
import { contains } from '../../support/setups/wired-shop.ts'
import { idOf } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'
import { openOldApp } from './old-app.ts'

const PAGE = 'operate/forget.md'

const tablesWith = (shop: Shop, text: string): string[] =>
  ['outbox', 'shop-ledger', 'shipping-ledger'].filter((name) => contains(shop.table(name).items(), text))

it.each(SEEDS)("a customer's data is erased, and all other events are handled (seed %i)", async (seed) => {
  const shop = openShop(seed)
  const page = await shop.read(PAGE)
  await shop.start()
  shop.app.refused.add('confirm secret18')
  for (const n of [17, 18]) {
    const order = { name: `secret${n}`, n: n - 17, group: 'customer-9' }
    await shop.perform(() => shop.publish(eventOf('order.placed', order, { key: `order/${n}` })))
  }
  await shop.pass(5 * MINUTE)
  expect(tablesWith(shop, 'secret')).toEqual(['outbox', 'shop-ledger'])
  expect((await page.next('forget shop order/17', 1)).words).toContain('Add --related')
  expect((await page.peek('forget shop --group')).words).toContain('1 event is a dead letter')
  await page.next('forget shop --group')
  expect(tablesWith(shop, 'secret')).toEqual([])
  await shop.place('customer-9')
  expect(await shop.redriveAndFinish()).toEqual({ never: ['confirm secret18'] })
})

it('an earlier event of a timer remains, until it is found with `search` and forgotten by its id', async () => {
  const shop = openShop(1)
  const page = await shop.read(PAGE)
  await shop.start()
  for (const name of ['secret-earlier', 'secret-latest']) {
    const timer = eventOf('order.reminder', { name, n: 0 }, { timer: 'reminder', deliverAt: shop.now() + MINUTE })
    await shop.perform(() => shop.publish(timer))
    await shop.pass(5 * MINUTE, 0)
  }

  await page.type(`forget ${idOf(shop, 'secret-latest')} --scan --yes`)
  expect(tablesWith(shop, 'secret')).toEqual(['outbox'])

  const earlier = idOf(shop, 'secret-earlier')
  expect((await page.type('search --source shop --type order.reminder --data --scan --ndjson')).out).toContain(earlier)
  await page.type(`forget ${earlier} --scan --yes`)
  expect(tablesWith(shop, 'secret')).toEqual([])
})

it("--undelivered stops an event in a consumer's queue, but not in another program's", async () => {
  const { shop, state, ...old } = await openOldApp(1)
  state.isStopped = true
  await shop.deploy({ ...old.route(), ...old.producing(old.transact), consumers: { shop: { isEnabled: false } } })
  state.isStopped = false
  await old.fallBehind()
  const { words } = await shop.type('forget exports behind --undelivered --scan --yes')
  expect(words).toContain('sent to old.fifo, which `forget` cannot reach')
  await shop.type('forget shop behind --undelivered --scan --yes', 1)
  await shop.deploy({ consumers: { shop: { isEnabled: true } } })
  expect(await shop.redriveAndFinish()).toEqual({ never: ['charge behind', 'confirm behind', 'prepare-parcel behind'] })
})

describe("a customer's timer", () => {
  const TIMER = 'win-back/customer-9'
  const setTimer = (shop: Shop, source: string, inMs: number): Promise<void> => {
    const more = { source, timer: TIMER, deliverAt: shop.now() + inMs }
    return shop.perform(() => shop.publish(eventOf('order.reminder', { name: 'secret', n: 0 }, more)))
  }
  const erase = (shop: Shop, id: string) => shop.type(`forget ${id} --related --scan --undelivered --yes`)

  async function eraseSearched(shop: Shop, source: string): Promise<void> {
    const page = await shop.read(PAGE, { '--source shop': `--source ${source}` })
    const events = jsonLines<{ id: string; timer?: string }>((await page.next('search')).out)
    for (const { id, timer } of events) if (timer === TIMER) await erase(shop, id)
  }

  it('of another source remains until that source is searched too', async () => {
    const shop = openShop(1)
    shop.traffic.isOn = false
    await setTimer(shop, 'marketing', 90 * DAY)

    await eraseSearched(shop, 'shop')
    expect(tablesWith(shop, 'secret')).toEqual(['outbox'])

    const page = await shop.read(PAGE)
    page.says('Search each source that sets timers')
    await eraseSearched(shop, 'marketing')
    expect(tablesWith(shop, 'secret')).toEqual([])
  })

  it('that fired 24 days ago keeps its error message, until `show --timer` finds it', async () => {
    const remind = on('order.reminder', 'remind', ({ data }, { attempt }) => {
      if (attempt === 1) throw new Error(`Cannot call ${(data as Order).name}`)
    })
    const shop = openShop(1, () => ({ consumers: { shop: { handlers: [remind] } } }))
    shop.traffic.isOn = false
    await setTimer(shop, 'shop', MINUTE)
    await shop.pass(24 * DAY)
    shop.expire()

    await eraseSearched(shop, 'shop')
    expect(tablesWith(shop, 'secret')).toEqual(['shop-ledger'])

    const page = await shop.read(PAGE)
    page.says(`\`show shop --timer ${TIMER}\``)
    const id = idOf(shop, 'secret')
    expect((await page.type(`show shop --timer ${TIMER}`)).out).toContain(id)
    await erase(shop, id)
    expect(tablesWith(shop, 'secret')).toEqual([])
  })
})
