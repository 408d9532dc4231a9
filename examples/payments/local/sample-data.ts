import { randomUUID } from 'node:crypto'

export const DIRECTORY = [
  { id: 'user/u1', customer: 'cus_1', email: 'customer@example.org' },
  { id: 'product/tea', cents: 1000, sellerId: 's1' },
  { id: 'seller/s1', account: 'acct_1' },
]

export type Call = { orderId?: string; body?: object; key?: string; userId?: string }

/** Returns the event that API Gateway passes to api.ts, after it has verified the user's token. */
export function apiRequest(routeKey: string, { orderId = '', body = {}, key = randomUUID(), userId = 'u1' }: Call) {
  return {
    routeKey,
    pathParameters: { orderId },
    headers: { 'idempotency-key': key },
    body: JSON.stringify(body),
    requestContext: { authorizer: { jwt: { claims: { sub: userId } } } },
  }
}
