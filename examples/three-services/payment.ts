import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPaid, OrderPlaced } from './events.ts'

const charge = on(
  OrderPlaced,
  'charge',
  async ({ data: { orderId, email, total, address } }, ctx) => {
    const payment = { pk: `payment/${orderId}`, total }
    await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: payment } }], {
      events: [OrderPaid.create({ source: 'payment', key: `paid/${orderId}`, data: { orderId, email, address } })],
    })
  },
  { emits: [OrderPaid] },
)

export const payment = { name: 'payment', handlers: [charge] }
export const handler = createConsumer(payment)
