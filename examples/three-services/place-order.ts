import { createOutbox } from 'dynamodb-outbox'
import { type Order, OrderPlaced } from './events.ts'

const outbox = createOutbox()

export async function handler({ orderId, email, total, address }: Order): Promise<void> {
  // Take only named fields. A caller can send others, such as `pk`.
  const order = { orderId, email, total, ...(address && { address: { zip: address.zip } }) }
  const Item = { ...order, pk: `order/${orderId}` }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.SHOP_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } }],
    events: [OrderPlaced.create({ source: 'shop', key: `placed/${orderId}`, data: order })],
  })
}
