import { isOutboxError } from 'dynamodb-outbox'
import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderUnpaid } from './events.ts'

export const cancelOrder = on(OrderUnpaid, 'cancel-order', async ({ data }, ctx) => {
  const isCurrent = 'attribute_not_exists(extendedTo) OR extendedTo = :extendedTo'
  const cancel = {
    TableName: process.env.SHOP_TABLE,
    Key: { pk: data.orderId },
    UpdateExpression: 'SET canceled = :true',
    ConditionExpression: `attribute_exists(pk) AND attribute_not_exists(paid) AND (${isCurrent})`,
    ExpressionAttributeValues: { ':true': true, ':extendedTo': data.extendedTo ?? 0 },
  }
  try {
    await ctx.commit([{ Update: cancel }])
  } catch (error) {
    // The order was paid, extended or deleted while this event was on its way.
    if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
  }
})

export const orders = { name: 'orders', handlers: [cancelOrder] }
export const handler = createConsumer(orders)
