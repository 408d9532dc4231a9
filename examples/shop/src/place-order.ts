import { isOutboxError, type Outbox } from 'dynamodb-outbox'
import { ConfirmationRequested, OrderPlaced, OrderUnpaid } from './events.ts'
import { PAYMENT_MS, unpaidKey } from './payment.ts'

export type Order = {
  readonly orderId: string
  readonly customerId: string
  readonly sku: string
  readonly quantity: number
}

type Orders = { readonly outbox: Outbox; readonly shopTable: string; readonly now: () => number }

/**
 * Writes an order and its events in one transaction. Either all of them are stored, or nothing is. One event waits, and
 * cancels the order if it is not paid in time.
 *
 * You can safely call it again: a second call writes nothing, and returns `placed: false`. The keys of the events catch
 * a retry. They expire, so the condition protects an older order.
 *
 * `placed: false` says only that the id is taken. The stored order can have another customer or other items, so give each
 * new order a unique id, such as a UUID.
 */
export function createPlaceOrder({ outbox, shopTable, now }: Orders) {
  // Take only named fields. A caller can send others, such as `pk` or `paid`.
  return async ({ orderId, customerId, sku, quantity }: Order): Promise<{ placed: boolean }> => {
    const Put = {
      TableName: shopTable,
      Item: { pk: `ORDER#${orderId}`, orderId, customerId, sku, quantity },
      ConditionExpression: 'attribute_not_exists(pk)',
    }
    const order = { orderId, customerId, sku, quantity }
    const deliverAt = new Date(now() + PAYMENT_MS)
    const events = [
      OrderPlaced.create({ data: order }),
      ConfirmationRequested.create({ key: `confirmation:${orderId}`, data: { orderId, customerId } }),
      OrderUnpaid.create({ ...unpaidKey(orderId), group: customerId, data: { orderId }, deliverAt }),
    ]
    try {
      const { duplicate } = await outbox.transact({ writes: [{ Put }], events })
      return { placed: !duplicate }
    } catch (error) {
      // A conflict also means that the id is taken: only one of its keys has expired, or it has another customer.
      if (isOutboxError(error, 'CONDITION_FAILED') || isOutboxError(error, 'EVENT_CONFLICT')) return { placed: false }
      throw error
    }
  }
}
