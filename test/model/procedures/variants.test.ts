import { describe, expect, it } from 'vitest'
import type { Handler } from '../../../src/consumer/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { kindsOf, waitForStatus } from './harness/check.ts'
import { untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import { OLD_QUEUE, openOldApp } from './old-app.ts'

/* Variants of procedures that other files play with every seed. */

const [SEED = 1] = SEEDS
const PAGE = 'guides/changes.md'
const BRIEFLY = { orders: 4 }

const release = (shop: Shop, ...more: readonly Handler[]): Promise<void> =>
  shop.deploy({ consumers: { shop: { handlers: [shop.app.charge(), shop.app.checkStock(), ...more] } } }, BRIEFLY)

it('a deployed consumer gets the prop `consumer`', async () => {
  const shop = openShop(SEED, () => ({ consumers: { shipping: { isDeclared: false, route: { source: 'billing' } } } }))
  await shop.start()
  await shop.deploy({ consumers: { shipping: { isDeclared: true, route: {} } } })
  expect(await shop.redriveAndFinish()).toEqual({})
})

it('a new consumer is backfilled with events from before its route', async () => {
  const shop = openShop(SEED)
  const page = await shop.read(`${PAGE}#add-a-handler`, { 'shipping/prepare-parcel': 'search/index --missing' })
  shop.owes['order.placed'] = ['charge', 'confirm', 'prepare-parcel', 'index']
  await shop.start()
  await shop.deploy({ consumers: { search: { handlers: [shop.app.handler('order.placed', 'index')] } } }, BRIEFLY)
  await shop.place('held')
  await untilSent(shop)
  expect((await page.next('replay', 1)).words).toMatch(/add --force.*is younger than/)
  page.says('where `--missing` also needs `--force`')
  await page.type('replay --source shop --handler search/index --missing --force --out-of-order --yes')
  const { late, ...rest } = await shop.redriveAndFinish()
  expect(kindsOf(late)).toEqual(['index'])
  expect(rest).toEqual({})
})

describe('a handler is renamed, and one of another type keeps the old name', () => {
  const SECTION = `${PAGE}#rename-a-handler`

  async function renameBesideNamesake(): Promise<Shop> {
    const shop = openShop(SEED)
    const { app } = shop
    await shop.start()
    app.failing.clear()
    await release(shop, app.confirm(), app.remind('confirm'))
    app.refused.add('remind namesake')
    await shop.perform(() => shop.publish(eventOf('order.reminder', { name: 'namesake', n: 1 })))
    await waitForStatus(shop, ({ retrying, waiting }) => retrying + waiting > 0)
    await release(shop, app.confirm('send-confirmation'), app.remind('confirm'))
    shop.fix()
    return shop
  }

  it('with --type, the other one keeps its dead letter', async () => {
    const shop = await renameBesideNamesake()
    const page = await shop.read(SECTION, { discard: 'discard --type order.placed' })
    const { words } = await page.confirm('redrive --handler shop/confirm --as', 1)
    expect(words).toContain('does not take order.reminder')
    page.says("add `--type` with the renamed one's type")
    await page.next('discard', 'any')
    expect((await shop.type('redrive --handler shop/confirm --yes')).words).toContain('1 dead letter redriven')
    expect(await shop.redriveAndFinish(['held'])).toEqual({})
  })
})

it('after a rollback, a handler gets the events of its added type, and a renamed one repeats none', async () => {
  const shop = openShop(SEED)
  const { app } = shop
  const older = [app.confirm(), app.remind()]
  const newer = [app.confirm('mail'), app.remind(), app.handler('order.placed', 'remind', { effect: 'survey' })]
  await shop.start()
  shop.fix()
  await shop.type('redrive --all --yes')
  await waitForStatus(shop, () => true)
  const names = {
    'shop/send-confirmation': 'shop/remind --force --out-of-order',
    '2h': new Date(shop.now()).toISOString(),
  }
  shop.owes['order.placed'] = ['charge', 'confirm', 'prepare-parcel', 'survey']
  await release(shop, ...newer)
  await release(shop, ...older)
  await shop.place('a', 'missed')
  await release(shop, ...newer)
  await shop.place('a')
  await shop.pass(3 * MINUTE, 1)
  const page = await shop.read(`${PAGE}#roll-back`, names)
  expect((await page.confirm('verify')).words).toContain('shop/remind did not get')
  page.says('Leave out a handler whose work other code has done')
  await page.next('replay')
  const { late, ...rest } = await shop.finish()
  expect(kindsOf(late)).toEqual(['survey'])
  expect(rest).toEqual({})
})

it('events that a wrong mapping of attributes has rejected are redriven with the corrected one', async () => {
  const { shop, ...old } = await openOldApp(SEED)
  const page = await shop.read('guides/destinations.md#message-attributes')
  const wrong = { queueUrl: shop.queue(OLD_QUEUE).url, body: 'data', attributes: { event: 'data.absent' } } as const
  const route = old.route((process) => createSqsPublisher({ client: shop.simulator.sqs.clientFor(process), ...wrong }))
  await shop.deploy({ ...route, ...old.producing(old.transact) }, BRIEFLY)
  await shop.place('a', 'rejected')
  await untilSent(shop)
  page.says('After you have deployed a corrected mapping, [redrive]')
  await shop.deploy(old.route(), BRIEFLY)
  await shop.place('a')
  await untilSent(shop)
  await shop.type('redrive --handler relay --out-of-order --yes')
  expect(await shop.redriveAndFinish()).toEqual({ late: expect.arrayContaining(['export rejected']) })
})
