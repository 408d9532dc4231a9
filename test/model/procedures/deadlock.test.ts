import { expect, it } from 'vitest'
import { on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { idOf } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

const [SEED = 1] = SEEDS

/** An event waits for a redriven one behind it. Its outbox row has expired, but TTL has not deleted it. */
async function openExpiredDeadlock() {
  const shop = openShop(SEED, () => ({ keepRelayedDays: 1 }))
  const { app, record } = shop
  const release = (givesUp: boolean): Promise<void> => {
    const ship = on('order.shipped', 'ship', async ({ data }, { commit }) => {
      if (givesUp) throw permanentError('deadlock')
      if (!record.effects.some(({ text }) => text === 'confirm first')) throw retryLater({ seconds: 900 })
      await commit([record.write('ship', data as Order)])
    })
    return shop.deploy({ consumers: { shop: { handlers: [app.charge(), app.confirm(), ship] } } }, { orders: 0 })
  }
  shop.traffic.isOn = false
  await release(false)
  app.refused.add('confirm first')
  await shop.place('own', 'first')
  shop.owes['order.shipped'] = ['ship']
  await shop.perform(() => shop.publish(eventOf('order.shipped', { name: 'waiting', n: 1, group: 'own' })))
  await shop.pass(25 * HOUR)
  shop.fix()
  await shop.type('redrive --group own --yes')

  const page = await shop.read('operate/runbook.md#a-redrive-waits-behind-a-later-event')
  page.says('`expires`')
  const id = idOf(shop, 'waiting')
  const [, expires = ''] = /expires:? (\S+ \S+Z)/.exec((await page.type(`show ${id}`, 'any')).words) ?? []
  expect(Date.parse(expires)).toBeLessThan(shop.now())
  return { shop, page, id, release }
}

it('a waiting event whose row has expired survives as a dead letter', async () => {
  const { shop, page, id, release } = await openExpiredDeadlock()
  page.says('throws `permanentError` for this event')
  page.says('deploy the handler without that `throw`, and redrive the event')
  await release(true)
  await shop.pass(20 * MINUTE)
  await release(false)
  await page.type(`redrive ${id} --yes`)
  expect(await shop.finish()).toEqual({})
})

it('a discard loses that event, because a replay leaves it out', async () => {
  const { shop, id } = await openExpiredDeadlock()
  await shop.type(`discard ${id} --handler shop/ship --retrying --reason deadlock --yes`)
  await shop.type(`replay ${id} --handler shop/ship --force --with-discarded --yes`, 'any')
  expect(await shop.finish()).toEqual({ never: ['ship waiting'] })
})
