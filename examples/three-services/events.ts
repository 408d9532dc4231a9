import { defineEvent } from 'dynamodb-outbox'
import * as z from 'zod'

/** An order without an address is picked up at the store. */
const schema = z.object({
  orderId: z.string(),
  email: z.string(),
  total: z.number(),
  address: z.object({ zip: z.string() }).optional(),
})

export type Order = z.infer<typeof schema>

export const OrderPlaced = defineEvent({ type: 'order.placed', schema })
export const OrderPaid = defineEvent({ type: 'order.paid', schema: schema.omit({ total: true }) })
export const OrderShipped = defineEvent({ type: 'order.shipped', schema: schema.pick({ orderId: true, email: true }) })
