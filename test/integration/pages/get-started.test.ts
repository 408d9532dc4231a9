import { expect, it, vi } from 'vitest'
import { environmentOf } from '../cdk/kit.ts'
import { openPage, repeat } from './open-page.ts'
import { expectShop, synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/start/get-started.md'

it('the sample app ships an order once even if the order is placed twice', async () => {
  const { aws, open, read } = await openPage(PAGE, { shop: ['pk'] })
  const log = vi.spyOn(console, 'log').mockReturnValue()
  await aws.deliverTo((await open('ship-order.ts')).handler, (await open('send-mail.ts')).handler)
  const { handler: placeOrder } = await open('place-order.ts')
  const order = { orderId: 'order-1', customerId: 'customer-1', item: 'tea' }
  const duplicates = await repeat(async () => (await placeOrder(order)).duplicate)
  expect(duplicates.toSorted()).toEqual([false, true, true])
  await aws.idle()
  const items = await read('shop')
  expect(items).toHaveLength(2)
  expect(items).toContainEqual({ pk: 'shipment/order-1', item: 'tea' })
  expect(log.mock.calls).toEqual([['Order order-1 is on its way', expect.stringMatching(/^[0-9a-f]{64}$/)]])
})

it('the sample CDK app routes events from PlaceOrder to ShipOrder and SendMail', async () => {
  const template = (await synthesizeApp(PAGE, 'app.ts'))('Shop')
  expectShop(template, 'OutboxMailQueue.Arn → SendMail')
  expect(environmentOf(template, 'ShipOrder')['OUTBOX_TABLE']).toBe('OutboxTable')
  template.hasResourceProperties('AWS::DynamoDB::Table', { TableName: 'shop', BillingMode: 'PAY_PER_REQUEST' })
})
