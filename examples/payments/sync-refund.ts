import { on, permanentError } from 'dynamodb-outbox/consumer'
import { RefundChanged, RefundFailed } from './events.ts'
import { createStripe, STRIPE_RETRIES } from './stripe-client.ts'
import { changeOrder, findOrder } from './tables.ts'

/** Copies a refund's current status to its order. The event's `group` keeps an older fetch from overwriting a newer one. */
export const syncRefund = on(
  RefundChanged,
  'sync-refund',
  async ({ data }, ctx) => {
    const stripe = await createStripe()
    const { status, metadata } = await stripe.refunds.retrieve(data.id)
    const order = metadata?.orderId ? await findOrder(metadata.orderId) : undefined
    if (!order) return // this app did not make the refund
    if (order.refundStatus === status) return
    const hasFailed = status === 'failed' || status === 'canceled'
    const events = hasFailed ? [RefundFailed.create({ source: 'payments', data })] : []
    await ctx.commit([changeOrder(order, { refundStatus: status })], { events })
  },
  { ...STRIPE_RETRIES, emits: [RefundFailed] },
)

/** A bank can reject a refund days later. That needs a person, so this makes a dead letter, which triggers an alarm. */
export const reportRefund = on(RefundFailed, 'report-refund', () => {
  throw permanentError('The refund failed. Repay it another way')
})
