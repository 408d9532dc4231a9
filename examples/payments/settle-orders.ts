import { on } from 'dynamodb-outbox/consumer'
import { PayoutRequested, SettlementDue, SettlementRequested } from './events.ts'
import { changeOrder, db, readOrder } from './tables.ts'

const SELLER_PERCENT = 90

/**
 * The daily job. It takes all unsettled orders, and not those of one day. So the next run finds what this one misses, such
 * as a payment that is redriven late.
 */
export const findUnsettled = on(
  SettlementDue,
  'find-unsettled',
  async (_event, ctx) => {
    const { Items = [], LastEvaluatedKey } = await db.scan({
      TableName: process.env.ORDERS_TABLE,
      IndexName: 'unsettled',
      ExclusiveStartKey: ctx.cursor,
      Limit: 24,
    })
    const events = Items.map(({ orderId }) => SettlementRequested.create({ data: { orderId } }))
    await ctx.commit([], { events, next: LastEvaluatedKey })
  },
  { emits: [SettlementRequested] },
)

/** Marks the order in the commit that requests its payout. So neither another job nor a cancellation can take it too. */
export const settleOrder = on(
  SettlementRequested,
  'settle-order',
  async ({ data: { orderId } }, ctx) => {
    const order = await readOrder(orderId)
    if (!order.unsettled) return
    const cents = Math.floor((order.cents * SELLER_PERCENT) / 100)
    const data = { payoutId: `order/${orderId}`, sellerId: order.sellerId, cents }
    const events = [PayoutRequested.create({ key: `${PayoutRequested.type}/${orderId}`, data })]
    await ctx.commit([changeOrder(order, { settled: true, unsettled: undefined })], { events })
  },
  // An order is marked only once, so a replay that marks it must also request its payout.
  { emits: [PayoutRequested], eventsAgain: true },
)
