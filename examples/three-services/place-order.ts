import { createOutbox } from 'dynamodb-outbox'
import { type Order, OrderPlaced } from './events.ts'

const outbox = createOutbox()

export async function handler(order: Order): Promise<void> {
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.SHOP_TABLE, Item: { pk: `order/${order.orderId}`, ...order } } }],
    events: [OrderPlaced.create({ source: 'shop', key: `placed/${order.orderId}`, data: order })],
  })
}
