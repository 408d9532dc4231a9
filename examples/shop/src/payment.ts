import { type Event, type EventKey, isOutboxError, type Outbox } from 'dynamodb-outbox'
import type { HandlerContext } from 'dynamodb-outbox/consumer'
import { SOURCE } from './events.ts'

/** How long an order waits for its payment, in ms. */
export const PAYMENT_MS = 15 * 60_000

/** The key of the event that cancels an unpaid order. The order writes this event, and the payment cancels it. */
export function unpaidKey(orderId: string): EventKey {
  return { source: SOURCE, key: `unpaid:${orderId}` }
}

type Payments = { readonly shopTable: string; readonly now: () => number }

/**
 * Stores the payment of an order, and cancels the event that would cancel the order. Returns `paid: false` if the order
 * is unknown or canceled.
 */
export function createPayOrder({ outbox, shopTable, now }: Payments & { readonly outbox: Outbox }) {
  return async ({ orderId }: { readonly orderId: string }): Promise<{ paid: boolean }> => {
    const pay = {
      Update: {
        TableName: shopTable,
        Key: { pk: `ORDER#${orderId}` },
        UpdateExpression: 'SET paid = if_not_exists(paid, :now)',
        ConditionExpression: 'attribute_exists(pk) AND attribute_not_exists(canceled)',
        ExpressionAttributeValues: { ':now': now() },
      },
    }
    try {
      await outbox.transact({ writes: [pay], cancels: [unpaidKey(orderId)] })
      return { paid: true }
    } catch (error) {
      if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
      return { paid: false }
    }
  }
}

/** Cancels an order, unless it was paid or deleted in the meantime. */
export function createCancelUnpaid({ shopTable, now }: Payments) {
  return async ({ data: { orderId } }: Event<{ orderId: string }>, ctx: HandlerContext): Promise<void> => {
    const cancel = {
      Update: {
        TableName: shopTable,
        Key: { pk: `ORDER#${orderId}` },
        UpdateExpression: 'SET canceled = :now',
        ConditionExpression: 'attribute_exists(pk) AND attribute_not_exists(paid)',
        ExpressionAttributeValues: { ':now': now() },
      },
    }
    try {
      await ctx.commit([cancel])
    } catch (error) {
      if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
    }
  }
}
