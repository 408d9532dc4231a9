import { on } from 'dynamodb-outbox/consumer'
import { outcomeEvent, PaymentCreated, PaymentFailed, PaymentRequested } from './events.ts'
import { createStripe, isSavedCard, STRIPE_RETRIES } from './stripe-client.ts'
import { changeOrder, readOrder } from './tables.ts'

/** The first half of a charge: creates a PaymentIntent and commits its id. Only that id is ever confirmed. */
export const createPayment = on(
  PaymentRequested,
  'create-payment',
  async ({ data }, ctx) => {
    const order = await readOrder(data.orderId)
    // A replayed old try must not do the work of the current one. Its follow-up event would name the wrong try.
    if (order.tryNumber !== data.tryNumber) return
    if (order.canceled || order.outcome || order.paymentId) return
    const { orderId, tryNumber, cents } = order

    const stripe = await createStripe()
    if (!(await isSavedCard(stripe, order))) {
      const events = [outcomeEvent(PaymentFailed, order)]
      await ctx.commit([changeOrder(order, { outcome: 'failed' })], { events })
      return
    }
    // Never add `confirm: true`. Without it, no money moves, and a retry only leaves an unused PaymentIntent behind.
    const { id: paymentId } = await stripe.paymentIntents.create({
      amount: cents,
      currency: 'usd',
      customer: order.customer,
      payment_method: order.card,
      allowed_payment_method_types: ['card'],
      metadata: { orderId },
    })
    const key = `${PaymentCreated.type}/${orderId}/${tryNumber}`
    const events = [PaymentCreated.create({ key, data: { orderId, tryNumber } })]
    await ctx.commit([changeOrder(order, { paymentId })], { events })
  },
  // Each write can succeed only once, so a replay that makes it must also publish its event.
  { ...STRIPE_RETRIES, emits: [PaymentCreated, PaymentFailed], eventsAgain: true },
)
