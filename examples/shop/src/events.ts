import { defineEvent } from 'dynamodb-outbox'
import * as v from 'valibot'

/** The events of the shop. Producers and handlers share these definitions, so `data` is typed and checked on both sides. */

export const SOURCE = 'shop'

const Order = v.object({
  orderId: v.string(),
  customerId: v.string(),
  sku: v.string(),
  quantity: v.pipe(v.number(), v.integer(), v.minValue(1)),
})

/** In the group of the customer. So the orders of a customer get their stock in the order in which they were placed. */
export const OrderPlaced = defineEvent({
  type: 'order.placed',
  schema: Order,
  source: SOURCE,
  group: ({ customerId }) => customerId,
})

/** Without a group, because the order of confirmations does not matter. */
export const ConfirmationRequested = defineEvent({
  type: 'order.confirmation-requested',
  schema: v.object({ orderId: v.string(), customerId: v.string() }),
  source: SOURCE,
})

/** Waits for 15 minutes, unless the order is paid first. In the customer's group, so it cannot overtake its order. */
export const OrderUnpaid = defineEvent({ type: 'order.unpaid', schema: v.object({ orderId: v.string() }) })

const Stock = v.object({ orderId: v.string(), sku: v.string() })

export const StockReserved = defineEvent({ type: 'stock.reserved', schema: Stock, source: SOURCE })
export const StockRejected = defineEvent({ type: 'stock.rejected', schema: Stock, source: SOURCE })
