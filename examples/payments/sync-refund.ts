import { on, permanentError } from 'dynamodb-outbox/consumer'
import { RefundChanged, RefundFailed } from './events.ts'
import { hasFailed, REFUND_FAILED } from './refund-payment.ts'
import { createStripe, readOrWait, STRIPE_RETRIES } from './stripe-client.ts'
import { changeOrder, findOrder } from './tables.ts'

/** Copies a refund's current status to its order. The event's `group` keeps an older fetch from overwriting a newer one. */
export const syncRefund = on(
  RefundChanged,
  'sync-refund',
  async ({ data }, ctx) => {
    const stripe = await createStripe()
    const refund = await readOrWait(stripe.refunds.retrieve(data.id))
    const { id, status, payment_intent: paymentId } = refund
    if (typeof paymentId !== 'string') return
    // Take the order's id from the payment, because a refund from Stripe's Dashboard does not have it.
    const { orderId } = (await readOrWait(stripe.paymentIntents.retrieve(paymentId))).metadata
    const order = orderId ? await findOrder(orderId) : undefined
    if (!order) return // this app did not make the payment
    // The key reports a failure once, also in a replay, which has `eventsAgain`.
    const report = { key: `refund-failed/${id}`, data: { id, orderId: order.orderId } }
    const events = hasFailed(refund) ? [RefundFailed.create(report)] : []
    await ctx.commit([changeOrder(order, { refunds: { ...order.refunds, [id]: status } })], { events })
  },
  { ...STRIPE_RETRIES, emits: [RefundFailed], eventsAgain: true },
)

/** A bank can reject a refund days later. That needs a person, so this makes a dead letter, which triggers an alarm. */
export const reportRefund = on(RefundFailed, 'report-refund', () => {
  throw permanentError(REFUND_FAILED)
})
