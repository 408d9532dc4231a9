import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { atEachRequest, followedBy, refused, type Trouble, unanswered } from '../../support/wire.ts'
import { HOUR, openWiredShop, type WiredShop } from '../../support/wired-shop.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/guides/handle-events.md'

it('the handler writes its item and a new event', async () => {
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
  [200, 1, 0],
  [500, 2, 1],
])('a warehouse that answers %i is called %i times, and %i reservations fail', async (status, calls, failed) => {
  const { open, warehouse } = await prepareWarehouse(status)
  const shop = await open()
  await shop.run(HOUR)
  expect([warehouse.mock.calls.length, failures(shop), await shop.listed()]).toEqual([calls, failed, []])
})

it.each<[string, (shop: WiredShop) => Trouble]>([
  ['fails', () => refused()],
  ['loses its answer', () => unanswered],
  ['is the last of its process', (shop) => followedBy(shop.crash)],
])('the failure is written exactly once if any one request %s', async (_, trouble) => {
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
