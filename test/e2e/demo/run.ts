import { parseArgs } from 'node:util'
import { DeleteCommand, PutCommand } from '@aws-sdk/lib-dynamodb'
import Table from 'cli-table3'
import { redriveQueue } from '../../support/dead-letters.ts'
import { audit, countDead, readBooks } from './audit.ts'
import { seededRandom } from './chance.ts'
import { openShop, SHOP_TABLE, type Shop } from './shop.ts'

/**
 * `npm run demo [-- --orders N] [--seed S] [--json]` runs the sample shop with faults on local engines.
 *
 * It places orders. Meanwhile, stream records are dropped, doubled and shuffled, SQS is down for some seconds, and the
 * consumer is killed while it handles events. One event fails until its cause is fixed. Nine of ten orders are paid,
 * and the others are canceled after 15 minutes.
 *
 * Then it reads the tables and counts. The exit code is 1 if an event was lost, doubled or out of order, or if a wrong
 * order was canceled.
 */

const CUSTOMERS = 60
const SKUS = 20
const WRITERS = 6
const OUTAGE_MS = 4000
/** How long to wait at most until everything is handled. */
const PATIENCE = { timeoutMs: 150_000 }

type Order = Parameters<Shop['placeOrder']>[0]

const say = (text: string): void => void process.stderr.write(`${text}\n`)

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      orders: { type: 'string', default: '1000' },
      seed: { type: 'string', default: '1' },
      json: { type: 'boolean', default: false },
    },
  })
  const [count, seed] = [Number(values.orders), Number(values.seed)]
  if (!Number.isSafeInteger(count) || count < 10) throw new Error('--orders must be a whole number from 10.')
  if (!Number.isSafeInteger(seed) || seed < 0) throw new Error('--seed must be a whole number from 0.')
  const result = await run(count, seed)
  const { orders, paid, canceled, events, delivered, lost, doubled, outOfOrder, deadLettered, redriven } = result
  const isWhole =
    orders > 0 &&
    delivered === events &&
    canceled === Math.ceil(orders / 10) &&
    paid + canceled === orders &&
    lost + doubled + outOfOrder === 0 &&
    deadLettered > 0 &&
    redriven === deadLettered
  process.exitCode = isWhole ? 0 : 1
  if (values.json) return void process.stdout.write(`${JSON.stringify(result)}\n`)
  const table = new Table({ style: { head: [], border: [] } })
  table.push(...Object.entries(result))
  const verdict = isWhole
    ? 'OK: nothing was lost or doubled, and the events of each customer were handled in order.'
    : `FAILED: the figures above are not as they should be. To repeat this run: --seed ${seed} --orders ${count}`
  process.stdout.write(`${table.toString()}\n${verdict}\n`)
}

async function run(count: number, seed: number) {
  const started = performance.now()
  const random = seededRandom(seed)
  const orders = Array.from({ length: count }, (_, n) => ({
    orderId: `order-${n}`,
    customerId: `customer-${Math.floor(random() * CUSTOMERS)}`,
    sku: `sku-${Math.floor(random() * SKUS)}`,
    quantity: 1,
  }))
  const orderAt = (share: number): string => orders[Math.floor(count * share)]?.orderId ?? ''
  const shop = await openShop({ random, killAfterMail: [0.2, 0.5, 0.7].map(orderAt) })
  const { aws, documentClient } = shop
  try {
    // There is not enough stock for all orders. The last ones are rejected.
    const perSku = Math.ceil((count / SKUS) * 0.9)
    for (let n = 0; n < SKUS; n++) await shop.stockUp(`sku-${n}`, perSku)
    const refused = { pk: `BLOCKED#${orderAt(0.3)}` }
    await documentClient.send(new PutCommand({ TableName: SHOP_TABLE, Item: refused }))
    say('placing orders; stream records are dropped, doubled and shuffled')
    await placeAll(shop, orders)
    say('all orders are placed; failed events are retried, and one of them becomes a dead letter')
    await aws.idle(PATIENCE)
    const deadLettered = countDead(await readBooks(aws))
    say('its cause is fixed; the dead letter is redriven')
    await documentClient.send(new DeleteCommand({ TableName: SHOP_TABLE, Key: refused }))
    await redriveQueue(aws, { url: shop.queues.queueUrl, deadLetterUrl: shop.queues.deadLetterQueueUrl })
    await aws.idle(PATIENCE)
    say('15 minutes pass, and unpaid orders are canceled')
    while (await aws.skipToNextEvent(PATIENCE));
    const figures = audit(await readBooks(aws), perSku * SKUS)
    return { ...figures, deadLettered, seconds: Math.round((performance.now() - started) / 100) / 10 }
  } finally {
    await aws.stop()
  }
}

/** Several writers place the orders at the same time. Meanwhile SQS goes down, and later the consumer is killed. */
async function placeAll({ aws, consumer, placeOrder, payOrder }: Shop, orders: readonly Order[]): Promise<void> {
  const queue = orders.entries()
  const breakSqs = (): void => {
    say('SQS is down for some seconds')
    aws.setSqsOutage(true)
    setTimeout(() => aws.setSqsOutage(false), OUTAGE_MS)
  }
  const write = async (): Promise<void> => {
    for (const [n, order] of queue) {
      if (n === Math.floor(orders.length * 0.4)) breakSqs()
      if (n === Math.floor(orders.length * 0.8)) consumer.kill()
      await placeOrder(order)
      if (n % 10 > 0) await payOrder(order)
    }
  }
  await Promise.all(Array.from({ length: WRITERS }, write))
}

await main()
