import type { Event } from 'dynamodb-outbox'
import { type ConsumerOptions, type HandlerContext, on } from 'dynamodb-outbox/consumer'
import { StockRejected, StockReserved } from './events.ts'

/**
 * The consumer of another team. A rule of the event bus sends it the reserved stock through a standard queue.
 *
 * The bus may deliver an event twice, and in any order. `prepared` counts how often a parcel was prepared. Thanks to
 * the ledger, it stays at 1.
 */
export function shippingOptions({ shopTable }: { readonly shopTable: string }): ConsumerOptions {
  const prepareParcel = async (
    { data }: Event<{ orderId: string; sku: string }>,
    ctx: HandlerContext,
  ): Promise<void> => {
    const prepared = {
      Update: {
        TableName: shopTable,
        Key: { pk: `PARCEL#${data.orderId}` },
        UpdateExpression: 'SET sku = :sku, #at = :now ADD prepared :one',
        ExpressionAttributeNames: { '#at': 'at' },
        ExpressionAttributeValues: { ':sku': data.sku, ':now': Date.now(), ':one': 1 },
      },
    }
    await ctx.commit([prepared])
  }
  return {
    name: 'shipping',
    handlers: [on(StockReserved, 'prepare-parcel', prepareParcel)],
    ignore: [StockRejected.type],
  }
}
