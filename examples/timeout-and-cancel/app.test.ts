import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { startLocalAws } from 'dynamodb-outbox/testing'

const aws = await startLocalAws({ tables: { shop: ['pk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const placeOrder = await import('./place-order.ts')
const payOrder = await import('./pay-order.ts')
const extendDeadline = await import('./extend-deadline.ts')
const cancelOrder = await import('./cancel-order.ts')
await aws.deliverTo(cancelOrder.handler)

const MINUTE = 60_000

async function isCanceled(orderId: string) {
  const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key: { pk: { S: orderId } } }))
  return Item?.canceled?.BOOL ?? false
}

test('an order is canceled if it is not paid in 30 minutes', async () => {
  await placeOrder.handler({ orderId: 'extended', item: 'tea' })
  assert.equal(await extendDeadline.handler({ orderId: 'extended', minutes: 60 }), 'extended')
  await placeOrder.handler({ orderId: 'paid', item: 'tea' })
  await placeOrder.handler({ orderId: 'unpaid', item: 'tea' })
  await payOrder.handler({ orderId: 'paid' })

  await aws.advanceTime(29 * MINUTE)
  assert.equal(await isCanceled('unpaid'), false)
  await aws.advanceTime(2 * MINUTE)
  assert.equal(await isCanceled('unpaid'), true)
  assert.equal(await isCanceled('paid'), false)
  await assert.rejects(payOrder.handler({ orderId: 'unpaid' }), { code: 'CONDITION_FAILED' })

  assert.equal(await isCanceled('extended'), false)
  await aws.advanceTime(30 * MINUTE)
  assert.equal(await isCanceled('extended'), true)
})

test('a timer that has already fired does not cancel an extended order, or create a deleted one', async () => {
  await placeOrder.handler({ orderId: 'late', item: 'tea' })
  await extendDeadline.handler({ orderId: 'late', minutes: 600 })

  for (const orderId of ['late', 'deleted']) {
    await aws.runHandler(cancelOrder.cancelOrder, { data: { orderId } })
    assert.equal(await isCanceled(orderId), false)
  }
})
