import { createOutbox } from 'dynamodb-outbox'
import Stripe from 'stripe'
import { RefundChanged } from './events.ts'
import { type HttpRequest, json, type Reply, rawBody } from './http.ts'
import { secret } from './secrets.ts'

const outbox = createOutbox()

/** Verifies the signature, stores an event, and only then responds with 200. sync-refund.ts does the work. */
export async function handler(request: HttpRequest): Promise<Reply> {
  const signingSecret = await secret('stripe-webhook-secret')
  let hook: Stripe.Event
  try {
    hook = Stripe.webhooks.constructEvent(rawBody(request), request.headers['stripe-signature'] ?? '', signingSecret)
  } catch (error) {
    // Do not log the error, because it contains the body.
    console.warn(
      /thin event/.test(String(error))
        ? 'Rejected a thin event. The endpoint must send snapshot events.'
        : "Rejected a webhook. If Stripe sent it, check the endpoint's signing secret.",
    )
    return json(400, { error: 'Invalid signature or body' })
  }
  if (hook.type === 'refund.created' || hook.type === 'refund.updated' || hook.type === 'refund.failed') {
    // Store only the id: webhooks arrive in any order, and a redelivery can have another body.
    const { id } = hook.data.object
    await outbox.transact({
      events: [RefundChanged.create({ key: hook.id, data: { id } })],
    })
  }
  return json(200, {})
}
