import { permanentError } from 'dynamodb-outbox/consumer'
import Stripe from 'stripe'
import { createStripe } from './stripe-client.ts'

/** `refundId` is your own id, and must be the same in each retry. Without `cents`, all that is left is refunded. */
type Refund = { refundId: string; paymentId: string; orderId: string; cents?: number }

export const REFUND_FAILED = 'A refund failed. Check the payment in Stripe before you repay it another way'
export const hasFailed = ({ status }: Stripe.Refund): boolean => status === 'failed' || status === 'canceled'

/** Call it from a handler. Creating a refund moves money, and its key expires, so this first looks for an earlier call. */
export async function refundPayment({ refundId, paymentId, orderId, cents }: Refund): Promise<void> {
  const { refunds } = await createStripe()
  const earlier = await refunds.list({ payment_intent: paymentId, limit: 100 }).autoPagingToArray({ limit: 10_000 })
  let refund = earlier.find(({ metadata }) => metadata?.refundId === refundId)
  const isRest = cents === undefined
  // A person may have repaid a failed refund outside Stripe, so Stripe no longer knows how much is left.
  if (!refund && isRest && earlier.some(hasFailed)) throw permanentError(REFUND_FAILED)
  try {
    refund ??= await refunds.create(
      { payment_intent: paymentId, amount: cents, metadata: { refundId, orderId } },
      // The key covers an earlier call that is not in the list yet.
      { idempotencyKey: `refund/${paymentId}/${refundId}` },
    )
  } catch (error) {
    // Nothing is left, for example after a refund in Stripe's Dashboard.
    if (isRest && error instanceof Stripe.errors.StripeError && error.code === 'charge_already_refunded') return
    throw error
  }
  if (hasFailed(refund)) throw permanentError(REFUND_FAILED)
}
