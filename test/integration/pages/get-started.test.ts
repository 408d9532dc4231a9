import { expect, it } from 'vitest'
import { openPage } from './open-page.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/start/get-started.md'

it('an order that is placed twice is shipped once', async () => {
  const { aws, open, read } = await openPage(PAGE, { shop: ['pk'] })
  await aws.deliverTo((await open('ship-order.ts')).handler)
  const { handler: placeOrder } = await open('place-order.ts')
  const order = { orderId: 'order-1', customerId: 'customer-1', item: 'tea' }
  expect(await placeOrder(order)).toMatchObject({ duplicate: false })
  expect(await placeOrder(order)).toMatchObject({ duplicate: true })
  await aws.idle()
  const items = await read('shop')
  expect(items).toHaveLength(2)
  expect(items).toContainEqual({ pk: 'shipment/order-1', item: 'tea' })
})

it('the app sends the events of one function to the other', { timeout: 60_000 }, async () => {
  expectShop((await synthesizeApp(PAGE, 'app.ts'))('Shop'))
})
