import { type Event, isOutboxError } from 'dynamodb-outbox'
import type { HandlerContext } from 'dynamodb-outbox/consumer'
import { StockRejected, StockReserved } from './events.ts'
import type { Order } from './place-order.ts'

/**
 * Takes the stock for an order exactly once, except in a replay. One transaction changes the stock, stores the
 * reservation, writes the next event, and marks this event as handled.
 *
 * If there is not enough stock, the condition fails and nothing is written. Then the handler commits a rejection
 * instead.
 */
export function createReserveStock({ shopTable, now }: { readonly shopTable: string; readonly now: () => number }) {
  return async ({ data: { orderId, sku, quantity }, sequence }: Event<Order>, ctx: HandlerContext): Promise<void> => {
    const decide = (outcome: 'reserved' | 'rejected') => ({
      Put: {
        TableName: shopTable,
        Item: { pk: `RESERVATION#${ctx.idempotencyKey}`, orderId, sku, outcome, sequence, at: now() },
      },
    })
    const takeStock = {
      Update: {
        TableName: shopTable,
        Key: { pk: `STOCK#${sku}` },
        UpdateExpression: 'SET available = available - :quantity',
        ConditionExpression: 'available >= :quantity',
        ExpressionAttributeValues: { ':quantity': quantity },
      },
    }
    const followUp = { key: `stock:${orderId}`, data: { orderId, sku } }
    try {
      await ctx.commit([takeStock, decide('reserved')], { events: [StockReserved.create(followUp)] })
    } catch (error) {
      if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
      await ctx.commit([decide('rejected')], { events: [StockRejected.create(followUp)] })
    }
  }
}
