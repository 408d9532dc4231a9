import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPaid, OrderPlaced } from './events.ts'

const charge = on(
  OrderPlaced,
  'charge',
  async ({ data }, ctx) => {
    const payment = { pk: `payment/${data.orderId}`, total: data.total }
    await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: payment } }], {
      events: [OrderPaid.create({ source: 'payment', key: `paid/${data.orderId}`, data })],
    })
  },
  { emits: [OrderPaid] },
)

export const payment = { name: 'payment', handlers: [charge] }
export const handler = createConsumer(payment)
