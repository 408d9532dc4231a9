import { createConsumer, on } from 'dynamodb-outbox/consumer'
import { PriceChanged } from './events.ts'

const updateCatalog = on(PriceChanged, 'update-catalog', async ({ data }, ctx) => {
  const entry = { pk: `catalog/${data.productId}`, price: data.price }
  await ctx.commit([{ Put: { TableName: process.env.SHOP_TABLE, Item: entry } }])
})

export const catalog = { name: 'catalog', handlers: [updateCatalog] }
export const handler = createConsumer(catalog)
