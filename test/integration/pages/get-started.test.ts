import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { expect, it, vi } from 'vitest'
import { createConsumer } from '../../../src/consumer/index.ts'
import { replay } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { ANN } from '../../support/setups/wired-shop.ts'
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

it('a replay of a past period leaves the view alone, and a whole one repairs it', async () => {
  const { aws, open, read } = await openPage(PAGE, { shop: ['pk'] })
  await aws.deliverTo(createConsumer({ name: 'views', handlers: [(await open('last-order.ts')).lastOrder] }))
  const { handler: placeOrder } = await open('place-order.ts')
  const Key = { pk: 'last-order/customer-1' }
  const view = async () => (await read('shop')).find(({ pk }) => pk === Key.pk)
  const replayView = async (period: object) => {
    const options = { source: 'shop', handlers: ['views/last-order'], onEstimate: () => true, ...ANN, ...period }
    const { replayed } = await replay(aws.system(), options)
    await aws.idle()
    return [replayed, (await view())?.['orderId']]
  }

  await placeOrder({ orderId: 'order-1', customerId: 'customer-1', item: 'tea' })
  await aws.advanceTime(HOUR)
  const to = aws.clock.now()
  await aws.advanceTime(HOUR)
  await placeOrder({ orderId: 'order-2', customerId: 'customer-1', item: 'tea' })
  await aws.idle()
  expect(await replayView({ to })).toEqual([1, 'order-2'])

  await aws.dynamo.send(
    new PutItemCommand({ TableName: 'shop', Item: marshall({ ...(await view()), orderId: 'wrong' }) }),
  )
  expect(await replayView({})).toEqual([2, 'order-2'])
})

it('the sample CDK app routes events from PlaceOrder to ShipOrder and SendMail', async () => {
  const template = (await synthesizeApp(PAGE, 'app.ts'))('Shop')
  expectShop(template, 'OutboxMailQueue.Arn → SendMail')
  expect(environmentOf(template, 'ShipOrder')['OUTBOX_TABLE']).toBe('OutboxTable')
  template.hasResourceProperties('AWS::DynamoDB::Table', { TableName: 'shop', BillingMode: 'PAY_PER_REQUEST' })
})
