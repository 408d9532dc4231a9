import { on } from 'dynamodb-outbox/consumer'
import { PayoutRequested } from './events.ts'
import { createStripe, STRIPE_RETRIES } from './stripe-client.ts'
import { lookUp } from './tables.ts'

/**
 * Makes one transfer for each `payoutId`. Creating a transfer moves money, and its key expires, so this first looks for an
 * earlier call. Never react to an error by requesting the payout under a new id: the first may have been paid.
 */
export const paySeller = on(
  PayoutRequested,
  'pay-seller',
  async ({ data: { payoutId, sellerId, cents } }) => {
    const { transfers } = await createStripe()
    const earlier = await transfers.list({ transfer_group: payoutId, limit: 1 })
    if (earlier.data.length > 0) return

    // Read the account now, so that you can correct it and redrive. Keep it out of the look-up and the key.
    const seller = await lookUp('seller', sellerId)
    if (!seller) throw new Error('Add the seller to the directory')
    await transfers.create(
      { amount: cents, currency: 'usd', destination: seller.account, transfer_group: payoutId },
      // The key covers an earlier call that is not in the list yet. Stripe can repeat an error until the key expires.
      { idempotencyKey: `payout/${payoutId}` },
    )
  },
  STRIPE_RETRIES,
)
