import { on } from 'dynamodb-outbox/consumer'
import { Resend } from 'resend'
import { PaymentFailed, PaymentSucceeded } from './events.ts'
import { secret, setting } from './secrets.ts'

/** Mails the receipt, or asks for another card. A handler has one key, so it sends one mail. */
export const sendReceipt = on(
  [PaymentSucceeded, PaymentFailed],
  'send-receipt',
  async ({ type, data }, { idempotencyKey, signal }) => {
    // Use the event's data, and neither a table nor the clock: a retry must send the same request.
    const amount = `$${(data.cents / 100).toFixed(2)}`
    const content =
      type === PaymentSucceeded.type
        ? { subject: `Receipt for order ${data.orderId}`, text: `You paid ${amount}. Thank you!` }
        : { subject: `Payment failed for order ${data.orderId}`, text: `Please pay ${amount} with another card.` }
    const mail = { from: setting('MAIL_FROM'), to: data.email, ...content }

    const resend = await createResend()
    const { error } = await resend.emails.send(mail, { idempotencyKey, signal })
    // This client returns its errors. Throw them, or the mail is lost. Their message can contain an address.
    if (error) throw new Error(`Resend answered ${error.statusCode ?? 'nothing'} (${error.name})`)
  },
  // Retries for about 15 hours. Resend remembers a key for 24.
  { maxAttempts: 40, backoff: { capSeconds: 1800 }, timeoutSeconds: 10, onDeadLetter: 'continue' },
)

async function createResend(): Promise<Resend> {
  const port = process.env.FAKE_PORT
  return new Resend(await secret('resend-key'), port === undefined ? {} : { baseUrl: `http://127.0.0.1:${port}` })
}
