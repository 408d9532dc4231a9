import { expect, it } from 'vitest'
import { MINUTE, openShop } from './harness/shop.ts'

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
  expect(await shop.finish()).toEqual({})
  expect(new Set(shop.record.effects.map(({ effect }) => effect)).size).toBe(5)
})

it('the audit finds effects that are lost, repeated or late, and events that are stuck', async () => {
  const shop = openShop(1)
  await shop.start()
  shop.app.refused.add('confirm late')
  for (const name of ['late', 'next']) await shop.place('own', name)
  await shop.pass(MINUTE)
  shop.fix()
  await shop.type('redrive --group own --yes')
  await shop.type('replay --source billing --group own --handler shipping/prepare-parcel --again --yes')
  await shop.pass(MINUTE)
  await shop.deploy({ consumers: { shipping: { isEnabled: false } } })
  await shop.place('own', 'lost')
  expect(await shop.finish()).toMatchObject({
    twice: ['prepare-parcel late', 'prepare-parcel next'],
    late: ['confirm late'],
    never: expect.arrayContaining(['prepare-parcel lost']),
    stuck: ['shipping.fifo'],
  })
})
