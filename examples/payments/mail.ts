import { createConsumer } from 'dynamodb-outbox/consumer'
import { sendReceipt } from './send-receipt.ts'

// Mail has its own consumer, so its function can read neither the orders nor Stripe's key.
export const mail = { name: 'mail', handlers: [sendReceipt] }
export const handler = createConsumer(mail)
