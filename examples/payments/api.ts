import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { OrderCanceled, PaymentRequested } from './events.ts'
import { type HttpRequest, json, jsonBody, type Reply, rawBody } from './http.ts'
import { type Decision, respondOnce } from './respond-once.ts'
import { changeOrder, findOrder, lookUp, type Order } from './tables.ts'

type ApiRequest = HttpRequest & {
  routeKey: string
  pathParameters?: { orderId?: string }
  requestContext: { authorizer?: { jwt?: { claims: { sub?: string } } } }
}

const NewCard = z.object({ card: z.string().regex(/^pm_\w{1,200}$/) })
const NewOrder = NewCard.extend({ sku: z.string().min(1).max(200) })
const refuse = (status: number, error: string): Decision => ({ reply: json(status, { error }) })

/** Never calls Stripe, so it takes orders while Stripe is down. If it throws, API Gateway responds with a 500. */
export async function handler(request: ApiRequest): Promise<Reply> {
  const userId = request.requestContext.authorizer?.jwt?.claims.sub
  if (!userId) return json(401, { error: 'Sign in first' })
  const orderId = request.pathParameters?.orderId ?? ''
  const key = request.headers['idempotency-key']
  const call = { userId, key, request: [request.routeKey, orderId, rawBody(request)] }
  switch (request.routeKey) {
    case 'POST /orders':
      return respondOnce(call, () => placeOrder(userId, jsonBody(request)))
    case 'POST /orders/{orderId}/pay':
      return respondOnce(call, () => payAgain(userId, orderId, jsonBody(request)))
    case 'POST /orders/{orderId}/cancel':
      return respondOnce(call, () => cancelOrder(userId, orderId))
    case 'GET /orders/{orderId}':
      return showOrder(userId, orderId)
    default:
      return json(404, { error: 'No such route' })
  }
}

async function placeOrder(userId: string, body: unknown): Promise<Decision> {
  const { data: input } = NewOrder.safeParse(body)
  if (!input) return refuse(400, 'Send JSON with a "sku", and a "card" that starts with pm_')
  // The amount and the customer come from your own data, never from the request.
  const [user, product] = await Promise.all([lookUp('user', userId), lookUp('product', input.sku)])
  if (!user) return refuse(409, 'Save a card first')
  if (!product) return refuse(404, 'No such product')
  const { customer, email } = user
  const { cents, sellerId } = product
  const orderId = randomUUID()
  const Item: Order = { orderId, version: 1, userId, customer, email, cents, sellerId, tryNumber: 1, card: input.card }
  return {
    reply: json(202, { orderId }),
    writes: [{ Put: { TableName: process.env.ORDERS_TABLE, Item } }],
    events: [PaymentRequested.create({ data: { orderId, tryNumber: 1 } })],
  }
}

async function payAgain(userId: string, orderId: string, body: unknown): Promise<Decision> {
  const { data: input } = NewCard.safeParse(body)
  if (!input) return refuse(400, 'Send JSON with a "card" that starts with pm_')
  const order = await findOwnOrder(userId, orderId)
  if (!order) return refuse(404, 'No such order')
  if (order.canceled) return refuse(409, 'The order is canceled')
  // A try without an outcome may have charged the card, however old it is.
  if (order.outcome !== 'failed') return refuse(409, 'The payment has not failed')
  const tryNumber = order.tryNumber + 1
  return {
    reply: json(202, { orderId }),
    writes: [changeOrder(order, { tryNumber, card: input.card, paymentId: undefined, outcome: undefined })],
    events: [PaymentRequested.create({ data: { orderId, tryNumber } })],
  }
}

async function cancelOrder(userId: string, orderId: string): Promise<Decision> {
  const order = await findOwnOrder(userId, orderId)
  if (!order) return refuse(404, 'No such order')
  if (order.settled) return refuse(409, 'The order is settled, and can no longer be canceled')
  if (order.canceled) return { reply: json(202, { orderId }) }
  return {
    reply: json(202, { orderId }),
    writes: [changeOrder(order, { canceled: true, unsettled: undefined })],
    // This event shares no `group` with the payment, so it never waits behind the payment's retries.
    events: [OrderCanceled.create({ data: { orderId } })],
  }
}

async function showOrder(userId: string, orderId: string): Promise<Reply> {
  const order = await findOwnOrder(userId, orderId)
  if (!order) return json(404, { error: 'No such order' })
  const status = order.canceled ? 'canceled' : (order.outcome ?? 'pending')
  const refunds = Object.values(order.refunds ?? {})
  return json(200, { status, refundStatus: refunds.find((one) => one !== 'succeeded') ?? refunds[0] })
}

async function findOwnOrder(userId: string, orderId: string): Promise<Order | undefined> {
  if (!z.uuid().safeParse(orderId).success) return undefined
  const order = await findOrder(orderId)
  return order?.userId === userId ? order : undefined
}
