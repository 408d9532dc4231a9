import { expect, it, vi } from 'vitest'
import { openExample, openPage } from './open-page.ts'

/* A caller can send fields that a producer's type does not name. No sample may store or publish them. */

const EXTRA = { pk: 'STOCK#tea', paid: 1 }
const STOCK = { pk: 'STOCK#tea', available: 5 }

type Page = Awaited<ReturnType<typeof openPage>>

const dataIn = async ({ aws }: Page) => (await aws.events()).map(({ data }) => data)

it.each([
  ['README.md', 'shop.ts', 'placeOrder', 'orders', 'id', { id: '17' }],
  ['docs/start/adopting.md', 'place-order.ts', 'placeOrder', 'orders', 'orderId', { orderId: '17', customerId: 'ann' }],
])('the producer of %s takes only named fields', async (path, file, name, table, key, order) => {
  const page = await openPage(path, { [table]: [key] })
  await (await page.open(file))[name]({ ...order, ...EXTRA })
  expect(await page.read(table)).toEqual([order])
  expect(await dataIn(page)).toEqual([order])
})

it("the tutorial's producer does not overwrite the item that its input names", async () => {
  const page = await openPage('docs/start/get-started.md', { shop: ['pk'] })
  await page.put('shop', STOCK)
  const order = { orderId: '17', customerId: 'ann', item: 'tea' }
  await (await page.open('place-order.ts')).handler({ ...order, ...EXTRA })
  expect(await page.read('shop')).toEqual(expect.arrayContaining([STOCK, { pk: 'order/17', ...order }]))
  expect(await dataIn(page)).toEqual([order])
})

it("the search index's event takes only named fields", async () => {
  const { productChanged } = await (await openPage('docs/guides/recipes.md')).open('update-index.ts')
  expect(productChanged({ id: 'tea', price: 2, ...EXTRA }).data).toEqual({ id: 'tea', price: 2 })
})

const TASK = { taskId: '17', tenantId: 'blue' }
const PICKED_UP = { orderId: '17', email: 'ann@example.org', total: 12 }
const SHIPPED = { ...PICKED_UP, address: { zip: '10115' } }

it.each<[path: string, data: object, item: object, more?: object]>([
  ['minimal/place-order.ts', { orderId: '17', item: 'tea' }, { pk: 'order/17', item: 'tea' }],
  [
    'event-bridge-fan-out/place-order.ts',
    { orderId: '17', item: 'tea', total: 12 },
    { pk: 'order/17', orderId: '17', item: 'tea', total: 12 },
  ],
  [
    'migration/place-order.ts',
    { orderId: '17', customerId: 'ann' },
    { pk: 'order/17', orderId: '17', customerId: 'ann' },
  ],
  ['migration/create-task.ts', TASK, { pk: 'task/17', ...TASK }, { priority: 5 }],
  ['migration/add-user.ts', { userId: '17' }, { pk: 'user/17' }, { requestId: 'r-1' }],
  ['three-services/place-order.ts', PICKED_UP, { pk: 'order/17', ...PICKED_UP }],
  ['three-services/place-order.ts', SHIPPED, { pk: 'order/17', ...SHIPPED }, { address: { zip: '10115', ...EXTRA } }],
  ['campaign/start-campaign.ts', { campaignId: '17', subject: 'Tea' }, { pk: 'campaigns', sk: '17' }],
  ['timeout-and-cancel/place-order.ts', { orderId: '17', item: 'tea' }, { pk: '17', item: 'tea' }],
])('the example %s takes only named fields', async (path, data, item, more) => {
  const page = await openPage('examples/README.md', { app: ['pk'] })
  for (const name of ['SHOP_TABLE', 'APP_TABLE', 'CAMPAIGNS_TABLE']) vi.stubEnv(name, 'app')
  await page.put('app', STOCK)
  await (await openExample(path)).handler({ ...data, ...more, ...EXTRA })
  expect(await page.read('app')).toEqual(expect.arrayContaining([STOCK, item]))
  expect(await dataIn(page)).toEqual([data])
})
