import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest'
import { consumerEnvironment, relayEnvironment, VARIABLES } from '../../../src/deployment/settings.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { connectHints, createHintQueues } from '../../../src/testing/kit/local-hints.ts'
import { relayFilter } from '../../../src/testing/kit/start-parts.ts'
import { processFunction } from '../../../src/testing/lambda/process-function.ts'
import type { LocalQueueInfo } from '../../../src/testing/sqs/local-queue.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { bundleFunctions } from '../../support/cdk/bundle-functions.ts'
import { openSampleShop, type SampleShop } from './sample-shop.ts'

/**
 * Tests the relay and the sweeper as they are deployed: bundled, in separate processes, and configured only through
 * environment variables.
 */

const GRACE_MS = 120_000
const QUIET = { POWERTOOLS_METRICS_DISABLED: 'true', POWERTOOLS_LOG_LEVEL: 'SILENT' }
let out: string
let sizes: string
let aws: LocalAws
let orders: LocalQueueInfo
let shop: SampleShop

beforeAll(async () => {
  out = await mkdtemp(join(tmpdir(), 'outbox-functions-'))
  sizes = await bundleFunctions(out)
  // Ignore function errors, which are expected when teardown kills the functions that are still running.
  aws = await startLocalAws({ tables: { shop: ['pk'] }, onFunctionError: () => {} })
  orders = await aws.createQueue('orders', { deadLetter: true })
  shop = openSampleShop(aws.dynamo, 'shop')
})
afterAll(async () => {
  await aws.stop()
  await rm(out, { recursive: true, force: true })
})
afterEach(() => vi.unstubAllEnvs())

function bundled(name: string, variables = {}) {
  const to = [{ kind: 'sqs', name: 'orders', queueUrl: orders.url }] as const
  const settings = relayEnvironment({ tableName: aws.outboxTable, routes: [{ source: 'shop', to }] })
  return processFunction({ module: join(out, name, 'index.mjs'), env: { ...settings, ...variables, ...QUIET } })
}

function sample(name: string, { url: queueUrl, deadLetterUrl: deadLetterQueueUrl = '' }: LocalQueueInfo) {
  const { ledgerTable, outboxTable } = aws
  const settings = consumerEnvironment({ ledgerTable, queueUrl, deadLetterQueueUrl, outboxTable })
  const module = join(import.meta.dirname, '../../../examples/shop/functions', `${name}.ts`)
  return processFunction({ module, env: { ...settings, ...QUIET, SHOP_TABLE: 'shop' } })
}

describe('with bundled Lambda functions,', () => {
  it('the build prints the size of each bundle', () => {
    expect(sizes).toMatch(
      /^relay\/index\.mjs: [\d.]+ kB \([+-][\d.]+ kB since the last release\), gzip [\d.]+ kB\nsweeper\/.*\nall-destinations\/.*\nverifier\/.*\nrelay, gzip, above its AWS clients: [\d.]+ kB \([+-]/,
    )
  })

  it('the relay delivers a burst of 30 events and a scheduled event without the sweeper', async () => {
    const urls = await createHintQueues(aws, 'bundled')
    const handler = bundled('relay', {
      [VARIABLES.handOverQueueUrl]: urls.handOverQueueUrl,
      [VARIABLES.wakeUpQueueUrl]: urls.wakeUpQueueUrl,
    })
    const event = { source: 'shop', type: 'rerun', data: 1 }
    const events = [
      ...Array(30).fill({ ...event, group: 'busy' }),
      { ...event, deliverAt: new Date(Date.now() + 2000) },
    ]
    await createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }).transact({ events })
    const stream = await aws.connectStream({ handler, filter: relayFilter(true) })
    await waitFor(() => Object.values(urls).every((url) => aws.queue(url).depth().visible === 1))
    expect(aws.queue(orders.url).depth().visible).toBe(0)
    const receivers = connectHints(aws, urls, handler)
    await aws.idle()
    expect(aws.queue(orders.url).depth().visible).toBe(31)
    await Promise.all([stream, ...receivers].map((source) => source.stop()))
    aws.queue(orders.url).purge()
  })

  it('the sweeper sends what the relay has missed', async () => {
    const sweeper = aws.schedule({
      name: 'sweeper',
      everyMs: 3_600_000,
      timeoutMs: 30_000,
      handler: bundled('sweeper'),
    })
    const late = { ...aws.clock, now: () => aws.clock.now() - GRACE_MS - 1000 }
    const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock: late })
    await outbox.transact({ events: [{ source: 'shop', type: 'rerun', key: 'missed', data: 1 }] })
    await waitFor(() => sweeper.run().then(() => aws.queue(orders.url).depth().visible === 1))
    await sweeper.stop()
    aws.queue(orders.url).purge()
  })

  it('the example shop confirms orders, and reserves stock for the earliest order first', async () => {
    const tables = { OUTBOX_TABLE: aws.outboxTable, SHOP_TABLE: 'shop' }
    for (const [name, value] of Object.entries({ ...aws.env, ...QUIET, ...tables })) vi.stubEnv(name, value)
    await shop.stockUp('tea', 3)
    await aws.startRelay({ handler: bundled('relay') })
    aws.startConsumer({ queue: orders, consumer: sample('shop', orders) })

    const placeOrder = await import('../../../examples/shop/functions/place-order.ts')
    const context = { functionName: 'place-order', getRemainingTimeInMillis: () => 30_000 } as never
    const place = (orderId: string) =>
      placeOrder.handler({ orderId, customerId: 'ann', sku: 'tea', quantity: 2 }, context)
    expect([await place('o-1'), await place('o-1'), await place('o-2')]).toEqual([
      { placed: true },
      { placed: false },
      { placed: true },
    ])
    const itemsOf = async (table: string, prefix: string) =>
      (await shop.scan(table)).filter(({ pk }) => String(pk).startsWith(prefix))
    const ofOrder = (orderId: string, rest: object) => expect.objectContaining({ orderId, ...rest })
    const isDone = async () =>
      (await itemsOf('shop', 'MAIL#')).length + (await itemsOf('shop', 'RESERVATION#')).length === 4
    await waitFor(isDone)
    const mails = [ofOrder('o-1', { asked: 1 }), ofOrder('o-2', { asked: 1 })]
    expect(await itemsOf('shop', 'MAIL#')).toEqual(expect.arrayContaining(mails))
    // The stock is enough for the first order only.
    const outcomes = [ofOrder('o-1', { outcome: 'reserved' }), ofOrder('o-2', { outcome: 'rejected' })]
    expect(await itemsOf('shop', 'RESERVATION#')).toEqual(expect.arrayContaining(outcomes))
    expect(await shop.item('STOCK#tea')).toMatchObject({ available: 1 })
    const followUps = (await itemsOf(aws.outboxTable, 'K#shop/stock:')).map(({ pk, type }) => `${pk} ${type}`)
    expect(followUps.toSorted()).toEqual(['K#shop/stock:o-1 stock.reserved', 'K#shop/stock:o-2 stock.rejected'])
  })

  it('the example shipping consumer handles a duplicated EventBridge event only once', async () => {
    const queue = await aws.createQueue('shipping', { fifo: false, deadLetter: true })
    const event = { source: 'shop', type: 'stock.reserved', key: 'stock:o-9', data: { orderId: 'o-9', sku: 'tea' } }
    const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
    await outbox.transact({ events: [event] })
    const [row] = (await shop.scan(aws.outboxTable)).filter(({ pk }) => pk === 'K#shop/stock:o-9')
    const detail: unknown = JSON.parse(String(row?.['body']))
    const MessageBody = JSON.stringify({ version: '0', id: 'e', 'detail-type': event.type, source: 'shop', detail })
    for (let n = 0; n < 2; n += 1) await aws.sqs.send(new SendMessageCommand({ QueueUrl: queue.url, MessageBody }))
    const consumer = aws.startConsumer({ queue, consumer: sample('shipping', queue) })
    await waitFor(() => consumer.pending().length === 0)
    expect(await shop.item('PARCEL#o-9')).toMatchObject({ sku: 'tea', prepared: 1 })
    await consumer.stop()
  })
})
