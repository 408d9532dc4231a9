import { expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { openShop } from './harness/shop.ts'

it('a deployment that changes nothing leaves a clean audit', async () => {
  const shop = openShop(1)
  await shop.start()
  expect((await shop.json('status')).handlers).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ name: 'shop/charge', dead: 1 }),
      expect.objectContaining({ name: 'shop/confirm', dead: 1, retrying: 1 }),
    ]),
  )
  await shop.deploy({})
  expect(await shop.redriveAndFinish()).toEqual({})
  expect(new Set(shop.record.effects.map(({ effect }) => effect)).size).toBe(5)
})

it('`finish` leaves dead letters as they are', async () => {
  const shop = openShop(1)
  await shop.start()
  expect((await shop.finish()).never).toEqual(expect.arrayContaining(['charge held', 'confirm dead']))
})

it('a handler cannot write follow-up events unless the constructs give it the outbox', async () => {
  const shop = openShop(1)
  await shop.deploy({ consumers: { shop: { isDeclared: false, route: { type: 'order.placed' } } } }, { orders: 0 })
  await shop.place(undefined, 'next')
  await shop.pass(MINUTE, 0)
  expect(shop.record.compare().never).toEqual(['charge next', 'prepare-parcel next'])
})

it('a command cannot get a flag that its section lacks', async () => {
  const page = await openShop(1).read('guides/changes.md#check-the-result', { verify: 'verify --made-up' })
  await expect(page.next('verify')).rejects.toThrow('lacks')
})

it('a section includes the sections that it links to, and no others', async () => {
  const shop = openShop(1)
  await shop.start()
  const page = await shop.read('guides/changes.md#schema-evolution-and-event-versioning')
  expect((await page.next('discard', 'any')).words).toContain('shop/confirm')
  await expect(page.next('redrive --handler shop/confirm --as')).rejects.toThrow('does not continue')
})

it('the audit finds effects that are lost, repeated or late, and events that are stuck', async () => {
  const shop = openShop(1)
  await shop.start()
  shop.app.refused.add('confirm late')
  for (const name of ['late', 'next']) await shop.place('own', name)
  await shop.pass(MINUTE)
  shop.fix()
  await shop.type('redrive --group own --out-of-order --yes')
  await shop.type('replay --source billing --group own --handler shipping/prepare-parcel --force --again --yes')
  await shop.pass(MINUTE)
  await shop.deploy({ consumers: { shipping: { isEnabled: false } } })
  await shop.place('own', 'lost')
  expect(await shop.redriveAndFinish()).toMatchObject({
    twice: ['prepare-parcel late', 'prepare-parcel next'],
    late: ['confirm late'],
    never: expect.arrayContaining(['prepare-parcel lost']),
    stuck: ['shipping.fifo'],
  })
})
