import { createOutbox } from 'dynamodb-outbox'
import { OrderUnpaid } from './events.ts'

const outbox = createOutbox()

/** A repeated call writes nothing. Once its key has expired, it throws `CONDITION_FAILED`. */
export async function handler({ orderId, item }: { orderId: string; item: string }) {
  const deadline = { timer: `unpaid/${orderId}`, deliverAt: Date.now() + 30 * 60_000 }
  const Put = {
    TableName: process.env.SHOP_TABLE,
    Item: { pk: orderId, item },
    ConditionExpression: 'attribute_not_exists(pk)',
  }
  await outbox.transact({
    writes: [{ Put }],
    // With `item` in the data, another order with this id throws `EVENT_CONFLICT`, instead of passing for a retry.
    events: [OrderUnpaid.create({ key: `placed/${orderId}`, data: { orderId, item }, ...deadline })],
  })
}
