import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { after, afterEach, beforeEach, describe, type TestContext, test } from 'node:test'
import { discard, pause, redrive, replay, resume } from 'dynamodb-outbox/ops'
import { startLocalAws } from 'dynamodb-outbox/testing'
import { json } from './http.ts'
import { FakeProviders, type Fault, failure } from './local/fake-providers.ts'
import { signWebhook } from './local/fake-stripe.ts'
import { apiRequest, type Call, DIRECTORY } from './local/sample-data.ts'
import type { Order } from './tables.ts'

const SECRET = 'fake-secret'
const CREATE = 'POST /v1/payment_intents'
const CONFIRM = 'POST /v1/payment_intents/:id/confirm'
const CANCEL = 'POST /v1/payment_intents/:id/cancel'
const REFUND = 'POST /v1/refunds'
const TRANSFER = 'POST /v1/transfers'
const MAIL = 'POST /emails'
const BAD_GATEWAY = { status: 502, body: '<h1>Bad Gateway</h1>' }
const WAIT = { timeoutMs: 120_000 }

const aws = await startLocalAws({
  tables: { orders: { keys: ['orderId'], indexes: { unsettled: ['unsettled'] } }, replies: ['id'], directory: ['id'] },
  alwaysRetry: true,
})
after(() => aws.stop())
Object.assign(process.env, aws.env, { FAKE_SECRET: SECRET, MAIL_FROM: 'shop@example.com' })
const api = await import('./api.ts')
const webhook = await import('./stripe-webhook.ts')
const startJob = await import('./start-job.ts')
const { cancelPayment } = await import('./cancel-payment.ts')
const { chargeCard } = await import('./charge-card.ts')
const { paySeller } = await import('./pay-seller.ts')
const { refundPayment } = await import('./refund-payment.ts')
const { respondOnce } = await import('./respond-once.ts')
const { sendReceipt } = await import('./send-receipt.ts')
const { createStripe, readOrWait } = await import('./stripe-client.ts')
const { db, readOrder } = await import('./tables.ts')
const { payments } = await import('./payments.ts')
const { mail } = await import('./mail.ts')
// These tests fail hundreds of attempts on purpose. Remove this logger to see them.
const logger = { debug() {}, info() {}, warn() {}, error() {} }
await aws.deliverTo({ ...payments, logger }, { ...mail, logger })

let fake: FakeProviders
let earlierEvents = 0

beforeEach(async () => {
  fake = new FakeProviders({ stripe: SECRET, resend: SECRET })
  process.env.FAKE_PORT = String(await fake.start())
  for (const Item of DIRECTORY) await db.put({ TableName: 'directory', Item })
  earlierEvents = (await aws.events()).length
})

afterEach(async () => {
  await skipHours(2)
  fake.stop()
  if (deadLetters() > 0) await discard(aws.system(), { select: { all: true }, by: 'test', reason: 'The test is over' })
  const { Items = [] } = await db.scan({ TableName: 'orders' })
  for (const { orderId } of Items) await db.delete({ TableName: 'orders', Key: { orderId } })
})

const skipHours = (hours: number) => aws.advanceTime(hours * 3_600_000, WAIT)
/** Handles what is due now, and leaves the retries waiting. */
const runDue = () => skipHours(0)
const deadLetters = () => aws.queue('dead-letters.fifo').depth().visible
const redriveAll = () => redrive(aws.system(), { select: { all: true }, by: 'test' })
const events = async () => (await aws.events()).slice(earlierEvents)
const countEvents = async (type: string) => (await events()).filter((event) => event.type === type).length
const runJob = (time = new Date().toISOString()) => startJob.handler({ type: 'settlement.due', time })
const setAccount = (account: string) => db.put({ TableName: 'directory', Item: { id: 'seller/s1', account } })

async function call(route: string, options: Call) {
  const { statusCode, body } = await api.handler(apiRequest(route, options))
  return { statusCode, ...JSON.parse(body) }
}
const show = (orderId: string) => call('GET /orders/{orderId}', { orderId })
const cancel = (orderId: string) => call('POST /orders/{orderId}/cancel', { orderId })
const payAgain = (orderId: string, card = 'pm_visa') => call('POST /orders/{orderId}/pay', { orderId, body: { card } })

async function place(card = 'pm_visa'): Promise<string> {
  const { orderId } = await call('POST /orders', { body: { sku: 'tea', card } })
  await runDue()
  return orderId
}

async function pauseHandler(name: string): Promise<() => Promise<unknown>> {
  await pause(aws.system(), { name, by: 'test' })
  await aws.advanceTime(10_000, WAIT)
  return () => resume(aws.system(), { name })
}

async function replayAll(selected?: { id: string }[], { withEvents = false } = {}): Promise<void> {
  const handlers = payments.handlers.map(({ name }) => `payments/${name}`)
  const ids = (selected ?? (await events())).map(({ id }) => ({ id }))
  await replay(aws.system(), { events: ids, handlers, again: true, force: true, withEvents, by: 'test' })
}

/** Replays the events of one type for one handler, without `withEvents`. */
async function replayType(type: string, handler: string): Promise<void> {
  const ids = (await events()).filter((event) => event.type === type).map(({ id }) => ({ id }))
  const { replayed } = await replay(aws.system(), {
    events: ids,
    handlers: [`payments/${handler}`],
    again: true,
    by: 'test',
  })
  assert.ok(replayed > 0, 'Nothing was replayed')
  await runDue()
}

/** Waits for all retries. Then checks all money, mails and dead letters of this test. Whatever you leave out must be 0. */
async function expectTotals(expected: Record<string, number>): Promise<void> {
  await skipHours(2)
  const receipts = fake.mails.filter(({ subject }) => subject.startsWith('Receipt')).length
  assert.deepEqual(
    { ...fake.stripe.totals(), receipts, declines: fake.mails.length - receipts, deadLetters: deadLetters() },
    { charged: 0, refunded: 0, paidOut: 0, receipts: 0, declines: 0, deadLetters: 0, ...expected },
  )
  assert.deepEqual([...fake.faults.keys()], [], 'A fault has not happened')
}
const PAID = { charged: 1000, receipts: 1 }
const REFUNDED = { ...PAID, refunded: 1000 }
const PAID_OUT = { ...PAID, paidOut: 900 }

/** The next request to this route takes effect, but its caller gets `answer`. */
function succeedBut(route: string, answer: ReturnType<Fault>, { goDown = false } = {}): void {
  fake.faults.set(route, (run) => {
    run()
    fake.isDown = goDown
    return answer
  })
}

/** The next request to this route fails, and takes effect when you call the returned function. */
function completeLater(route: string, { blockRetries = false } = {}): () => void {
  let complete: () => void = () => assert.fail('The request has not arrived')
  fake.faults.set(route, (run) => {
    complete = run
    if (blockRetries) fake.downRoute = route
    return failure(500, 'api_error')
  })
  return () => complete()
}

/** Runs `action` while the next request to this route is on its way. */
function during(route: string, action: (orderId: string) => unknown): void {
  fake.faults.set(route, async (run) => {
    const { Items = [] } = await db.scan({ TableName: 'orders' })
    await action(Items[0]?.orderId)
    return run()
  })
}

async function redriveAfter26Hours(): Promise<void> {
  await skipHours(26)
  assert.equal(deadLetters(), 1)
  fake.isDown = false
  await redriveAll()
}

/** Ends an outage that has lasted longer than all attempts would. */
async function recoverAfter2Hours(): Promise<void> {
  await skipHours(2)
  assert.equal(deadLetters(), 0)
  fake.isDown = false
}

function refundInDashboard(amount: number): void {
  const params = { payment_intent: fake.stripe.intents.at(-1)?.id, amount: String(amount) }
  assert.equal(fake.stripe.handle(REFUND, '', params).status, 200)
}

/** The bank rejects all refunds so far, and Stripe sends their webhooks. */
async function failRefunds(status = 'failed'): Promise<void> {
  for (const refund of fake.stripe.refunds) {
    refund.status = status
    await webhook.handler(signWebhook({ id: randomUUID(), type: 'refund.updated', data: { object: refund } }, SECRET))
  }
}

function finishProcessing(): void {
  for (const intent of fake.stripe.intents) if (intent.status === 'processing') intent.status = 'succeeded'
}

for (const { what, route, handler, start, expected } of [
  { what: 'creation', route: CREATE, handler: 'create-payment', start: () => place(), expected: PAID },
  { what: 'charge', route: CONFIRM, handler: 'charge-card', start: () => place(), expected: PAID },
  { what: 'refund', route: REFUND, handler: 'cancel-payment', start: () => place().then(cancel), expected: REFUNDED },
  {
    what: 'payout',
    route: TRANSFER,
    handler: 'pay-seller',
    start: () => place().then(() => runJob()),
    expected: PAID_OUT,
  },
]) {
  describe(`money moves once if the ${what} is followed by`, () => {
    test('a lost response', async () => {
      succeedBut(route, 'lost')
      await start()
      await expectTotals(expected)
    })

    const waits = route === CREATE || route === CONFIRM
    test(`a 502, an outage, and ${waits ? 'no dead letter' : 'a redrive 26 hours later'}`, async () => {
      succeedBut(route, BAD_GATEWAY, { goDown: true })
      await start()
      await (waits ? recoverAfter2Hours() : redriveAfter26Hours())
      await expectTotals(expected)
    })

    test('a bug, and a redrive 26 hours later', async (t) => {
      const stripe = await createStripe()
      const resource = { refund: stripe.refunds, payout: stripe.transfers }[what] ?? stripe.paymentIntents
      const prototype = Object.getPrototypeOf(resource)
      // Each call reaches Stripe, and then throws. After the first, so do the reads of the retries.
      let hasCalled = false
      during(route, () => {
        hasCalled = true
      })
      for (const name of ['create', 'confirm', 'retrieve', 'list'].filter((name) => name in prototype)) {
        const original = prototype[name]
        const bug = () => {
          throw new TypeError('A bug')
        }
        t.mock.method(prototype, name, (...args: unknown[]) => {
          if (name === 'list') return hasCalled ? bug() : original.apply(resource, args)
          return original.apply(resource, args).then((result: unknown) => (hasCalled ? bug() : result))
        })
      }
      await start()
      await skipHours(2)
      t.mock.restoreAll()
      await redriveAfter26Hours()
      await expectTotals(expected)
    })

    test('a 502, and a pause of 25 hours', async () => {
      succeedBut(route, BAD_GATEWAY, { goDown: true })
      await start()
      await runDue()
      const resumeHandler = await pauseHandler(`payments/${handler}`)
      await skipHours(25)
      fake.isDown = false
      await resumeHandler()
      await expectTotals(expected)
    })

    test('a 500 whose request completes later', async () => {
      const complete = completeLater(route)
      await start()
      await skipHours(0.01)
      complete()
      await expectTotals(expected)
    })
  })
}

test('a replay of all events after 26 hours changes nothing', async () => {
  await place('pm_unknown')
  await place('pm_declined')
  await payAgain(await place('pm_declined'))
  await cancel(await place())
  await runJob()
  await skipHours(26)
  const intents = fake.stripe.intents.length
  const { Items } = await db.scan({ TableName: 'orders' })
  const { length } = await events()
  for (const withEvents of [false, true]) {
    await replayAll(undefined, { withEvents })
    await expectTotals({ charged: 2000, refunded: 1000, paidOut: 900, receipts: 2, declines: 3 })
    assert.equal(fake.stripe.intents.length, intents)
    assert.deepEqual((await db.scan({ TableName: 'orders' })).Items, Items)
    assert.equal((await events()).length, length)
  }
})

/** Plays a bug: a handler that reads such an order finds nothing to do, and returns. */
function overlookOrders(t: TestContext, isOverlooked: (order: Order) => boolean): void {
  const get = db.get.bind(db)
  t.mock.method(db, 'get', async (input: Parameters<typeof get>[0]) => {
    const { Item } = await get(input)
    const isHit = input.TableName === 'orders' && isOverlooked(Item as Order)
    return { Item: isHit ? { ...Item, canceled: true, unsettled: undefined } : Item }
  })
}

const CREATION = { handler: 'create-payment', type: 'payment.requested', isDue: (order: Order) => !order.paymentId }
const CHARGE = { handler: 'charge-card', type: 'payment.created', isDue: (order: Order) => !!order.paymentId }
const SETTLING = { handler: 'settle-order', type: 'settlement.requested', isDue: (order: Order) => !!order.unsettled }

for (const { handler, type, isDue, card, before, expected } of [
  { ...CREATION, card: 'pm_visa', before: {}, expected: PAID },
  { ...CREATION, card: 'pm_unknown', before: {}, expected: { declines: 1 } },
  { ...CHARGE, card: 'pm_visa', before: {}, expected: PAID },
  { ...CHARGE, card: 'pm_declined', before: {}, expected: { declines: 1 } },
  { ...SETTLING, card: 'pm_visa', before: PAID, expected: PAID_OUT },
]) {
  describe(`a replay of ${handler} for ${card}, without a flag,`, () => {
    const start = async () => {
      const orderId = await place(card)
      if (handler === SETTLING.handler) await runJob()
      await skipHours(26)
      return orderId
    }

    test('repeats nothing after a sound run', async () => {
      const orderId = await start()
      const state = async () => [await readOrder(orderId), (await events()).length, fake.stripe.intents.length]
      const sound = await state()
      await replayType(type, handler)
      await expectTotals(expected)
      assert.deepEqual(await state(), sound)
    })

    test('leads to the next step after a run that committed nothing', async (t) => {
      overlookOrders(t, isDue)
      await start()
      await expectTotals(before)
      t.mock.restoreAll()
      await replayType(type, handler)
      await expectTotals(expected)
    })
  })
}

describe('a replay', () => {
  test('repeats nothing after four tries, each of which has its own mail', async () => {
    const orderId = await place('pm_declined')
    for (const card of ['pm_unknown', 'pm_declined', 'pm_visa']) {
      await payAgain(orderId, card)
      await runDue()
    }
    await skipHours(26)
    await expectTotals({ ...PAID, declines: 3 })
    const intents = fake.stripe.intents.length
    await replayAll()
    await expectTotals({ ...PAID, declines: 3 })
    assert.equal(fake.stripe.intents.length, intents)
  })

  for (const { handler, type, isDue } of [CREATION, CHARGE])
    test(`of both tries finishes the second, if ${handler} has committed nothing for it`, async (t) => {
      const orderId = await place('pm_declined')
      overlookOrders(t, (order) => order.tryNumber === 2 && isDue(order))
      await payAgain(orderId)
      await expectTotals({ declines: 1 })
      t.mock.restoreAll()
      await replayType(type, handler)
      await expectTotals({ ...PAID, declines: 1 })
    })

  test('of the daily job settles newer orders only with its events', async () => {
    await runJob()
    await runDue()
    const job = await events()
    await place()
    await replayAll(job)
    await expectTotals(PAID)
    await replayAll(job, { withEvents: true })
    await expectTotals(PAID_OUT)
  })
})

describe('after the table of orders is restored,', () => {
  const restore = async (orderId: string, changes: Partial<Order>) => {
    const fields = Object.entries({ ...(await readOrder(orderId)), ...changes })
    await db.put({ TableName: 'orders', Item: Object.fromEntries(fields.filter(([, value]) => value !== undefined)) })
  }

  test('the keys prevent a second receipt and a second request for the payout', async () => {
    const orderId = await place()
    await runJob()
    await skipHours(26)
    await restore(orderId, { outcome: undefined, settled: undefined })
    for (const { type, handler } of [CHARGE, SETTLING]) await replayType(type, handler)
    await expectTotals(PAID_OUT)
    assert.equal((await readOrder(orderId)).settled, true)
    assert.equal(await countEvents('payout.requested'), 1)
  })

  test('a try that fails in the other handler this time is neither a conflict nor a second mail', async () => {
    const orderId = await place('pm_declined')
    await skipHours(26)
    await restore(orderId, { paymentId: undefined, outcome: undefined })
    fake.stripe.cards.set('pm_declined', null)
    await replayType(CREATION.type, CREATION.handler)
    await expectTotals({ declines: 1 })
    assert.equal((await show(orderId)).status, 'failed')
  })

  test('a replay charges an order again that has lost its `paymentId`, as README warns', async () => {
    const orderId = await place()
    await restore(orderId, { paymentId: undefined, outcome: undefined, unsettled: undefined })
    for (const { type, handler } of [CREATION, CHARGE]) await replayType(type, handler)
    await expectTotals({ ...PAID, charged: 2000 })
  })

  test('an order that has lost a try stays pending at its next, as README warns', async () => {
    const orderId = await place('pm_declined')
    await payAgain(orderId, 'pm_declined')
    await runDue()
    await restore(orderId, { tryNumber: 1 })
    await payAgain(orderId)
    await expectTotals({ declines: 2 })
    assert.equal((await show(orderId)).status, 'pending')
  })

  test('a declined try that succeeds this time gets its receipt, and not a conflict', async () => {
    const orderId = await place('pm_declined')
    await restore(orderId, { card: 'pm_visa', paymentId: undefined, outcome: undefined })
    for (const { type, handler } of [CREATION, CHARGE]) await replayType(type, handler)
    await expectTotals({ ...PAID, declines: 1 })
  })
})

describe('a charge', () => {
  test('is declined, and then paid once with another card', async () => {
    const orderId = await place('pm_declined')
    assert.equal((await show(orderId)).status, 'failed')
    const replies = await Promise.all([payAgain(orderId), payAgain(orderId)])
    assert.deepEqual(replies.map(({ statusCode }) => statusCode).sort(), [202, 409])
    await expectTotals({ ...PAID, declines: 1 })
    assert.equal((await show(orderId)).status, 'paid')
  })

  test('with an unknown outcome is repeated neither by the customer nor by a replay', async () => {
    succeedBut(CONFIRM, BAD_GATEWAY, { goDown: true })
    const orderId = await place()
    await recoverAfter2Hours()
    assert.equal((await payAgain(orderId)).statusCode, 409)
    await replayAll()
    await expectTotals(PAID)
  })

  for (const route of [CREATE, CONFIRM])
    test(`is not taken over by a replay of the last try while ${route} fails`, async () => {
      const orderId = await place('pm_declined')
      const firstTry = await events()
      fake.downRoute = route
      await payAgain(orderId)
      await skipHours(2)
      fake.downRoute = undefined
      await replayAll(firstTry)
      await expectTotals({ declines: 1, deadLetters: 1 })
      await redriveAll()
      await expectTotals({ ...PAID, declines: 1 })
    })

  test('is not blocked by a cached 500', async () => {
    for (const route of [CREATE, CONFIRM]) fake.faults.set(route, () => failure(500, 'api_error'))
    await place()
    await expectTotals(PAID)
  })

  test('succeeds once if two runs overlap', async () => {
    during(CONFIRM, (orderId) => aws.runHandler(chargeCard, { data: { orderId, tryNumber: 1 } }))
    await place()
    await expectTotals(PAID)
  })

  test('does not take the 400 after an overlapping confirm for a decline', async () => {
    const resumeHandler = await pauseHandler('payments/charge-card')
    const orderId = await place()
    fake.faults.set(CONFIRM, (run) => {
      run()
      return run()
    })
    await assert.rejects(aws.runHandler(chargeCard, { data: { orderId, tryNumber: 1 } }), { statusCode: 400 })
    await resumeHandler()
    await expectTotals(PAID)
  })

  test('fails if the bank wants authentication', async () => {
    await place('pm_3ds')
    await expectTotals({ declines: 1 })
  })

  test('below the minimum is a dead letter, which a cancellation resolves', async () => {
    await db.put({ TableName: 'directory', Item: { id: 'product/tea', cents: 49, sellerId: 's1' } })
    const orderId = await place()
    await expectTotals({ deadLetters: 1 })
    await cancel(orderId)
    await redriveAll()
    await expectTotals({})
  })

  test('waits for a slow bank', async () => {
    await place('pm_slow')
    await expectTotals({})
    finishProcessing()
    await expectTotals(PAID)
  })

  test("fails for an unknown card, another customer's card, and a bank account", async () => {
    fake.stripe.cards.set('pm_other', 'cus_2')
    await place('pm_unknown')
    await place('pm_other')
    fake.stripe.cards.set('pm_bank', 'cus_1')
    await place('pm_bank')
    await expectTotals({ declines: 3 })
  })

  test('pauses the other payments only if Stripe is down', async () => {
    const stripe = await createStripe()
    const read = () => readOrWait(stripe.paymentMethods.retrieve('pm_visa'))
    fake.faults.set('GET /v1/payment_methods/:id', () => failure(500, 'api_error'))
    await assert.rejects(read, { name: 'RetryLater', all: false })
    fake.isDown = true
    await assert.rejects(read, { name: 'RetryLater', all: true })
  })

  test('does not take an outage for a removed card', async () => {
    fake.downRoute = 'GET /v1/payment_methods/:id'
    await place()
    fake.downRoute = undefined
    await expectTotals(PAID)
  })

  for (const route of [CREATE, CONFIRM]) {
    test(`can be tried again if the card is removed during ${route}`, async () => {
      fake.stripe.cards.set('pm_old', 'cus_1')
      during(route, () => fake.stripe.cards.set('pm_old', null))
      const orderId = await place('pm_old')
      await expectTotals({ declines: 1 })
      await payAgain(orderId)
      await expectTotals({ ...PAID, declines: 1 })
    })
  }

  test('counts as paid if an earlier confirm completes after the card was removed', async () => {
    fake.downRoute = CONFIRM
    await place()
    fake.stripe.cards.set('pm_visa', null)
    during(CANCEL, () => Object.assign(fake.stripe.intents.at(-1) ?? {}, { status: 'succeeded' }))
    await expectTotals(PAID)
  })

  test("that hangs ends at the client's timeout, without a retry by the client", async () => {
    const resumeHandler = await pauseHandler('payments/charge-card')
    const orderId = await place()
    succeedBut(CONFIRM, new Promise(() => {}))
    await assert.rejects(aws.runHandler(chargeCard, { data: { orderId, tryNumber: 1 } }, { hangsAfterMs: 40_000 }), {
      type: 'StripeConnectionError',
    })
    await resumeHandler()
    await expectTotals(PAID)
  })
})

describe('a cancellation', () => {
  test('before the creation leaves no PaymentIntent', async () => {
    fake.isDown = true
    await cancel(await place())
    fake.isDown = false
    await expectTotals({})
    assert.deepEqual(fake.stripe.intents, [])
  })

  test('during the creation charges nothing', async () => {
    // `alwaysRetry` rejects the first run's commit, so the race is with the second run.
    during(CREATE, () => during(CREATE, cancel))
    await place()
    await expectTotals({})
  })

  test('during the retries stops a confirm that is still on its way, and mails no decline', async () => {
    const complete = completeLater(CONFIRM, { blockRetries: true })
    const orderId = await place()
    await cancel(orderId)
    await runDue()
    complete()
    await expectTotals({})
    assert.equal((await show(orderId)).status, 'canceled')
  })

  test('during the retries refunds a charge that the order does not show', async () => {
    succeedBut(CONFIRM, BAD_GATEWAY, { goDown: true })
    await cancel(await place())
    await redriveAfter26Hours()
    await runJob()
    await expectTotals({ charged: 1000, refunded: 1000 })
  })

  test('refunds if a confirm overtakes it', async () => {
    during(CANCEL, completeLater(CONFIRM, { blockRetries: true }))
    await cancel(await place())
    await expectTotals({ charged: 1000, refunded: 1000 })
  })

  test('between the charge and its commit refunds, and pays no seller', async () => {
    during(CONFIRM, () => during('GET /v1/payment_intents/:id', cancel))
    await place()
    await runJob()
    await expectTotals({ charged: 1000, refunded: 1000 })
  })

  test('waits for a slow bank, and then refunds', async () => {
    await cancel(await place('pm_slow'))
    await expectTotals({})
    finishProcessing()
    await expectTotals({ charged: 1000, refunded: 1000 })
  })

  test('finishes only when Stripe says so', async () => {
    fake.downRoute = CONFIRM
    const orderId = await place()
    for (const answer of [failure(400, 'invalid_request_error'), { status: 200, body: { status: 'processing' } }]) {
      fake.faults.set(CANCEL, () => answer)
      await assert.rejects(aws.runHandler(cancelPayment, { data: { orderId } }), /invalid_request_error|processing/)
    }
    await cancel(orderId)
    await expectTotals({})
  })

  test('after a decline is final, and can be repeated', async () => {
    const orderId = await place('pm_declined')
    await cancel(orderId)
    assert.equal((await cancel(orderId)).statusCode, 202)
    assert.equal((await payAgain(orderId)).statusCode, 409)
    assert.equal(await countEvents('order.canceled'), 1)
    await expectTotals({ declines: 1 })
  })

  test('reads consistently, although a local read is never stale', async (t) => {
    const orderId = await place()
    const get = t.mock.method(db, 'get')
    await cancel(orderId)
    await expectTotals(REFUNDED)
    assert.deepEqual(new Set(get.mock.calls.map((one) => one.arguments[0]?.ConsistentRead)), new Set([true]))
  })
})

describe('a refund', () => {
  test('of a part happens once for each id', async () => {
    const { orderId, paymentId = '' } = await readOrder(await place())
    const refund = (refundId: string) => refundPayment({ refundId, paymentId, orderId, cents: 100 })
    const complete = completeLater(REFUND)
    await assert.rejects(refund('first'))
    await assert.rejects(refund('first'))
    complete()
    await skipHours(26)
    for (const refundId of ['first', 'second', 'third']) await refund(refundId)
    await expectTotals({ ...PAID, refunded: 300 })
  })

  test('is found behind a full page of newer refunds', async () => {
    const { orderId, paymentId = '' } = await readOrder(await place())
    const refund = { refundId: 'first', paymentId, orderId, cents: 100 }
    await refundPayment(refund)
    for (let count = 0; count < 100; count++) refundInDashboard(1)
    await skipHours(26)
    await refundPayment(refund)
    await expectTotals({ ...PAID, refunded: 200 })
  })

  test('after a cached 500 is made once the key has expired', async () => {
    fake.faults.set(REFUND, () => failure(500, 'api_error'))
    await cancel(await place())
    await redriveAfter26Hours()
    await expectTotals(REFUNDED)
  })

  for (const cents of [300, 1000]) {
    test(`of ${cents} cents in the Dashboard leaves the rest to a cancellation`, async () => {
      const { orderId, paymentId = '' } = await readOrder(await place())
      refundInDashboard(cents)
      await cancel(orderId)
      await expectTotals(REFUNDED)
      const more = refundPayment({ refundId: 'more', paymentId, orderId, cents: 100 })
      await assert.rejects(more, { code: 'charge_already_refunded' })
    })
  }

  test('in the Dashboard is reported if it fails', async () => {
    await place()
    refundInDashboard(1000)
    await failRefunds('canceled')
    await expectTotals({ ...PAID, deadLetters: 1 })
  })

  test('is reported if it fails after another of the same order', async () => {
    const { orderId, paymentId = '' } = await readOrder(await place())
    for (const refundId of ['first', 'second']) await refundPayment({ refundId, paymentId, orderId, cents: 100 })
    await failRefunds()
    await failRefunds()
    await expectTotals({ ...PAID, deadLetters: 2 })
  })

  test('is reported on its order if it fails, and does not block another part', async () => {
    const { orderId, paymentId = '' } = await readOrder(await place())
    for (const status of ['succeeded', 'failed', 'succeeded']) {
      await refundPayment({ refundId: randomUUID(), paymentId, orderId, cents: 100 })
      const object = Object.assign(fake.stripe.refunds.at(-1) ?? {}, { status })
      await webhook.handler(signWebhook({ id: randomUUID(), type: 'refund.updated', data: { object } }, SECRET))
      await runDue()
    }
    await expectTotals({ ...PAID, refunded: 200, deadLetters: 1 })
    assert.equal((await show(orderId)).refundStatus, 'failed')
  })

  test('of the rest does not repeat a failed part, which a person repays', async () => {
    const { orderId, paymentId = '' } = await readOrder(await place())
    await refundPayment({ refundId: 'part', paymentId, orderId, cents: 300 })
    await failRefunds()
    await cancel(orderId)
    await expectTotals({ ...PAID, deadLetters: 2 })
  })

  test('of a disputed charge is a dead letter', async () => {
    const error = { type: 'invalid_request_error', code: 'charge_disputed', message: 'Disputed' }
    const disputed: Fault = () => {
      fake.faults.set(REFUND, disputed)
      return { status: 400, body: { error } }
    }
    fake.faults.set(REFUND, disputed)
    await cancel(await place())
    await skipHours(2)
    fake.faults.clear()
    await expectTotals({ ...PAID, deadLetters: 1 })
  })

  test('that fails becomes a dead letter', async () => {
    succeedBut(REFUND, BAD_GATEWAY, { goDown: true })
    await cancel(await place())
    await runDue()
    for (const refund of fake.stripe.refunds) refund.status = 'failed'
    fake.isDown = false
    await expectTotals({ ...PAID, deadLetters: 1 })
  })
})

describe('a receipt', () => {
  test('is sent once after a lost response', async () => {
    succeedBut(MAIL, 'lost')
    const subject = `Receipt for order ${await place()}`
    await skipHours(26)
    await expectTotals(PAID)
    assert.deepEqual(fake.mails, [{ to: 'customer@example.org', subject, text: 'You paid $10.00. Thank you!' }])
  })

  for (const card of ['pm_declined', 'pm_unknown'])
    test(`waits while the mail about ${card} is retried`, async () => {
      fake.downRoute = MAIL
      const orderId = await place(card)
      await skipHours(1)
      fake.downRoute = undefined
      await payAgain(orderId)
      await expectTotals({ ...PAID, declines: 1 })
      assert.match(fake.mails.at(-1)?.subject ?? '', /^Receipt/)
    })

  test('does not wait behind a dead letter, and a redrive does not send the old decline after it', async () => {
    fake.downRoute = MAIL
    const orderId = await place('pm_declined')
    await skipHours(23)
    fake.downRoute = undefined
    await payAgain(orderId)
    await expectTotals({ ...PAID, deadLetters: 1 })
    await redriveAll()
    await expectTotals({ ...PAID, deadLetters: 1 })
    await discard(aws.system(), { select: { all: true }, by: 'test', reason: 'paid since' })
    await expectTotals(PAID)
  })

  test("is aborted at the handler's timeout", async (t) => {
    const fetch = t.mock.method(globalThis, 'fetch')
    succeedBut(MAIL, new Promise(() => {}))
    const event = {
      type: 'payment.succeeded',
      data: { orderId: '1', email: 'customer@example.org', cents: 1 },
    } as const
    await assert.rejects(aws.runHandler(sendReceipt, event, { hangsAfterMs: 200 }), { name: 'TimeoutError' })
    assert.equal(fetch.mock.calls.at(-1)?.arguments[1]?.signal?.aborted, true)
  })

  test('survives a 429, an outage, and a redrive 26 hours later', async () => {
    fake.faults.set(MAIL, () => {
      fake.isDown = true
      return failure(429, 'rate_limit_exceeded')
    })
    await place()
    await redriveAfter26Hours()
    await expectTotals(PAID)
  })

  test('is not retried beyond the life of its key, but a late redrive repeats it', async () => {
    succeedBut(MAIL, BAD_GATEWAY, { goDown: true })
    await place()
    await skipHours(23)
    assert.equal(deadLetters(), 1)
    await redriveAfter26Hours()
    await expectTotals({ ...PAID, receipts: 2 })
  })
})

describe('webhooks', () => {
  const hookOf = (type: string) => ({ id: randomUUID(), type, data: { object: { ...fake.stripe.refunds[0] } } })
  const deliver = async (hook: object) =>
    assert.equal((await webhook.handler(signWebhook(hook, SECRET))).statusCode, 200)

  test('that are doubled and reversed leave the latest status, and report a failed refund once', async () => {
    const { orderId } = await cancel(await place())
    await runDue()
    const created = hookOf('refund.created')
    for (const refund of fake.stripe.refunds) refund.status = 'failed'
    const failed = hookOf('refund.failed')
    for (const hook of [failed, created])
      for (const pending_webhooks of [2, 1]) await deliver({ ...hook, pending_webhooks })
    await expectTotals({ ...PAID, deadLetters: 1 })
    assert.equal((await show(orderId)).refundStatus, 'failed')
    assert.equal(await countEvents('refund.changed'), 2)
  })

  test('report a failed refund once if a replay has stored its status first', async () => {
    await cancel(await place())
    await runDue()
    await deliver(hookOf('refund.created'))
    await runDue()
    for (const refund of fake.stripe.refunds) refund.status = 'failed'
    await replayAll((await events()).filter(({ source }) => source === 'stripe'))
    await runDue()
    await deliver(hookOf('refund.failed'))
    await expectTotals({ ...PAID, deadLetters: 1 })
  })

  test('report a failed refund once, however often they are replayed', async () => {
    await cancel(await place())
    await runDue()
    await deliver(hookOf('refund.created'))
    await runDue()
    for (const refund of fake.stripe.refunds) refund.status = 'failed'
    const hooks = (await events()).filter(({ source }) => source === 'stripe')
    for (const withEvents of [false, true, true]) {
      await replayAll(hooks, { withEvents })
      await expectTotals({ ...PAID, deadLetters: 1 })
    }
  })

  test('that are thin are rejected, and the log blames the secret only for a wrong signature', async (t) => {
    const warn = t.mock.method(console, 'warn', () => {})
    const thin = { id: 'evt_1', object: 'v2.core.event', type: 'v1.refund.failed', related_object: { id: 're_1' } }
    for (const [request, advice] of [
      [signWebhook(thin, SECRET), /must send snapshot events/],
      [signWebhook(thin, 'wrong'), /signing secret/],
      [{ headers: {} }, /signing secret/],
      [{ headers: { 'stripe-signature': 't=1,v1=' }, body: '{}' }, /signing secret/],
    ] as const) {
      assert.equal((await webhook.handler(request)).statusCode, 400)
      assert.match(String(warn.mock.calls.at(-1)?.arguments[0]), advice)
    }
    assert.deepEqual(await events(), [])
  })

  test('for one refund share a group, so that their fetches do not race', async () => {
    const { orderId } = await cancel(await place())
    await runDue()
    await Promise.all([deliver(hookOf('refund.created')), deliver(hookOf('refund.updated'))])
    await expectTotals(REFUNDED)
    assert.equal((await show(orderId)).refundStatus, 'succeeded')
    const groups = (await events()).filter(({ source }) => source === 'stripe').map(({ group }) => group)
    assert.deepEqual(groups, Array(2).fill(fake.stripe.refunds[0]?.id))
  })

  test("of another type, or for another app's refund, are ignored", async () => {
    const stripe = await createStripe()
    await stripe.paymentIntents.create({
      amount: 500,
      currency: 'usd',
      customer: 'cus_1',
      payment_method: 'pm_visa',
      confirm: true,
    })
    refundInDashboard(500)
    for (const refund of fake.stripe.refunds) refund.status = 'failed'
    await deliver(hookOf('refund.failed'))
    await deliver(hookOf('charge.updated'))
    await expectTotals({ charged: 500 })
    assert.equal((await events()).length, 1)
  })

  test('need a recent signature of their body', async () => {
    const hook = { id: randomUUID(), type: 'charge.updated' }
    const old = signWebhook(hook, SECRET)
    await skipHours(1)
    const signed = signWebhook(hook, SECRET)
    for (const request of [old, signWebhook(hook, 'wrong'), { ...signed, body: '{}' }, { ...signed, headers: {} }])
      assert.equal((await webhook.handler(request)).statusCode, 400)
    assert.equal((await webhook.handler({ ...signed, body: btoa(signed.body), isBase64Encoded: true })).statusCode, 200)
  })
})

describe('the API', () => {
  const body = { sku: 'tea', card: 'pm_visa' }

  test('gives concurrent and late retries the same order', async () => {
    const request = { body, key: randomUUID() }
    const replies = await Promise.all(Array.from({ length: 8 }, () => call('POST /orders', request)))
    await skipHours(26)
    const late = await call('POST /orders', request)
    for (const reply of replies) assert.deepEqual(reply, late)
    await expectTotals(PAID)
  })

  test('returns the stored reply also if an event has its own key', async (t) => {
    t.mock.method(console, 'warn', () => {}) // the kit warns that the two calls have different writes
    for (const dataOf of [() => ({}), () => ({ id: randomUUID() })]) {
      const key = randomUUID()
      const decide = async () => ({
        reply: json(200, { id: randomUUID() }),
        events: [{ source: 'shop', type: 'settlement.due', key, data: { scheduledAt: 'now', ...dataOf() } }],
      })
      const request = { userId: 'u1', key, request: [] }
      let first: unknown
      const second = await respondOnce(request, async () => {
        first = await respondOnce(request, decide)
        return decide()
      })
      assert.deepEqual(first, second)
    }
  })

  test('repeats a refusal, and rejects its key for another request', async () => {
    const request = { body: { ...body, sku: 'coffee' }, key: randomUUID() }
    assert.equal((await call('POST /orders', request)).statusCode, 404)
    await db.put({ TableName: 'directory', Item: { id: 'product/coffee', cents: 500, sellerId: 's1' } })
    assert.equal((await call('POST /orders', request)).statusCode, 404)
    assert.equal((await call('POST /orders', { ...request, body })).statusCode, 422)
    await expectTotals({})
  })

  test('rejects bad input', async () => {
    for (const bad of [{ key: '' }, { key: 'k'.repeat(256) }, { body: {} }, { body: { ...body, card: '4242' } }])
      assert.equal((await call('POST /orders', { body, ...bad })).statusCode, 400)
    assert.equal((await api.handler({ ...apiRequest('POST /orders', {}), body: '{' })).statusCode, 400)
    assert.equal((await call('POST /orders', { body, userId: '' })).statusCode, 401)
    for (const orderId of ['', 'x'.repeat(3000), randomUUID()]) assert.equal((await show(orderId)).statusCode, 404)
    await expectTotals({})
  })

  test("keeps a user's orders and replies from other users", async () => {
    const key = randomUUID()
    const { orderId } = await call('POST /orders', { body, key })
    assert.equal((await call('POST /orders', { body, key, userId: 'u2' })).orderId, undefined)
    for (const route of ['GET /orders/{orderId}', 'POST /orders/{orderId}/pay', 'POST /orders/{orderId}/cancel'])
      assert.equal((await call(route, { orderId, body, userId: 'u2' })).statusCode, 404)
    await expectTotals(PAID)
  })
})

describe('the daily job', () => {
  test('pays once if it runs twice, and if the next one overlaps it', async () => {
    await place()
    const resumeHandler = await pauseHandler('payments/settle-order')
    await Promise.all(['2027-03-01T05:00:00Z', '2027-03-01T05:00:00.000Z', '2027-03-02T05:00:00Z'].map(runJob))
    await runDue()
    await resumeHandler()
    await expectTotals(PAID_OUT)
    assert.deepEqual([await countEvents('settlement.due'), await countEvents('payout.requested')], [2, 1])
  })

  test('has a key that another job cannot share, and needs its time', async () => {
    await assert.rejects(runJob('<aws.scheduler.scheduled-time>'), /Pass the scheduled `time`/)
    await runJob('2027-04-01T05:00:00Z')
    assert.equal((await events())[0]?.key, 'settlement.due/2027-04-01T05:00:00.000Z')
  })

  test('takes more orders than fit on a page', async () => {
    await Promise.all(Array.from({ length: 26 }, () => call('POST /orders', { body: { sku: 'tea', card: 'pm_visa' } })))
    await runDue()
    await runJob()
    await expectTotals({ charged: 26_000, receipts: 26, paidOut: 26 * 900 })
  })

  test('takes a payment that has finished after the job of its day', async () => {
    succeedBut(CONFIRM, BAD_GATEWAY, { goDown: true })
    await place()
    await runJob()
    await recoverAfter2Hours()
    await expectTotals(PAID)
    await skipHours(22)
    await runJob()
    await expectTotals(PAID_OUT)
  })

  test('skips an order that is canceled after the job has found it', async () => {
    const orderId = await place()
    const resumeHandler = await pauseHandler('payments/settle-order')
    await runJob()
    await runDue()
    await cancel(orderId)
    await resumeHandler()
    await expectTotals(REFUNDED)
  })

  test('pays once if two runs of a payout overlap', async () => {
    const pay = () => aws.runHandler(paySeller, { data: { payoutId: 'order/1', sellerId: 's1', cents: 900 } })
    during(TRANSFER, () => assert.rejects(pay(), { statusCode: 409 }))
    await pay()
    await expectTotals({ paidOut: 900 })
  })

  test("rounds the seller's share down to whole cents", async () => {
    await db.put({ TableName: 'directory', Item: { id: 'product/tea', cents: 995, sellerId: 's1' } })
    await place()
    await runJob()
    await expectTotals({ charged: 995, receipts: 1, paidOut: 895 })
  })

  test('ends the time to cancel', async () => {
    const orderId = await place()
    await runJob()
    await runDue()
    assert.equal((await cancel(orderId)).statusCode, 409)
    await expectTotals(PAID_OUT)
  })

  test('pays once if the account changes while a transfer is on its way', async () => {
    const complete = completeLater(TRANSFER)
    await place()
    await runJob()
    await runDue()
    await setAccount('acct_2')
    await skipHours(2)
    complete()
    await redriveAfter26Hours()
    await expectTotals(PAID_OUT)
  })

  test('pays not even an old order under automatic payouts, and after the fix only once the key has expired', async () => {
    fake.stripe.payoutSchedule = 'automatic'
    await place()
    await skipHours(4 * 24)
    await runJob()
    await expectTotals({ ...PAID, deadLetters: 1 })
    fake.stripe.payoutSchedule = 'manual'
    await redriveAll()
    await expectTotals({ ...PAID, deadLetters: 1 })
    await redriveAfter26Hours()
    await expectTotals(PAID_OUT)
  })

  test('pays from the reserve until the charges are available', async () => {
    fake.stripe.reserve = 900
    await place()
    await place()
    await runJob()
    const both = { charged: 2000, receipts: 2 }
    await expectTotals({ ...both, paidOut: 900, deadLetters: 1 })
    await skipHours(2 * 24)
    await redriveAfter26Hours()
    await expectTotals({ ...both, paidOut: 1800 })
  })

  test('pays a corrected account once the key has expired', async () => {
    await setAccount('acct_closed')
    await place()
    await runJob()
    await runDue()
    await setAccount('acct_2')
    await redriveAfter26Hours()
    await expectTotals(PAID_OUT)
    assert.equal(fake.stripe.transfers[0]?.destination, 'acct_2')
  })
})
