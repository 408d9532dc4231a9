import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { startLocalAws } from 'dynamodb-outbox/testing'

const aws = await startLocalAws({ tables: { shop: ['pk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const placeOrder = await import('./place-order.ts')
const payment = await import('./payment.ts')
const shipping = await import('./shipping.ts')
const mail = await import('./mail.ts')
await aws.deliverTo(payment.handler, shipping.handler, mail.handler)

test('an order goes through all three services', async () => {
  await placeOrder.handler({ orderId: '17', email: 'customer@example.org', total: 12, address: { zip: '10115' } })
  await aws.idle()

  const { Items = [] } = await aws.dynamo.send(new ScanCommand({ TableName: 'shop' }))
  const stored = Items.map(({ pk }) => pk?.S).sort()
  assert.deepEqual(stored, ['mail/17/order.placed', 'mail/17/order.shipped', 'order/17', 'payment/17', 'shipment/17'])
})

test('an order without an address goes to the store', async () => {
  const data = { orderId: '18', email: 'customer@example.org' }
  const { items, events } = await aws.runHandler(shipping.ship, { data })

  assert.deepEqual(items, [{ Put: { TableName: 'shop', Item: { pk: 'shipment/18', to: 'store' } } }])
  assert.equal(events[0]?.key, 'shipped/18')
})

test('only the placed order has the total, so no schema can convert it twice', async () => {
  const withTotal = (await aws.events()).filter(({ data }) => 'total' in Object(data))

  assert.deepEqual(
    withTotal.map(({ type }) => type),
    ['order.placed'],
  )
})
