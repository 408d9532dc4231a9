import { join } from 'node:path'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { expect, it, onTestFinished, vi } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createConsumer, createLedger, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { someFunction, synthesise } from '../../support/cdk.ts'
import { createConsumerKit } from '../../support/consumer-kit.ts'
import { peakOf } from '../../support/starts.ts'
import { upTo } from '../../support/up-to.ts'
import { atEachRequest, followedBy, refused, type Trouble, unanswered } from '../../support/wire.ts'
import { HOUR, MINUTE, openWiredShop, type WiredShop } from '../../support/wired-shop.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/guides/handle-events.md'

it('the sample handler commits a shipment and a follow-up event', async () => {
  const { aws, open, read } = await openPage(PAGE, { shipments: ['orderId'] })
  const queue = await aws.createQueue('shop')
  await aws.startRelay({
    routes: [
      { type: 'order.placed', to: createSqsPublisher({ client: aws.sqs, queueUrl: queue.url }) },
      { type: 'shipment.created', to: [] },
    ],
  })
  aws.startConsumer({ queue, consumer: (await open('shipping.ts')).handler })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: { orderId: 'o-1' } }] })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ orderId: 'o-1' }])
  expect((await read(aws.outboxTable)).map(({ type }) => type).toSorted()).toEqual(['order.placed', 'shipment.created'])
})

it("`ctx.commit` marshals a class instance with the options of the ledger's document client", async () => {
  const { aws, read } = await openPage(PAGE, { shipments: ['orderId'] })
  const marshallOptions = { convertClassInstanceToMap: true }
  const documentClient = DynamoDBDocumentClient.from(aws.dynamo, { marshallOptions })
  class Parcel {
    readonly grams = 200
  }
  const ship = on('order.placed', 'ship', (_, ctx) =>
    ctx.commit([{ Put: { TableName: 'shipments', Item: { orderId: 'o-1', parcel: new Parcel() } } }]),
  )
  await aws.deliverTo(createConsumer({ name: 'shipping', handlers: [ship], ledger: createLedger({ documentClient }) }))
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })
  await aws.idle()
  expect(await read('shipments')).toEqual([{ orderId: 'o-1', parcel: { grams: 200 } }])
})

async function prepareWarehouse(status: number) {
  const { reserveStock } = await import(join(await writePage(PAGE), 'reserve-stock.ts'))
  const warehouse = vi.fn(async () => new Response('', { status }))
  vi.stubGlobal('fetch', warehouse)
  onTestFinished(() => void vi.unstubAllGlobals())
  const open = async () => {
    const shop = openWiredShop({ handler: { maxAttempts: reserveStock.maxAttempts }, ignore: ['reservation.failed'] })
    shop.handle = ({ event, ctx }) => reserveStock.run(event, ctx)
    await shop.write({ key: 'k' })
    return shop
  }
  return { open, warehouse }
}

const failures = ({ outboxRows }: WiredShop) =>
  outboxRows.items().filter(({ type }) => type?.S === 'reservation.failed').length

it.each([
  ['emits no failure event if the warehouse API succeeds', 200, 1, 0],
  ['emits `reservation.failed` if the warehouse API keeps failing', 500, 2, 1],
])('the saga sample %s', async (_, status, calls, failed) => {
  const { open, warehouse } = await prepareWarehouse(status)
  const shop = await open()
  await shop.run(HOUR)
  expect([warehouse.mock.calls.length, failures(shop), await shop.listed()]).toEqual([calls, failed, []])
})

it.each<[string, (shop: WiredShop) => Trouble]>([
  ['fails', () => refused()],
  ['loses its response', () => unanswered],
  ['is followed by a crash', (shop) => followedBy(shop.crash)],
])('the saga sample emits `reservation.failed` exactly once, even if any single AWS request %s', async (_, trouble) => {
  const { open } = await prepareWarehouse(500)
  await atEachRequest(
    open,
    (shop) => shop.consumer,
    (shop) => shop.run(HOUR),
    async (shop, match, where) => {
      shop.consumer.once(match, trouble(shop))
      await shop.run(3 * HOUR)
      expect([failures(shop), await shop.listed()], where).toEqual([1, []])
    },
  )
})

async function openWith(file: string, provider: (url: string, init: RequestInit) => Promise<Response>) {
  vi.stubGlobal('fetch', provider)
  onTestFinished(() => void vi.unstubAllGlobals())
  return import(join(await writePage(PAGE), file))
}

it('the payment sample honors Retry-After without using up an attempt', async () => {
  const answers = [
    new Response('', { status: 429, headers: { 'Retry-After': '900' } }),
    new Response('', { status: 503 }),
  ]
  const keys: unknown[] = []
  const { chargeCard } = await openWith('charge-card.ts', async (_, { headers }) => {
    keys.push(new Headers(headers).get('Idempotency-Key'))
    return answers.shift() ?? new Response()
  })
  const shop = openWiredShop({ handlers: [{ ...chargeCard, maxAttempts: 1 }] })
  await shop.order([1])
  await shop.run(14 * MINUTE)
  expect(keys).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/)])
  await shop.run(30 * MINUTE)
  expect([keys, await shop.listed()]).toEqual([Array(3).fill(keys[0]), []])
})

it('`rateLimit.key` gives each tenant its own quota', async () => {
  const starts: { tenant: string; at: number }[] = []
  const tenantOf = (data: unknown) => (data as { tenant: string }).tenant
  const syncContact = on(
    'contact.changed',
    'sync-contact',
    ({ data }) => void starts.push({ tenant: tenantOf(data), at: shop.clock.now() }),
    { rateLimit: { name: 'crm', runs: 100, perSeconds: 60, key: ({ data }) => tenantOf(data) } },
  )
  const shop = openWiredShop({ handlers: [syncContact] })
  const begun = shop.clock.now()
  for (const n of upTo(111))
    await shop.write({ type: 'contact.changed', data: { tenant: n <= 110 ? 'large' : 'small' } })
  await shop.run(5 * MINUTE)
  const of = (tenant: string) => starts.filter((start) => start.tenant === tenant).map(({ at }) => at)
  expect(of('large')).toHaveLength(110)
  expect(peakOf(of('large'), MINUTE)).toBeLessThanOrEqual(100)
  expect(of('small')).toEqual([expect.toSatisfy((at: number) => at < begun + 30_000)])
})

it('the fan-out sample emits one event per recipient', async () => {
  const { aws, open, put } = await openPage(PAGE, { recipients: ['campaign', 'id'] })
  for (const n of upTo(100)) await put('recipients', { campaign: 'spring', id: `r${n}`, email: `${n}@example.org` })
  const { events } = await aws.runHandler((await open('fan-out.ts')).fanOut, { key: 'spring', data: {} })
  expect(events.map(({ key }) => key).sort()).toEqual(Array.from(upTo(100), (n) => `spring/r${n}`).sort())
})

it.each([
  ['hold', 'wait until a dead letter is redriven', [1, 3]],
  ['continue', 'run before a dead letter is redriven', [3, 2]],
])('with `onDeadLetter: %s`, later price updates %s', async (onDeadLetter, _, expected) => {
  const { updatePrice } = await import(join(await writePage(PAGE), 'update-price.ts'))
  const kit = createConsumerKit({
    handlers: [onDeadLetter === 'hold' ? updatePrice : { ...updatePrice, onDeadLetter }],
    consumer: {
      around: ({ data }, { redriven }, next) => (data === 2 && !redriven ? Promise.reject(new Error('no')) : next()),
    },
  })
  await kit.send(...[1, 2, 3].map((n) => ({ group: 'tea', n, type: 'price.changed', data: n })))
  for (const price of expected) {
    await kit.drain()
    expect(kit.committer.requests.at(-1)?.writes).toMatchObject([{ Put: { Item: { pk: 'tea', price } } }])
    await kit.redriveAll()
  }
})

it('`onDeadLetter: hold` blocks a group across event types that share a handler name', async () => {
  const track = (status: string) =>
    on(
      `order.${status}`,
      'track-order',
      ({ group: pk }, ctx) => ctx.commit([{ Put: { TableName: 'tracking', Item: { pk, status } } }]),
      { onDeadLetter: 'hold' },
    )
  const kit = createConsumerKit({
    handlers: [track('placed'), track('shipped')],
    consumer: {
      around: ({ type }, { redriven }, next) =>
        type === 'order.placed' && !redriven ? Promise.reject(new Error('no')) : next(),
    },
  })
  const written = () => kit.committer.requests.flatMap(({ writes }) => writes)
  await kit.send({ group: 'o-1', n: 1, type: 'order.placed' }, { group: 'o-1', n: 2, type: 'order.shipped' })
  await kit.drain()
  expect([written(), kit.left()]).toEqual([[], 0])
  await kit.redriveAll()
  await kit.drain()
  expect(written()).toMatchObject(['placed', 'shipped'].map((status) => ({ Put: { Item: { pk: 'o-1', status } } })))
})

it('the sample alarm watches the HandlerFailed metric', async () => {
  const { alarmOnFailures } = await import(join(await writePage(PAGE), 'failure-alarm.ts'))
  const template = synthesise((stack) => {
    const outbox = new TransactionalOutbox(stack, 'Outbox')
    alarmOnFailures(outbox.addConsumer('Mail', { handler: someFunction(stack), consumerName: 'mail' }))
  })
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'HandlerFailed', Threshold: 3 })
})
