import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { createOutbox } from 'dynamodb-outbox'
import { on } from 'dynamodb-outbox/consumer'
import { startLocalAws } from 'dynamodb-outbox/testing'
import { OrderUnpaid } from './src/events.ts'
import { createCancelUnpaid } from './src/payment.ts'
import { createPlaceOrder } from './src/place-order.ts'

const aws = await startLocalAws({ tables: { shop: ['pk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)

const shop = await import('./functions/shop.ts')
const shipping = await import('./functions/shipping.ts')
await aws.deliverTo(shop.handler, shipping.handler)

const table = DynamoDBDocument.from(aws.dynamo)
const read = async (pk: string) => (await table.get({ TableName: 'shop', Key: { pk } })).Item
const placeOrder = createPlaceOrder({ outbox: createOutbox(), shopTable: 'shop', now: () => Date.now() })

test('an order that is placed twice takes its stock once, and gets one parcel', async () => {
  await table.put({ TableName: 'shop', Item: { pk: 'STOCK#tea', available: 5 } })
  const order = { orderId: '1', customerId: 'ann', sku: 'tea', quantity: 2 }
  assert.deepEqual([await placeOrder(order), await placeOrder(order)], [{ placed: true }, { placed: false }])
  await aws.idle()

  assert.equal((await read('STOCK#tea'))?.available, 3)
  assert.equal((await read('PARCEL#1'))?.prepared, 1)
})

test('the deadline cancels only an unpaid order, and does not create a deleted one', async () => {
  const cancelUnpaid = on(OrderUnpaid, 'cancel-unpaid', createCancelUnpaid({ shopTable: 'shop', now: () => 2 }))
  await table.put({ TableName: 'shop', Item: { pk: 'ORDER#unpaid' } })
  await table.put({ TableName: 'shop', Item: { pk: 'ORDER#paid', paid: 1 } })
  for (const orderId of ['unpaid', 'paid', 'deleted']) await aws.runHandler(cancelUnpaid, { data: { orderId } })

  assert.deepEqual(await read('ORDER#unpaid'), { pk: 'ORDER#unpaid', canceled: 2 })
  assert.deepEqual(await read('ORDER#paid'), { pk: 'ORDER#paid', paid: 1 })
  assert.equal(await read('ORDER#deleted'), undefined)
})
