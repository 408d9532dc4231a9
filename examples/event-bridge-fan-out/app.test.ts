import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { startLocalAws } from 'dynamodb-outbox/testing'

const aws = await startLocalAws({ tables: { shop: ['pk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const placeOrder = await import('./place-order.ts')
const shipOrder = await import('./ship-order.ts')
const createInvoice = await import('./create-invoice.ts')
await aws.deliverTo(shipOrder.handler, createInvoice.handler)

test('an order that is placed is shipped and gets an invoice', async () => {
  await placeOrder.handler({ orderId: '1', item: 'tea', total: 12 })
  await aws.idle()

  for (const pk of ['shipment/1', 'invoice/1']) {
    const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key: { pk: { S: pk } } }))
    assert.ok(Item, pk)
  }
})
