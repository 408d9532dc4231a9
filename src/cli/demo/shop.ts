import { extname, join } from 'node:path'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { StockRejected, StockReserved } from '../../../examples/shop/src/events.ts'
import { createPayOrder } from '../../../examples/shop/src/payment.ts'
import { createPlaceOrder } from '../../../examples/shop/src/place-order.ts'
import { systemClock } from '../../base/clock.ts'
import { createSqsPublisher } from '../../destination/publishers/sqs-publisher.ts'
import { on } from '../../handler/define/handler.ts'
import { createOutbox } from '../../outbox/create-outbox.ts'
import type { LocalAws } from '../../testing/kit/local-aws.ts'
import { processFunction } from '../../testing/lambda/process-function.ts'
import { injectStreamFaults } from './chance.ts'
import type { DemoSettings } from './demo-consumer.ts'
import { startFastForward } from './fast-forward.ts'

export const SHOP_TABLE = 'outbox-demo-shop'
/**
 * The consumer's Lambda timeout, in simulated milliseconds. When the demo kills the consumer's process, the events that
 * it was handling can wait up to this long for their retry, and so can the rest of their groups.
 */
const FUNCTION_MS = 100_000

const logger = { info: () => {}, warn: () => {}, error: () => {} }

export type ShopOptions = {
  readonly random: () => number
  readonly killAfterMail: readonly string[]
  readonly ended: AbortSignal
}
export type Shop = Awaited<ReturnType<typeof openShop>>

/**
 * Starts the sample shop on the local emulators. The relay and the sweeper run in this process. The consumer that the
 * demo kills runs in child processes.
 */
export async function openShop(aws: LocalAws, { random, killAfterMail, ended }: ShopOptions) {
  const { clock } = aws
  const { include, realTimeOf } = startFastForward(aws, ended)
  const orders = await aws.createQueue('orders', { deadLetter: true, visibilityTimeoutSeconds: 900 })
  const shipping = await aws.createQueue('shipping', { deadLetter: true, visibilityTimeoutSeconds: 900 })
  const documentClient = DynamoDBDocument.from(aws.dynamo)

  const publisher = (queueUrl: string) => createSqsPublisher({ client: aws.sqs, queueUrl })
  const routes = [
    { type: ['order.placed', 'order.confirmation-requested', 'order.unpaid'], to: publisher(orders.url) },
    { type: ['stock.reserved', 'stock.rejected'], to: publisher(shipping.url) },
  ]
  let dropped = 0
  const faults = <Record>(records: Record[]): Record[] => {
    const spoiled = injectStreamFaults(records, random)
    dropped += records.length - new Set(spoiled).size
    return spoiled
  }

  await aws.startRelay({ routes, logger, mapping: { parallelization: 4, faults } })
  aws.startSweeper({ routes, logger })

  const queues = { queueUrl: orders.url, deadLetterQueueUrl: orders.deadLetterUrl ?? '' }
  const settings: DemoSettings = { shopTable: SHOP_TABLE, killAfterMail, ...queues }
  const consumer = processFunction({
    // `demo-consumer` is next to this file, with the same extension, both in the sources and in the built CLI.
    module: join(import.meta.dirname, `demo-consumer${extname(import.meta.filename)}`),
    env: { SHOP_DEMO: JSON.stringify(settings) },
  })
  const mapping = { timeoutMs: FUNCTION_MS, maxConcurrency: 3 }
  aws.startConsumer({ queue: orders, consumer: include(consumer), mapping })

  aws.startConsumer({
    queue: shipping,
    mapping,
    logger,
    name: 'shipping',
    handlers: [StockReserved, StockRejected].map((type) =>
      on(type, 'count-shipment', (event, ctx) => ctx.commit([countShipment(event.data.orderId, systemClock.now())])),
    ),
  })

  const outbox = createOutbox({ documentClient, tableName: aws.outboxTable, clock })
  return {
    aws,
    ended,
    realTimeOf,
    documentClient,
    dropped: (): number => dropped,
    consumer,
    system: {
      dynamo: aws.dynamo,
      sqs: aws.sqs,
      clock,
      outboxTable: aws.outboxTable,
      consumers: [
        { name: 'shop', ledgerTable: aws.ledgerTable, ...queues },
        {
          name: 'shipping',
          ledgerTable: aws.ledgerTable,
          queueUrl: shipping.url,
          deadLetterQueueUrl: shipping.deadLetterUrl ?? '',
        },
      ],
    },
    placeOrder: createPlaceOrder({ outbox, shopTable: SHOP_TABLE, now: clock.now }),
    payOrder: createPayOrder({ outbox, shopTable: SHOP_TABLE, now: clock.now }),
  }
}

/**
 * Builds the shipping consumer's write. It counts how often each order's stock event is applied, so that the audit can
 * detect duplicates.
 */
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
