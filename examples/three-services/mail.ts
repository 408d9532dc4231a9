import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPlaced, OrderShipped } from './events.ts'

const notify = on(
  [OrderPlaced, OrderShipped],
  'notify',
  async ({ type, data }, ctx) => {
    const mail = { pk: `mail/${data.orderId}/${type}`, to: data.email }
    await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: mail } }])
  },
  { onDeadLetter: 'continue' },
)

export const mail = { name: 'mail', handlers: [notify] }
export const handler = createConsumer(mail)
