import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { startLocalAws } from 'dynamodb-outbox/testing'

const aws = await startLocalAws({ tables: { shop: ['pk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const placeOrder = await import('./place-order.ts')
const shipOrder = await import('./ship-order.ts')
await aws.deliverTo(shipOrder.handler)

test('an order that is placed is shipped', async () => {
  await placeOrder.handler({ orderId: '1', item: 'tea' })
  await aws.idle()

  const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key: { pk: { S: 'shipment/1' } } }))
  assert.equal(Item?.item?.S, 'tea')
})
