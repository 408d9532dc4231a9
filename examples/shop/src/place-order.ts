import type { Outbox } from 'dynamodb-outbox'
import { ConfirmationRequested, OrderPlaced, OrderUnpaid, SOURCE } from './events.ts'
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
 * You can safely call it again. The keys of the events contain the order id, so a second call writes nothing and
 * returns `placed: false`.
 */
export function createPlaceOrder({ outbox, shopTable, now }: Orders) {
  return async (order: Order): Promise<{ placed: boolean }> => {
    const { orderId, customerId } = order
    const { duplicate } = await outbox.transact({
      writes: [{ Put: { TableName: shopTable, Item: { pk: `ORDER#${orderId}`, ...order } } }],
      events: [
        OrderPlaced.create({ source: SOURCE, group: customerId, sequence: 'auto', data: order }),
        ConfirmationRequested.create({ source: SOURCE, key: `confirmation:${orderId}`, data: { orderId, customerId } }),
        OrderUnpaid.create({ ...unpaidKey(orderId), data: { orderId }, deliverAt: new Date(now() + PAYMENT_MS) }),
      ],
    })
    return { placed: !duplicate }
  }
}
