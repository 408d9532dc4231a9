import { permanentError } from 'dynamodb-outbox/consumer'
import { createStripe } from './stripe-client.ts'

/** `refundId` is your own id, and must be the same in each retry. Without `cents`, all that is left is refunded. */
type Refund = { refundId: string; paymentId: string; orderId: string; cents?: number }

/** Call it from a handler. Creating a refund moves money, and its key expires, so this first looks for an earlier call. */
export async function refundPayment({ refundId, paymentId, orderId, cents }: Refund): Promise<void> {
  const { refunds } = await createStripe()
  const earlier = await refunds.list({ payment_intent: paymentId, limit: 100 }).autoPagingToArray({ limit: 10_000 })
  const { status } =
    earlier.find(({ metadata }) => metadata?.refundId === refundId) ??
    (await refunds.create(
      { payment_intent: paymentId, amount: cents, metadata: { refundId, orderId } },
      // The key covers an earlier call that is not in the list yet.
      { idempotencyKey: `refund/${paymentId}/${refundId}` },
    ))
  if (status === 'failed' || status === 'canceled') throw permanentError('The refund failed. Repay it another way')
}
