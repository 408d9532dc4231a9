import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { OrderPlaced } from './events.ts'

const createInvoice = on(OrderPlaced, 'create-invoice', async ({ data }, ctx) => {
  const invoice = { pk: `invoice/${data.orderId}`, total: data.total }
  await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: invoice } }])
})

export const invoicing = { name: 'invoicing', handlers: [createInvoice] }
export const handler = createConsumer(invoicing)
