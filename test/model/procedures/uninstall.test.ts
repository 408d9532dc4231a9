import { expect, it } from 'vitest'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { eventOf, openShop, SEEDS } from './harness/shop.ts'
import { readSteps } from './steps.ts'

/** Stops publishing, and resolves the dead letters once. The handler of the last timer is going to fail. */
async function beginUninstall(seed: number) {
  const shop = openShop(seed)
  const page = await readSteps(shop, 'guides/deploy.md#uninstall')
  await shop.start()
  const last = eventOf('order.reminder', { name: 'last', n: 0 }, { deliverAt: shop.now() + HOUR / 2 })
  await shop.perform(() => shop.publish(last))
  await shop.deploy({ produce: async () => {} })
  shop.fix()
  await shop.type('redrive --all --yes')
  shop.app.refused.add('remind last')

  expect((await page.type('list --state scheduled')).words).toContain('stock.check')
  page.says('Cancel each recurring timer by its name')
  const cancels = [{ source: 'shop', timer: 'stock' }]
  await shop.perform(() => shop.outboxFor(shop.simulator.spawn('writer')).transact({ cancels }))
  shop.traffic.hasRecurringTimer = false
  expect((await page.type('status', 'any')).words).toContain('scheduled')
  await shop.pass(HOUR)
  expect((await shop.json('list --state scheduled')).rows).toEqual([])
  const end = async () => {
    await page.type('verify --after-seconds 0')
    await shop.deploy({ hasRelay: false, hasSweeper: false, consumers: { shop: undefined, shipping: undefined } })
    return shop.record.compare()
  }
  return { shop, page, end }
}

it.each(SEEDS)('uninstalling leaves no work undone (seed %i)', async (seed) => {
  const { shop, page, end } = await beginUninstall(seed)
  page.says('repeat steps 2 and 3 until one run shows no pending, scheduled or dead events, and empty queues')
  expect((await page.type('status', 1)).words).toContain('1 dead letter')
  shop.fix()
  await shop.type('redrive --all --yes')
  await shop.pass(MINUTE)
  expect((await page.type('status')).words).not.toContain('scheduled')
  expect(await shop.audit()).toEqual({})
  expect(await end()).toEqual({ twice: [], never: [], late: [] })
})

it('`verify` alone does not notice that the last timer has become a dead letter', async () => {
  const { end } = await beginUninstall(1)
  expect(await end()).toEqual({ twice: [], never: ['remind last'], late: [] })
})
