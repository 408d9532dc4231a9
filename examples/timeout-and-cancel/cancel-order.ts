import { isOutboxError } from 'dynamodb-outbox'
import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderUnpaid } from './events.ts'

const cancelOrder = on(OrderUnpaid, 'cancel-order', async ({ data }, ctx) => {
  const cancel = {
    TableName: process.env.SHOP_TABLE,
    Key: { pk: data.orderId },
    UpdateExpression: 'SET canceled = :true',
    ConditionExpression: 'attribute_not_exists(paid)',
    ExpressionAttributeValues: { ':true': true },
  }
  try {
    await ctx.commit([{ Update: cancel }])
  } catch (error) {
    // The payment came while this event was on its way.
    if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
  }
})

export const orders = { name: 'orders', handlers: [cancelOrder] }
export const handler = createConsumer(orders)
