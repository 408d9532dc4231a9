import { createHmac, randomUUID } from 'node:crypto'

export type Answer = { status: number; body: object | string }
type Params = Record<string, string | undefined>
type Intent = { id: string; status: string; amount: number; customer: string; payment_method: string | null }
type Refund = { id: string; status: string; amount: number; payment_intent: string; metadata: Params }
type Transfer = { id: string; amount: number; destination: string; transfer_group: string | undefined }

const newId = (prefix: string): string => `${prefix}_${randomUUID().replaceAll('-', '')}`
const sum = (items: { amount: number }[]): number => items.reduce((total, { amount }) => total + amount, 0)
const ok = (body: object): Answer => ({ status: 200, body: structuredClone(body) })
const list = (data: object[]): Answer => ok({ object: 'list', data, has_more: false })
const invalid = (message: string, code?: string, status = 400): Answer => ({
  status,
  body: { error: { type: 'invalid_request_error', message, code } },
})
const MISSING = invalid('No such object', 'resource_missing', 404)
const WRONG_STATE = invalid('The status of the PaymentIntent does not allow this', 'payment_intent_unexpected_state')
const UNUSABLE_CARD = invalid('The customer has no such card')

/** The part of Stripe that this app uses. It declines `pm_declined`, and leaves a payment with `pm_slow` processing. */
export class FakeStripe {
  /** The customer of each card. A removed card has `null`. */
  readonly cards = new Map<string | null, string | null>(
    ['pm_visa', 'pm_declined', 'pm_slow'].map((id) => [id, 'cus_1']),
  )
  readonly accounts = new Set(['acct_1', 'acct_2'])
  readonly intents: Intent[] = []
  readonly refunds: Refund[] = []
  readonly transfers: Transfer[] = []

  /** All money that has moved, in cents. */
  totals(): { charged: number; refunded: number; paidOut: number } {
    return {
      charged: sum(this.intents.filter(({ status }) => status === 'succeeded')),
      refunded: sum(this.refunds.filter(({ status }) => status !== 'failed')),
      paidOut: sum(this.transfers),
    }
  }

  handle(route: string, id: string, params: Params): Answer {
    const intent = this.intents.find((one) => one.id === (params.payment_intent ?? id))
    const refund = this.refunds.find((one) => one.id === id)
    switch (route) {
      case 'GET /v1/payment_methods/:id':
        if (!this.cards.has(id)) return MISSING
        return ok({ id, type: id === 'pm_bank' ? 'us_bank_account' : 'card', customer: this.cards.get(id) })
      case 'POST /v1/payment_intents':
        return this.#create(params)
      case 'GET /v1/payment_intents/:id':
        return intent ? ok(intent) : MISSING
      case 'POST /v1/payment_intents/:id/confirm':
        return intent ? this.#confirm(intent) : MISSING
      case 'POST /v1/payment_intents/:id/cancel':
        if (!intent) return MISSING
        return intent.status.startsWith('requires_') ? ok(Object.assign(intent, { status: 'canceled' })) : WRONG_STATE
      case 'POST /v1/refunds':
        return intent ? this.#refund(intent, params) : MISSING
      case 'GET /v1/refunds':
        return list(this.refunds.filter(matching(params)))
      case 'GET /v1/refunds/:id':
        return refund ? ok(refund) : MISSING
      case 'POST /v1/transfers':
        return this.#transfer(params)
      case 'GET /v1/transfers':
        return list(this.transfers.filter(matching(params)))
      default:
        return invalid(`The fake does not support ${route}`, undefined, 404)
    }
  }

  #create({ amount, customer = '', payment_method = '', confirm }: Params): Answer {
    if (this.cards.get(payment_method) !== customer) return UNUSABLE_CARD
    const intent = {
      id: newId('pi'),
      status: 'requires_confirmation',
      amount: Number(amount),
      customer,
      payment_method,
    }
    this.intents.push(intent)
    return confirm === 'true' ? this.#confirm(intent) : ok(intent)
  }

  #confirm(intent: Intent): Answer {
    if (intent.status !== 'requires_confirmation') return WRONG_STATE
    if (this.cards.get(intent.payment_method) !== intent.customer) return UNUSABLE_CARD
    if (intent.payment_method === 'pm_declined') {
      Object.assign(intent, { status: 'requires_payment_method', payment_method: null })
      const error = { type: 'card_error', code: 'card_declined', message: 'Declined', payment_intent: { ...intent } }
      return { status: 402, body: { error } }
    }
    intent.status = intent.payment_method === 'pm_slow' ? 'processing' : 'succeeded'
    return ok(intent)
  }

  #refund(intent: Intent, params: Params): Answer {
    if (intent.status !== 'succeeded') return WRONG_STATE
    const left = intent.amount - sum(this.refunds.filter((one) => one.payment_intent === intent.id))
    const amount = Number(params.amount ?? left)
    if (left === 0 || amount > left) return invalid('The charge is already refunded')
    const metadata = { refundId: params['metadata[refundId]'], orderId: params['metadata[orderId]'] }
    const refund = { id: newId('re'), status: 'succeeded', amount, payment_intent: intent.id, metadata }
    this.refunds.push(refund)
    return ok(refund)
  }

  #transfer({ amount, destination = '', transfer_group }: Params): Answer {
    if (!this.accounts.has(destination)) return invalid('No such destination')
    const transfer = { id: newId('tr'), amount: Number(amount), destination, transfer_group }
    this.transfers.push(transfer)
    return ok(transfer)
  }
}

function matching(params: Params): (item: Record<string, unknown>) => boolean {
  return (item) => Object.entries(params).every(([name, value]) => name === 'limit' || item[name] === value)
}

/** Returns the request with which Stripe would deliver this event now. */
export function signWebhook(event: object, secret: string): { headers: Params; body: string } {
  const body = JSON.stringify({ object: 'event', ...event }, null, 2)
  const time = Math.floor(Date.now() / 1000)
  const signature = createHmac('sha256', secret).update(`${time}.${body}`).digest('hex')
  return { headers: { 'stripe-signature': `t=${time},v1=${signature}` }, body }
}
