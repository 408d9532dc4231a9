import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { FEW_SEEDS, placeInGroup, untilSent } from './harness/incidents.ts'
import { openShop, type Shop } from './harness/shop.ts'

/* The steps of "Rebuild a total". The total is the list of orders that `count` has added since it was emptied. */

const SECTION = 'operate/replay.md#rebuild-a-total'
const REPLAY = 'replay --source shop --handler shop/count --scan'

async function openCounting(seed: number): Promise<Shop> {
  const shop = openShop(seed, (app) => ({
    consumers: { shop: { handlers: [app.handler('order.placed', 'count'), app.remind()] }, shipping: undefined },
  }))
  shop.owes['order.placed'] = ['count']
  await shop.pass(2 * MINUTE, 8)
  return shop
}

const ordersOf = ({ written }: Shop): string[] =>
  written.filter(({ type }) => type === 'order.placed').map(({ name }) => name)

/** Returns a function that reads the total. */
function emptyTotal({ record }: Shop): () => string[] {
  const start = record.effects.length
  return () => record.effects.slice(start).flatMap(({ effect, name }) => (effect === 'count' ? [name] : []))
}

async function stopAndDrain(shop: Shop): Promise<void> {
  shop.traffic.isOn = false
  await untilSent(shop)
  await shop.pass(MINUTE)
  expect(shop.messagesIn(shop.queuesOf('shop').queue.name)).toBe(0)
}

async function rebuild(shop: Shop, flags = ''): Promise<() => string[]> {
  const page = await shop.read(SECTION)
  page.says("stop the handler's producers, and let the queue drain")
  page.says('If it leaves out pending events, wait a few minutes, and repeat it')
  await stopAndDrain(shop)

  page.says('Check that the dry run has selected every event that the total counts')
  expect((await shop.type(`${REPLAY} ${flags}`, 'any')).words).toContain(
    `${ordersOf(shop).length} events would be replayed`,
  )

  page.says('Empty the total, and repeat the command with `--force` and `--yes`')
  const total = emptyTotal(shop)
  await shop.type(`${REPLAY} ${flags} --force --yes`)

  page.says('Start the producers again')
  shop.traffic.isOn = true
  await placeInGroup(shop, `after-${shop.written.length}`)
  return total
}

describe.each(FEW_SEEDS)('a rebuilt total (seed %i)', (seed) => {
  it('counts each order once, also after a second rebuild', async () => {
    const shop = await openCounting(seed)
    const first = await rebuild(shop)
    await stopAndDrain(shop)
    expect(first().toSorted()).toEqual(ordersOf(shop).toSorted())

    const page = await shop.read(SECTION)
    page.says('If the same replay has finished before, also add `--again`')
    const second = await rebuild(shop, '--again')
    const { twice: _, ...rest } = await shop.finish()
    expect(rest).toEqual({})
    expect(second().toSorted()).toEqual(ordersOf(shop).toSorted())
  })

  it('control: counts an order twice that arrives between the emptying and the replay', async () => {
    const shop = await openCounting(seed)
    await stopAndDrain(shop)
    const total = emptyTotal(shop)
    await placeInGroup(shop, 'between')
    await shop.type(`${REPLAY} --force --yes`)
    await shop.finish()
    expect(total().toSorted()).toEqual([...ordersOf(shop), 'between'].toSorted())
  })
})
