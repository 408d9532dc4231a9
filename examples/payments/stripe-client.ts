import { retryLater } from 'dynamodb-outbox/consumer'
import Stripe from 'stripe'
import { secret } from './secrets.ts'

/** Options for a handler that calls Stripe up to three times. It retries for about 70 minutes. */
export const STRIPE_RETRIES = { maxAttempts: 20, timeoutSeconds: 45 }

export async function createStripe(): Promise<Stripe> {
  const port = process.env.FAKE_PORT
  return new Stripe(await secret('stripe-key'), {
    // This client takes no `ctx.signal`. By default, it waits 80 seconds, three times.
    timeout: 10_000,
    maxNetworkRetries: 0,
    ...(port !== undefined && { protocol: 'http', host: '127.0.0.1', port, telemetry: false }),
  })
}

/**
 * Awaits a read. If Stripe is down, the handler pauses, and its events use up no attempts. That wait can outlast an
 * idempotency key, so refunds and payouts do not use this: one that Stripe answered with a 500 can still complete, unseen
 * by their look-up.
 */
export async function readOrWait<Result>(read: Promise<Result>): Promise<Result> {
  try {
    return await read
  } catch (error) {
    const { StripeAPIError, StripeConnectionError, StripeRateLimitError } = Stripe.errors
    const mayPass = [StripeAPIError, StripeConnectionError, StripeRateLimitError].some((kind) => error instanceof kind)
    if (!mayPass) throw error

    // One payment can cause a 5xx too. It then waits alone, or it would stop all others.
    const isAlone = error instanceof StripeAPIError && (await isStripeUp())
    throw retryLater({ all: !isAlone, reason: 'Stripe is unavailable' })
  }
}

async function isStripeUp(): Promise<boolean> {
  const stripe = await createStripe()
  return stripe.refunds.list({ limit: 1 }).then(
    () => true,
    () => false,
  )
}

/** False if the card is unknown, was removed, or belongs to another customer. */
export async function isSavedCard(
  stripe: Stripe,
  { card, customer }: { card: string; customer: string },
): Promise<boolean> {
  try {
    const method = await readOrWait(stripe.paymentMethods.retrieve(card))
    return method.type === 'card' && method.customer === customer
  } catch (error) {
    if (error instanceof Stripe.errors.StripeError && error.code === 'resource_missing') return false
    throw error
  }
}
