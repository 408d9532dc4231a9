import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { FEW_SEEDS, idOf, placeInGroup, untilSent } from './harness/incidents.ts'
import { openShop, type Shop } from './harness/shop.ts'

/* The steps of "Rebuild a total". The total is the list of orders that `count` has added since it was emptied. */

const SECTION = 'operate/replay.md#rebuild-a-total'
const REPLAY = 'replay --source shop --handler shop/count --scan'
/** With this seed, the relay fails to mark an order as sent, so it is still pending when the queue has drained. */
const UNMARKED = 121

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
  do await shop.pass(MINUTE)
  while (shop.messagesIn(shop.queuesOf('shop').queue.name) > 0)
}

/** Repeats the dry run until it leaves out no pending event, and returns its last output. */
async function dryRun(shop: Shop, flags: string): Promise<string> {
  for (let tries = 0; tries < 10; tries++) {
    const { words } = await shop.type(`${REPLAY} ${flags}`, 'any')
    if (!words.includes('Pending events were left out')) return words
    await shop.pass(MINUTE)
  }
  return expect.unreachable('an event stays pending')
}

async function rebuild(shop: Shop, flags = ''): Promise<() => string[]> {
  const page = await shop.read(SECTION)
  page.says("stop the handler's producers")
  shop.traffic.isOn = false

  page.says('repeat it until it leaves out no pending event')
  const [, selected] = /(\d+) events would be replayed/.exec(await dryRun(shop, flags)) ?? []
  page.says('Check that the dry run has selected every event that the total counts')
  expect(Number(selected)).toBe(ordersOf(shop).length)

  page.says('Let the queue drain')
  await stopAndDrain(shop)
  page.says('Then do the dry run once more')
  expect(await dryRun(shop, flags)).not.toMatch(/(is|are) held/)

  page.says('Empty the total, and repeat the command with `--force` and `--yes`')
  const total = emptyTotal(shop)
  await shop.type(`${REPLAY} ${flags} --force --yes`)

  page.says('Start the producers again')
  shop.traffic.isOn = true
  await placeInGroup(shop, `after-${shop.written.length}`)
  return total
}

describe.each([...FEW_SEEDS, UNMARKED])('a rebuilt total (seed %i)', (seed) => {
  it('counts each order once, also after a second rebuild', async () => {
    const shop = await openCounting(seed)
    const first = await rebuild(shop)
    await stopAndDrain(shop)
    expect(first().toSorted()).toEqual(ordersOf(shop).toSorted())

    const page = await shop.read(SECTION)
    page.says('If the same replay has finished before, also add `--again`')
    const second = await rebuild(shop, '--again')
    const { twice, ...rest } = await shop.finish()
    expect({ ...rest, twice: kindsOf(twice) }).toEqual({ twice: ['count'] })
    expect(second().toSorted()).toEqual(ordersOf(shop).toSorted())
  })

  it('control: counts an order twice that arrives between the emptying and the replay', async () => {
    const shop = await openCounting(seed)
    await stopAndDrain(shop)
    await untilSent(shop)
    const total = emptyTotal(shop)
    await placeInGroup(shop, 'between')
    await shop.type(`${REPLAY} --force --yes`)
    await shop.finish()
    expect(total().toSorted()).toEqual([...ordersOf(shop), 'between'].toSorted())
  })
})

it('control: a total lacks an order that was counted, and still pending at the replay', async () => {
  const shop = await openCounting(UNMARKED)
  await stopAndDrain(shop)
  const total = emptyTotal(shop)
  expect((await shop.type(`${REPLAY} --force --yes`, 1)).words).toContain('they are not marked as sent yet')
  await shop.finish()
  expect(total()).toHaveLength(ordersOf(shop).length - 1)
})

it.each([
  ['counts once if the queue drains after the last dry run', true, 1],
  ['control: counts twice if it drains only before the first', false, 2],
])('an order that the relay sends late %s', async (_, drainsLast, times) => {
  const shop = await openCounting(UNMARKED)
  const page = await shop.read(SECTION)
  await shop.deploy({ hasRelay: false, hasSweeper: false }, { orders: 0 })
  await shop.place(undefined, 'late')
  await stopAndDrain(shop)
  expect((await shop.type(REPLAY, 'any')).words).toContain('Pending events were left out')

  shop.app.failing.add('count late')
  await shop.deploy({ hasRelay: true, hasSweeper: true })
  await dryRun(shop, '')
  shop.fix()
  page.says('3. Let the queue drain')
  if (drainsLast) await stopAndDrain(shop)

  const total = emptyTotal(shop)
  await shop.type(`${REPLAY} --force --yes`)
  await shop.finish()
  expect(total().filter((name) => name === 'late')).toHaveLength(times)
})

/** Places the order `slow`, which waits in the queue for a retry. */
async function placeRetrying(shop: Shop): Promise<void> {
  shop.traffic.isOn = false
  shop.app.failing.add('count slow')
  await shop.place('own', 'slow')
  await untilSent(shop)
  shop.fix()
}

it('an order that waits for a retry counts once', async () => {
  const shop = await openCounting(1)
  await placeRetrying(shop)
  const total = await rebuild(shop)
  await shop.finish()
  expect(total().toSorted()).toEqual(ordersOf(shop).toSorted())
})

describe('an order that becomes a dead letter while the queue drains', () => {
  async function openHeld() {
    const shop = await openCounting(1)
    await placeRetrying(shop)
    shop.app.refused.add('count slow')
    expect(await dryRun(shop, '')).not.toMatch(/(is|are) held/)
    await stopAndDrain(shop)
    shop.fix()
    return { shop, page: await shop.read(SECTION), redrive: () => shop.type(`redrive ${idOf(shop, 'slow')} --yes`) }
  }

  it('is found by the last dry run, and counts once', async () => {
    const { shop, page, redrive } = await openHeld()
    page.says('go back to step 1 if a group is held')
    expect(await dryRun(shop, '')).toContain('1 group is held')
    await redrive()
    const total = await rebuild(shop)
    await shop.finish()
    expect(total().toSorted()).toEqual(ordersOf(shop).toSorted())
  })

  it('counts once if you start again after a refused replay, and twice in a total that was emptied before', async () => {
    const { shop, page, redrive } = await openHeld()
    const emptiedBefore = emptyTotal(shop)
    await shop.type(`${REPLAY} --force --yes`, 2)
    page.says('If the replay is refused, go back to step 1')
    await redrive()
    const total = await rebuild(shop)
    await shop.finish()
    expect(total().toSorted()).toEqual(ordersOf(shop).toSorted())
    expect(emptiedBefore().toSorted()).toEqual([...ordersOf(shop), 'slow'].toSorted())
  })
})
