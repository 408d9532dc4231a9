import { setTimeout } from 'node:timers/promises'
import * as api from '../api.ts'
import { SettlementDue } from '../events.ts'
import { setting } from '../secrets.ts'
import * as startJob from '../start-job.ts'
import * as webhook from '../stripe-webhook.ts'
import { db, readOrder } from '../tables.ts'
import { FakeProviders } from './fake-providers.ts'
import { signWebhook } from './fake-stripe.ts'
import { apiRequest, type Call, DIRECTORY } from './sample-data.ts'

const secret = setting('FAKE_SECRET')
const fake = new FakeProviders({ stripe: secret, resend: secret })
await fake.start(Number(setting('FAKE_PORT')))
for (const Item of DIRECTORY) await db.put({ TableName: process.env.DIRECTORY_TABLE, Item })

console.log('Order 1: the first card is declined, and the second is charged.')
const first = await post('/orders', { body: { sku: 'tea', card: 'pm_declined' } })
await until(() => fake.mails.length >= 1)
await post('/orders/{orderId}/pay', { orderId: first, body: { card: 'pm_visa' } })
await until(() => fake.mails.length >= 2)

console.log('Order 2: Stripe charges the card, but responds with a 502. The retry finds that charge.')
fake.faults.set('POST /v1/payment_intents/:id/confirm', (run) => {
  run()
  return { status: 502, body: 'Bad Gateway' }
})
const second = await post('/orders', { body: { sku: 'tea', card: 'pm_visa' } })
await until(() => fake.mails.length >= 3)

console.log('Order 2 is canceled, and a webhook reports its refund.')
await post('/orders/{orderId}/cancel', { orderId: second })
await until(() => fake.stripe.refunds.length >= 1)
await webhook.handler(
  signWebhook({ id: 'evt_1', type: 'refund.created', data: { object: fake.stripe.refunds[0] } }, secret),
)
await until(async () => (await readOrder(second)).refunds !== undefined)

console.log('The daily job pays the seller for order 1.')
await startJob.handler({ type: SettlementDue.type, time: new Date().toISOString() })
await until(() => fake.stripe.transfers.length >= 1)

const { charged, refunded, paidOut } = fake.stripe.totals()
console.log(`Done: ${charged} cents charged, ${refunded} refunded, ${paidOut} paid out, ${fake.mails.length} mails`)

/** Returns the order's id. */
async function post(path: string, call: Call): Promise<string> {
  const { statusCode, body } = await api.handler(apiRequest(`POST ${path}`, call))
  if (statusCode !== 202) throw new Error(`The API answered ${statusCode}: ${body}`)
  return JSON.parse(body).orderId
}

async function until(isDone: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isDone())) await setTimeout(200)
}
