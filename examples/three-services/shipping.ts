import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPaid, OrderShipped } from './events.ts'

export const ship = on(
  OrderPaid,
  'ship',
  async ({ data: { orderId, email, address } }, ctx) => {
    const shipment = { pk: `shipment/${orderId}`, to: address?.zip ?? 'store' }
    await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: shipment } }], {
      events: [OrderShipped.create({ source: 'shipping', key: `shipped/${orderId}`, data: { orderId, email } })],
    })
  },
  { emits: [OrderShipped] },
)

export const shipping = { name: 'shipping', handlers: [ship] }
export const handler = createConsumer(shipping)
