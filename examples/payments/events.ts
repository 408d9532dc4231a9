import { defineEvent } from 'dynamodb-outbox'
import { z } from 'zod'

const order = z.object({ orderId: z.string() })
const paymentTry = order.extend({ tryNumber: z.number() })
const cents = z.number().int().positive()
const outcome = order.extend({ email: z.string(), cents })
const payout = z.object({ payoutId: z.string(), sellerId: z.string(), cents })
const refund = z.object({ id: z.string() })
const source = 'payments'

export const PaymentRequested = defineEvent({ type: 'payment.requested', schema: paymentTry, source: 'shop' })
export const PaymentCreated = defineEvent({ type: 'payment.created', schema: paymentTry, source })

// With this group, the receipt of the next try waits while the mail about a decline is retried.
const ofOrder = { schema: outcome, source, group: ({ orderId }: { orderId: string }) => orderId }
export const PaymentSucceeded = defineEvent({ type: 'payment.succeeded', ...ofOrder })
export const PaymentFailed = defineEvent({ type: 'payment.failed', ...ofOrder })

type Try = z.infer<typeof outcome> & { tryNumber: number }

/**
 * Returns the event that reports the outcome of one try. Its key must always come with the same type, group and data, or
 * the commit throws `EVENT_CONFLICT`. So the key contains the type, and the data has only fields that never change.
 */
export function outcomeEvent(definition: typeof PaymentSucceeded | typeof PaymentFailed, order: Try) {
  const { orderId, tryNumber, email, cents } = order
  return definition.create({ key: `${definition.type}/${orderId}/${tryNumber}`, data: { orderId, email, cents } })
}

export const OrderCanceled = defineEvent({ type: 'order.canceled', schema: order, source: 'shop' })
export const RefundChanged = defineEvent({
  type: 'refund.changed',
  schema: refund,
  source: 'stripe',
  group: ({ id }) => id,
})
export const RefundFailed = defineEvent({ type: 'refund.failed', schema: refund.extend(order.shape), source })

export const SettlementDue = defineEvent({ type: 'settlement.due', schema: z.object({ scheduledAt: z.string() }) })
export const SettlementRequested = defineEvent({ type: 'settlement.requested', schema: order, source })
export const PayoutRequested = defineEvent({ type: 'payout.requested', schema: payout, source })
