import { defineEvent } from 'dynamodb-outbox'
import * as z from 'zod'

export const OrderUnpaid = defineEvent({
  type: 'order.unpaid',
  schema: z.object({ orderId: z.string(), item: z.string().optional(), extendedTo: z.number().optional() }),
  source: 'shop',
})
