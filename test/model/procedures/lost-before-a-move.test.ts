import { expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { untilSent } from './harness/incidents.ts'
import { openShop, SEEDS } from './harness/shop.ts'
import { openMove } from './moving.ts'

const [SEED = 1] = SEEDS

/**
 * `confirm` has moved to the consumer `Post` before. Purges that queue with the order `lost` in it, and then moves the
 * handler on, as far as the wait of step 2.
 */
async function loseAndBeginMove() {
  const shop = openShop(SEED, (app) => ({
    consumers: {
      shop: { handlers: [app.charge(), app.remind()] },
      Post: { name: 'shop', ledgerOf: 'shop', handlers: [app.confirm()] },
    },
  }))
  shop.traffic.isOn = false
  await shop.place('a', 'handled')
  await shop.deploy({ consumers: { Post: { isEnabled: false } } })
  await shop.place('own', 'lost')
  await untilSent(shop)
  shop.queuesOf('Post').queue.purge()
  await shop.deploy({ consumers: { Post: { isEnabled: true } } })

  shop.traffic.isOn = true
  const move = await openMove(shop, () => true, 'Post')
  await move.addConsumer({ ledgerTable: 'shop-ledger' })
  await move.drain()
  return { shop, move }
}

it('a lost event is found and repaired before its handler moves', async () => {
  const { shop, move } = await loseAndBeginMove()
  move.page.says('Then run `verify --after-seconds 60`')
  expect((await move.page.type('verify --after-seconds 60', 1)).words).toContain('1 unaccounted')
  await move.page.type('verify --after-seconds 60 --repair --yes')
  await shop.pass(4 * MINUTE)
  await move.page.type('verify --after-seconds 60')
  await move.switchOver()
  expect(await shop.finish()).toEqual({})
})

it('after the move, `verify` misses that event', async () => {
  const { shop, move } = await loseAndBeginMove()
  await move.switchOver()
  expect(await shop.finish()).toEqual({ never: ['confirm lost'] })
})
