import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPaid, OrderShipped } from './events.ts'

export const ship = on(
  OrderPaid,
  'ship',
  async ({ data }, ctx) => {
    const shipment = { pk: `shipment/${data.orderId}`, to: data.address?.zip ?? 'store' }
    await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: shipment } }], {
      events: [OrderShipped.create({ source: 'shipping', key: `shipped/${data.orderId}`, data })],
    })
  },
  { emits: [OrderShipped] },
)

export const shipping = { name: 'shipping', handlers: [ship] }
export const handler = createConsumer(shipping)
