import { join } from 'node:path'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, createLedger, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { createConsumerKit } from '../../support/consumer-kit.ts'
import { peakOf } from '../../support/starts.ts'
import { upTo } from '../../support/up-to.ts'
import { DAY, MINUTE, openWiredShop } from '../../support/wired-shop.ts'
import { openPage, writePage } from './open-page.ts'
import { failProvider, UNCERTAIN } from './provider-outage.ts'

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

it('a handler runs although an earlier handler of its event has thrown', async () => {
  const shop = openWiredShop({ names: ['fraud', 'pay'], handler: { maxAttempts: 8 } })
  shop.failOnly('fraud 1')
  await shop.order([1])
  expect(shop.done).toEqual(['pay 1'])
})

it('concurrent withdrawals neither overdraw a wallet nor create one, and each gets a result', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { wallets: ['walletId'] })
  const { withdraw } = await open('withdraw.ts')
  await put('wallets', { walletId: 'w', balance: 75 })
  const wallets = [...Array(10).fill('w'), 'typo']
  await Promise.all(wallets.map((walletId) => aws.runHandler(withdraw, { data: { walletId, cents: 10 } })))
  expect(await read('wallets')).toEqual([{ walletId: 'w', balance: 5, version: 7 }])
  expect((await aws.events()).map(({ type }) => type).toSorted()).toEqual([
    ...Array(7).fill('withdrawal.approved'),
    ...Array(4).fill('withdrawal.declined'),
  ])
})

it("the price sample keeps the product's other attributes", async () => {
  const { aws, open, put, read } = await openPage(PAGE, { catalog: ['pk'] })
  await put('catalog', { pk: 'tea', title: 'Sencha' })
  await aws.runHandler((await open('update-price.ts')).updatePrice, { group: 'tea', data: 3 })
  expect(await read('catalog')).toEqual([{ pk: 'tea', title: 'Sencha', price: 3 }])
})

describe.each(UNCERTAIN)('the payment sample, if each call ends in a %s,', (fault) => {
  async function chargeDuring(outageMs: number) {
    const { chargeCard } = await import(join(await writePage(PAGE), 'charge-card.ts'))
    const shop = openWiredShop({ handlers: [chargeCard] })
    const calls = failProvider(shop, fault, outageMs)
    await shop.order([1])
    await shop.run(2 * DAY)
    return { calls, dead: await shop.listed() }
  }

  it.each([15, 65])('outlasts an outage of %i minutes', async (minutes) => {
    const { calls, dead } = await chargeDuring(minutes * MINUTE)
    expect(calls.filter(({ ok }) => ok).length).toEqual(1)
    expect(dead).toEqual([])
  })

  it('stops after about 70 minutes, long before a provider forgets the key', async () => {
    const { calls, dead } = await chargeDuring(DAY)
    expect(calls.length).toEqual(20)
    expect(dead.length).toEqual(1)
    expect((calls.at(-1)?.at ?? 0) / MINUTE).toBeCloseTo(70, -1)
  })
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
  expect(keys).toEqual(Array(3).fill(keys[0]))
  expect(await shop.listed()).toEqual([])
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
    expect(kit.committer.requests.at(-1)?.writes).toMatchObject([
      { Update: { Key: { pk: 'tea' }, ExpressionAttributeValues: { ':price': price } } },
    ])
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
  expect(written()).toEqual([])
  expect(kit.left()).toEqual(0)
  await kit.redriveAll()
  await kit.drain()
  expect(written()).toMatchObject(['placed', 'shipped'].map((status) => ({ Put: { Item: { pk: 'o-1', status } } })))
})
