import { createHmac, randomUUID } from 'node:crypto'

export type Answer = { status: number; body: object | string }
type Params = Record<string, string | undefined>
type Intent = {
  id: string
  status: string
  amount: number
  /** Epoch seconds. */
  created: number
  customer: string
  payment_method: string | null
  metadata: Params
}
type Refund = { id: string; status: string; amount: number; payment_intent: string; metadata: Params }
type Transfer = { id: string; amount: number; destination: string; transfer_group: string | undefined }

const PENDING_SECONDS = 3 * 86_400

const newId = (prefix: string): string => `${prefix}_${randomUUID().replaceAll('-', '')}`
const sum = (items: { amount: number }[]): number => items.reduce((total, { amount }) => total + amount, 0)
const ok = (body: object): Answer => ({ status: 200, body: structuredClone(body) })
const isEffective = ({ status }: Refund): boolean => status !== 'failed' && status !== 'canceled'
const invalid = (message: string, code?: string, status = 400): Answer => ({
  status,
  body: { error: { type: 'invalid_request_error', message, code } },
})
const MISSING = invalid('No such object', 'resource_missing', 404)
const WRONG_STATE = invalid('The status of the PaymentIntent does not allow this', 'payment_intent_unexpected_state')
const BAD_AMOUNT = invalid('The fake needs a positive whole amount in usd')
const LOW_BALANCE = invalid('The available balance is too low for this transfer', 'balance_insufficient')
const UNUSABLE_CARD = invalid('The customer has no such card')

/**
 * The part of Stripe that this app uses. It declines `pm_declined`, wants authentication for `pm_3ds`, and leaves a payment
 * with `pm_slow` processing. A charge can be transferred only after three days.
 */
export class FakeStripe {
  /** The customer of each card. A removed card has `null`. */
  readonly cards = new Map<string | null, string | null>(
    ['pm_visa', 'pm_declined', 'pm_3ds', 'pm_slow'].map((id) => [id, 'cus_1']),
  )
  readonly accounts = new Set(['acct_1', 'acct_2'])
  readonly intents: Intent[] = []
  readonly refunds: Refund[] = []
  readonly transfers: Transfer[] = []
  /** The account starts as README asks you to set it up. The reserve is in cents. */
  payoutSchedule: 'manual' | 'automatic' = 'manual'
  reserve = 100_000

  /** All money that has moved, in cents. */
  totals(): { charged: number; refunded: number; paidOut: number } {
    return {
      charged: sum(this.intents.filter(({ status }) => status === 'succeeded')),
      refunded: sum(this.refunds.filter(isEffective)),
      paidOut: sum(this.transfers),
    }
  }

  /** The cents that a transfer can use. Automatic payouts take all of them to the platform's bank first. */
  #available(): number {
    if (this.payoutSchedule === 'automatic') return 0
    const { refunded, paidOut } = this.totals()
    const latest = Date.now() / 1000 - PENDING_SECONDS
    const charges = this.intents.filter(({ status, created }) => status === 'succeeded' && created <= latest)
    return this.reserve + sum(charges) - refunded - paidOut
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
        return intent ? this.#confirm(intent, params) : MISSING
      case 'POST /v1/payment_intents/:id/cancel':
        if (!intent) return MISSING
        return intent.status.startsWith('requires_') ? ok(Object.assign(intent, { status: 'canceled' })) : WRONG_STATE
      case 'POST /v1/refunds':
        return intent ? this.#refund(intent, params) : MISSING
      case 'GET /v1/refunds':
        return list(this.refunds, params)
      case 'GET /v1/refunds/:id':
        return refund ? ok(refund) : MISSING
      case 'POST /v1/transfers':
        return this.#transfer(params)
      case 'GET /v1/transfers':
        return list(this.transfers, params)
      default:
        return invalid(`The fake does not support ${route}`, undefined, 404)
    }
  }

  #create(params: Params): Answer {
    const { amount, currency, customer = '', payment_method = '', confirm } = params
    if (!isDollarAmount(amount, currency)) return BAD_AMOUNT
    if (Number(amount) < 50) return invalid('The amount must be at least 50 cents', 'amount_too_small')
    if (this.cards.get(payment_method) !== customer) return UNUSABLE_CARD
    const intent = {
      id: newId('pi'),
      status: 'requires_confirmation',
      amount: Number(amount),
      created: Math.floor(Date.now() / 1000),
      customer,
      payment_method,
      metadata: { orderId: params['metadata[orderId]'] },
    }
    this.intents.push(intent)
    return confirm === 'true' ? this.#confirm(intent, params) : ok(intent)
  }

  #confirm(intent: Intent, { off_session }: Params): Answer {
    if (intent.status !== 'requires_confirmation') return WRONG_STATE
    if (this.cards.get(intent.payment_method) !== intent.customer) return UNUSABLE_CARD
    const needsCustomer = intent.payment_method === 'pm_3ds'
    if (needsCustomer && off_session !== 'true') return ok(Object.assign(intent, { status: 'requires_action' }))
    if (needsCustomer || intent.payment_method === 'pm_declined') {
      const code = needsCustomer ? 'authentication_required' : 'card_declined'
      Object.assign(intent, { status: 'requires_payment_method', payment_method: null })
      const error = { type: 'card_error', code, message: 'Declined', payment_intent: { ...intent } }
      return { status: 402, body: { error } }
    }
    intent.status = intent.payment_method === 'pm_slow' ? 'processing' : 'succeeded'
    return ok(intent)
  }

  #refund(intent: Intent, params: Params): Answer {
    if (intent.status !== 'succeeded') return WRONG_STATE
    const left = intent.amount - sum(this.refunds.filter((one) => one.payment_intent === intent.id && isEffective(one)))
    const amount = Number(params.amount ?? left)
    if (left === 0) return invalid('The charge is already refunded', 'charge_already_refunded')
    if (amount > left) return invalid('The amount is more than is left of the charge')
    const metadata = { refundId: params['metadata[refundId]'], orderId: params['metadata[orderId]'] }
    const refund = { id: newId('re'), status: 'succeeded', amount, payment_intent: intent.id, metadata }
    this.refunds.push(refund)
    return ok(refund)
  }

  #transfer({ amount, currency, destination = '', transfer_group }: Params): Answer {
    if (!isDollarAmount(amount, currency)) return BAD_AMOUNT
    if (!this.accounts.has(destination)) return invalid('No such destination')
    if (Number(amount) > this.#available()) return LOW_BALANCE
    const transfer = { id: newId('tr'), amount: Number(amount), destination, transfer_group }
    this.transfers.push(transfer)
    return ok(transfer)
  }
}

function isDollarAmount(cents: string | undefined, currency: string | undefined): boolean {
  return currency === 'usd' && /^[1-9]\d*$/.test(cents ?? '')
}

/** Returns one page, with the newest item first. */
function list(items: Record<string, unknown>[], { limit = '10', starting_after, ...filter }: Params): Answer {
  const found = items.filter((item) => Object.entries(filter).every(([name, value]) => item[name] === value)).reverse()
  const rest = found.slice(found.findIndex(({ id }) => id === starting_after) + 1)
  return ok({ object: 'list', data: rest.slice(0, Number(limit)), has_more: rest.length > Number(limit) })
}

/** Returns the request with which Stripe would deliver this event now. */
export function signWebhook(event: object, secret: string): { headers: Params; body: string } {
  const body = JSON.stringify({ object: 'event', ...event }, null, 2)
  const time = Math.floor(Date.now() / 1000)
  const signature = createHmac('sha256', secret).update(`${time}.${body}`).digest('hex')
  return { headers: { 'stripe-signature': `t=${time},v1=${signature}` }, body }
}
