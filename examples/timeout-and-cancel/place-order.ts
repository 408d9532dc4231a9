import { createOutbox } from 'dynamodb-outbox'
import { OrderUnpaid } from './events.ts'

const outbox = createOutbox()

export async function handler({ orderId, item }: { orderId: string; item: string }) {
  const deadline = { timer: `unpaid/${orderId}`, deliverAt: Date.now() + 30 * 60_000 }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.SHOP_TABLE, Item: { pk: orderId, item } } }],
    events: [OrderUnpaid.create({ source: 'shop', key: `placed/${orderId}`, data: { orderId }, ...deadline })],
  })
}
