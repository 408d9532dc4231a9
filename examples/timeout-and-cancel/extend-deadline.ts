import { createOutbox } from 'dynamodb-outbox'
import { OrderUnpaid } from './events.ts'

const outbox = createOutbox()

export async function handler({ orderId, minutes }: { orderId: string; minutes: number }) {
  const deadline = { timer: `unpaid/${orderId}`, deliverAt: Date.now() + minutes * 60_000 }
  const extend = {
    TableName: process.env.SHOP_TABLE,
    Key: { pk: orderId },
    UpdateExpression: 'ADD requestedExtensions :one',
    ConditionExpression: 'attribute_exists(pk) AND attribute_not_exists(paid) AND attribute_not_exists(canceled)',
    ExpressionAttributeValues: { ':one': 1 },
  }
  const { events } = await outbox.transact({
    writes: [{ Update: extend }],
    events: [OrderUnpaid.create({ source: 'shop', data: { orderId }, ...deadline })],
  })
  return events[0]?.previous === 'canceled' ? 'extended' : 'too late'
}
