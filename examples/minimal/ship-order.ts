import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPlaced } from './events.ts'

const shipOrder = on(OrderPlaced, 'ship-order', async ({ data }, ctx) => {
  const shipment = { pk: `shipment/${data.orderId}`, item: data.item }
  await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: shipment } }])
})

export const shipping = { name: 'shipping', handlers: [shipOrder] }
export const handler = createConsumer(shipping)
