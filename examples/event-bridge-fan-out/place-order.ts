import { createOutbox } from 'dynamodb-outbox'
import { OrderPlaced } from './events.ts'

const outbox = createOutbox()

export async function handler({ orderId, item, total }: { orderId: string; item: string; total: number }) {
  const Item = { pk: `order/${orderId}`, orderId, item, total }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.SHOP_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } }],
    events: [OrderPlaced.create({ source: 'shop', key: `placed/${orderId}`, data: { orderId, item, total } })],
  })
}
