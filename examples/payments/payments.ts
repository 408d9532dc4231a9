import { createConsumer } from 'dynamodb-outbox/consumer'
import { cancelPayment } from './cancel-payment.ts'
import { chargeCard } from './charge-card.ts'
import { createPayment } from './create-payment.ts'
import { paySeller } from './pay-seller.ts'
import { findUnsettled, settleOrder } from './settle-orders.ts'
import { reportRefund, syncRefund } from './sync-refund.ts'

export const payments = {
  name: 'payments',
  handlers: [createPayment, chargeCard, cancelPayment, syncRefund, reportRefund, findUnsettled, settleOrder, paySeller],
}
export const handler = createConsumer(payments)
