import { on, retryLater } from 'dynamodb-outbox/consumer'
import { OrderCanceled } from './events.ts'
import { refundPayment } from './refund-payment.ts'
import { createStripe, STRIPE_RETRIES } from './stripe-client.ts'
import { readOrder } from './tables.ts'

/** Cancels or refunds the order's PaymentIntent. It asks Stripe, because an order without an outcome may be charged. */
export const cancelPayment = on(
  OrderCanceled,
  'cancel-payment',
  async ({ data: { orderId } }) => {
    const { paymentId } = await readOrder(orderId)
    if (!paymentId) return // and create-payment.ts commits none for a canceled order

    const stripe = await createStripe()
    const { status } = await stripe.paymentIntents.retrieve(paymentId)
    if (status === 'canceled') return
    if (status === 'processing') throw retryLater({ seconds: 600, reason: 'The bank has not answered yet' })
    if (status === 'succeeded') return refundPayment({ refundId: `cancel/${paymentId}`, paymentId, orderId })

    // This throws if a confirm was faster. The retry then refunds.
    const intent = await stripe.paymentIntents.cancel(paymentId)
    if (intent.status !== 'canceled') throw new Error(`The payment's status is ${intent.status}`)
  },
  STRIPE_RETRIES,
)
