import { StockRejected, StockReserved } from '../../../examples/shop/src/events.ts'
import { createPayOrder } from '../../../examples/shop/src/payment.ts'
import { createPlaceOrder } from '../../../examples/shop/src/place-order.ts'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { processFunction, startLocalAws } from '../../../src/testing/index.ts'
import { openSampleShop } from '../../support/sample-shop.ts'
import { spoil } from './chance.ts'
import type { DemoSettings } from './consumer-process.ts'

/** How many times faster than real time the clock runs. Ten minutes of retries take 24 s. */
export const SPEED = 25
export const SHOP_TABLE = 'shop'
/** The timeout of the consumer, in ms of the clock. If a process is killed, its groups wait for up to this time. */
const FUNCTION_MS = 100_000

const logger = { info: () => {}, warn: () => {}, error: () => {} }

export type ShopOptions = { readonly random: () => number; readonly killAfterMail: readonly string[] }
export type Shop = Awaited<ReturnType<typeof openShop>>

/** The sample shop on a local AWS. Relay and sweeper run in this process, and the consumer in its own processes. */
export async function openShop({ random, killAfterMail }: ShopOptions) {
  const aws = await startLocalAws({ tables: { [SHOP_TABLE]: ['pk'] }, speed: SPEED, onFunctionError: () => {} })
  const { clock } = aws
  const orders = await aws.createQueue('orders', { deadLetter: true, visibilityTimeoutSeconds: 900 })
  const shipping = await aws.createQueue('shipping', { deadLetter: true, visibilityTimeoutSeconds: 900 })
  const { documentClient, stockUp } = openSampleShop(aws.dynamo, SHOP_TABLE)

  const publisher = (queueUrl: string) => createSqsPublisher({ client: aws.sqs, queueUrl })
  const routes = [
    { type: ['order.placed', 'order.confirmation-requested', 'order.unpaid'], to: publisher(orders.url) },
    { type: ['stock.reserved', 'stock.rejected'], to: publisher(shipping.url) },
  ]
  const faults = <Record>(records: Record[]) => spoil(records, random)
  await aws.startRelay({ routes, logger, mapping: { parallelization: 4, faults } })
  aws.startSweeper({ routes, logger })

  const queues = { queueUrl: orders.url, deadLetterQueueUrl: orders.deadLetterUrl ?? '' }
  const settings: DemoSettings = { shopTable: SHOP_TABLE, killAfterMail, ...queues }
  const consumer = processFunction({
    module: new URL('./consumer-process.ts', import.meta.url),
    env: { SHOP_DEMO: JSON.stringify(settings) },
  })
  const mapping = { timeoutMs: FUNCTION_MS, maxConcurrency: 3 }
  aws.startConsumer({ queue: orders, consumer, mapping })
  aws.startConsumer({
    queue: shipping,
    mapping,
    logger,
    name: 'shipping',
    handlers: [StockReserved, StockRejected].map((type) =>
      on(type, 'count-shipment', (event, ctx) => ctx.commit([countShipment(event.data.orderId, clock.now())])),
    ),
  })
  const outbox = createOutbox({ documentClient, tableName: aws.outboxTable, clock })
  return {
    aws,
    documentClient,
    stockUp,
    consumer,
    queues: { client: aws.sqs, ...queues },
    placeOrder: createPlaceOrder({ outbox, shopTable: SHOP_TABLE, now: clock.now }),
    payOrder: createPayOrder({ outbox, shopTable: SHOP_TABLE, now: clock.now }),
  }
}

/** The consumer of another team. It counts how often it gets the result of each order. */
function countShipment(orderId: string, at: number) {
  return {
    Update: {
      TableName: SHOP_TABLE,
      Key: { pk: `SHIPMENT#${orderId}` },
      UpdateExpression: 'SET orderId = :order, #at = if_not_exists(#at, :at) ADD times :one',
      ExpressionAttributeNames: { '#at': 'at' },
      ExpressionAttributeValues: { ':order': orderId, ':at': at, ':one': 1 },
    },
  }
}
