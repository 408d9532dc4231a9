import { createOutbox } from 'dynamodb-outbox'
import { OrderUnpaid } from './events.ts'

const outbox = createOutbox()

/**
 * Moves the deadline to `minutes` from now. The last call wins, so a repeated call moves it again. Throws
 * `CONDITION_FAILED` if the order is unknown, paid or canceled.
 */
export async function handler({ orderId, minutes }: { orderId: string; minutes: number }) {
  const extendedTo = Date.now() + minutes * 60_000
  const deadline = { timer: `unpaid/${orderId}`, deliverAt: extendedTo }
  const extend = {
    TableName: process.env.SHOP_TABLE,
    Key: { pk: orderId },
    UpdateExpression: 'SET extendedTo = :extendedTo',
    ConditionExpression: 'attribute_exists(pk) AND attribute_not_exists(paid) AND attribute_not_exists(canceled)',
    ExpressionAttributeValues: { ':extendedTo': extendedTo },
  }
  await outbox.transact({
    writes: [{ Update: extend }],
    events: [OrderUnpaid.create({ data: { orderId, extendedTo }, ...deadline })],
  })
  return 'extended'
}
