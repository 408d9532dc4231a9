import { on, retryLater } from 'dynamodb-outbox/consumer'
import Stripe from 'stripe'
import { outcomeEvent, PaymentCreated, PaymentFailed, PaymentSucceeded } from './events.ts'
import { createStripe, isSavedCard, readOrWait, STRIPE_RETRIES } from './stripe-client.ts'
import { changeOrder, readOrder } from './tables.ts'

/**
 * The second half of a charge: confirms the PaymentIntent that create-payment.ts has committed. An idempotency key expires,
 * but a PaymentIntent can succeed only once. So a retry, redrive or replay is safe at any age.
 */
export const chargeCard = on(
  PaymentCreated,
  'charge-card',
  async ({ data }, ctx) => {
    const order = await readOrder(data.orderId)
    const { orderId, paymentId } = order
    // A replayed old try must not charge the card of the current one, whose own event you may have discarded.
    if (order.tryNumber !== data.tryNumber) return
    if (order.canceled || order.outcome || !paymentId) return

    const stripe = await createStripe()
    let intent: Stripe.PaymentIntent = await readOrWait(stripe.paymentIntents.retrieve(paymentId))
    if (intent.status === 'requires_confirmation') {
      // If the card was removed, an earlier confirm may still be on its way. Canceling makes the failure final.
      const isSaved = await isSavedCard(stripe, order)
      intent = isSaved ? await confirm(stripe, paymentId) : await stripe.paymentIntents.cancel(paymentId)
    }

    if (intent.status === 'succeeded') {
      const paid = changeOrder(order, { outcome: 'paid', unsettled: orderId })
      await ctx.commit([paid], { events: [outcomeEvent(PaymentSucceeded, order)] })
    } else if (intent.status === 'requires_payment_method' || intent.status === 'canceled') {
      const failed = changeOrder(order, { outcome: 'failed' })
      await ctx.commit([failed], { events: [outcomeEvent(PaymentFailed, order)] })
    } else if (intent.status === 'processing') {
      // Waiting is safe here, because each run reads the status first.
      throw retryLater({ seconds: 600, reason: 'The bank has not answered yet' })
    } else {
      throw new Error(`The payment's status is ${intent.status}`)
    }
  },
  // The outcome is written only once, so a replay that writes it must also publish its event.
  { ...STRIPE_RETRIES, emits: [PaymentSucceeded, PaymentFailed], eventsAgain: true },
)

async function confirm(stripe: Stripe, paymentId: string): Promise<Stripe.PaymentIntent> {
  try {
    // Pass no idempotency key. With one, Stripe would repeat a 500 for a day.
    return await stripe.paymentIntents.confirm(paymentId, { off_session: true })
  } catch (error) {
    if (error instanceof Stripe.errors.StripeCardError && error.payment_intent) return error.payment_intent
    // No other error is a decline. A 400 can even mean that an overlapping confirm has succeeded.
    throw error
  }
}
