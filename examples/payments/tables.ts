import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'

export const db = DynamoDBDocument.from(new DynamoDBClient())

export type Order = {
  orderId: string
  version: number
  userId: string
  sellerId: string
  email: string
  cents: number
  /** Stripe's id of the customer. */
  customer: string
  /** The number, the PaymentMethod, the PaymentIntent and the outcome of the current try. */
  tryNumber: number
  card: string
  paymentId?: string
  outcome?: 'paid' | 'failed'
  /** Separate from `outcome`, because a canceled order may or may not have been charged. */
  canceled?: true
  /** The status of each refund, by Stripe's id. */
  refunds?: Record<string, string | null>
  /** The order's id, while it waits for the daily job. This is the key of a sparse index. */
  unsettled?: string
  /** The daily job has requested the seller's payout. */
  settled?: true
}

/** Items that the rest of your app maintains, with ids such as `product/tea`. */
type Directory = {
  user: { customer: string; email: string }
  product: { cents: number; sellerId: string }
  seller: { account: string }
}

/** Reads consistently. After a stale read, a cancellation could miss the payment that it must refund. */
export async function read<Item>(
  TableName: string | undefined,
  Key: Record<string, string>,
): Promise<Item | undefined> {
  const { Item } = await db.get({ TableName, Key, ConsistentRead: true })
  return Item as Item | undefined
}

export function lookUp<Kind extends keyof Directory>(kind: Kind, id: string): Promise<Directory[Kind] | undefined> {
  return read(process.env.DIRECTORY_TABLE, { id: `${kind}/${id}` })
}

export function findOrder(orderId: string): Promise<Order | undefined> {
  return read(process.env.ORDERS_TABLE, { orderId })
}

export async function readOrder(orderId: string): Promise<Order> {
  const order = await findOrder(orderId)
  if (!order) throw new Error('The order of this event does not exist')
  return order
}

/**
 * Returns a write that fails if the order has changed since you read it, for example by a cancellation. A handler is then
 * retried, and decides again. That uses up an attempt, which is fine for an item that changes only a few times.
 */
export function changeOrder(order: Order, changes: Partial<Order>) {
  const Put = {
    TableName: process.env.ORDERS_TABLE,
    Item: { ...order, ...changes, version: order.version + 1 },
    ConditionExpression: 'version = :read',
    ExpressionAttributeValues: { ':read': order.version },
  }
  return { Put }
}
