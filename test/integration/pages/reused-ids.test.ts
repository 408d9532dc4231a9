import { expect, it, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { redrive } from '../../../src/ops/index.ts'
import { ANN } from '../../support/setups/wired-shop.ts'
import { openExample, openPage } from './open-page.ts'

/* A key expires, and two people can choose the same id. No sample may then overwrite an item, or publish twice. */

const TABLES = { orders: ['orderId'], invoices: ['invoiceId'], shop: ['pk'] }
const ORDER = { orderId: '17', customerId: 'c-1', item: 'tea', email: 'ann@example.org', total: 12 }
const TASK = { taskId: '17', tenantId: 'blue', priority: 5 }
const USER = { requestId: 'r-1', userId: '17' }
const CAMPAIGN = { campaignId: '17', subject: 'Tea' }

/** A sample's producer. `path` is a page with the name of a file, or a file in `examples`. */
async function openProducer(path: string, name: string, tables: Readonly<Record<string, readonly string[]>> = TABLES) {
  const [markdown = '', file] = path.split(' ')
  const page = await openPage(file === undefined ? 'examples/README.md' : markdown, tables)
  for (const variable of ['SHOP_TABLE', 'APP_TABLE', 'CAMPAIGNS_TABLE']) vi.stubEnv(variable, 'shop')
  await page.aws.deliverTo([{ to: [{ kind: 'sqs', name: 'all.fifo' }] }])
  const sample = await (file === undefined ? openExample(path) : page.open(file))
  return { ...page, produce: sample[name] }
}

it.each<[path: string, name: string, table: string, args: unknown[], tables?: Record<string, string[]>]>([
  ['README.md shop.ts', 'placeOrder', 'orders', [{ id: '17' }], { orders: ['id'] }],
  ['docs/start/get-started.md place-order.ts', 'handler', 'shop', [ORDER]],
  ['docs/start/adopting.md place-order.ts', 'placeOrder', 'orders', [ORDER]],
  ['docs/guides/write-events.md orders.ts', 'placeOrder', 'orders', ['17', 12]],
  ['docs/guides/write-events.md checkout.ts', 'checkout', 'orders', ['17', 12], { ...TABLES, invoices: ['orderId'] }],
  ['docs/guides/testing.md shop.ts', 'placeOrder', 'orders', ['17']],
  ['docs/guides/recipes.md invoices.ts', 'createInvoice', 'invoices', ['i-1', '17']],
  ['minimal/place-order.ts', 'handler', 'shop', [ORDER]],
  ['event-bridge-fan-out/place-order.ts', 'handler', 'shop', [ORDER]],
  ['three-services/place-order.ts', 'handler', 'shop', [ORDER]],
  ['migration/place-order.ts', 'handler', 'shop', [ORDER]],
  ['migration/create-task.ts', 'handler', 'shop', [TASK]],
  ['migration/add-user.ts', 'handler', 'shop', [USER]],
  ['campaign/start-campaign.ts', 'handler', 'shop', [CAMPAIGN]],
])('%s rejects a repeat after its key has expired', async (path, name, table, args, tables) => {
  const { aws, produce, read, put, expire } = await openProducer(path, name, tables)
  await produce(...args)
  await produce(...args)
  await aws.idle()
  const changed = { ...(await read(table))[0], paid: true }
  await put(table, changed)
  await expire()

  await expect(produce(...args)).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  expect(await read(table)).toEqual([changed])
  expect(await aws.events()).toHaveLength(1)
})

it.each<[path: string, code: string, first: object, second: object]>([
  ['docs/start/get-started.md place-order.ts', 'EVENT_CONFLICT', ORDER, { customerId: 'c-2' }],
  ['minimal/place-order.ts', 'EVENT_CONFLICT', ORDER, { item: 'coffee' }],
  ['event-bridge-fan-out/place-order.ts', 'EVENT_CONFLICT', ORDER, { item: 'coffee' }],
  ['timeout-and-cancel/place-order.ts', 'EVENT_CONFLICT', ORDER, { item: 'coffee' }],
  ['three-services/place-order.ts', 'EVENT_CONFLICT', ORDER, { email: 'bob@example.org' }],
  ['migration/place-order.ts', 'EVENT_CONFLICT', ORDER, { customerId: 'c-2' }],
  ['migration/create-task.ts', 'EVENT_CONFLICT', TASK, { tenantId: 'green' }],
  ['migration/add-user.ts', 'CONDITION_FAILED', USER, { requestId: 'r-2' }],
  ['campaign/start-campaign.ts', 'EVENT_CONFLICT', CAMPAIGN, { subject: 'Coffee' }],
])('%s throws %s if a second person takes the same id', async (path, code, first, second) => {
  const { produce, read } = await openProducer(path, 'handler')
  await produce(first)
  const items = await read('shop')

  await expect(produce({ ...first, ...second })).rejects.toMatchObject({ code })
  expect(await read('shop')).toEqual(items)
})

it('a handler that calls a service finishes a late redrive without a second invoice', async () => {
  const { aws, open, read, expire } = await openPage('docs/guides/recipes.md', TABLES)
  const { billOrder } = await open('invoices.ts')
  const run = vi.fn(billOrder.run).mockImplementationOnce(async (...args) => {
    await billOrder.run(...args)
    throw new Error('a later step has failed')
  })
  const invoiced = vi.fn()
  const handlers = [{ ...billOrder, run, maxAttempts: 1 }, on('invoice.created', 'note', invoiced)]
  await aws.deliverTo({ name: 'billing', handlers })
  await createOutbox().transact({ events: [{ source: 'shop', type: 'order.shipped', data: { orderId: '17' } }] })
  await aws.idle()
  await expire()

  await redrive(aws.system(), { select: { handler: 'billing/bill-order' }, ...ANN })
  await aws.idle()

  expect(run.mock.settledResults).toMatchObject([{ type: 'rejected' }, { type: 'fulfilled' }])
  expect(await read('invoices')).toHaveLength(1)
  expect(invoiced).toHaveBeenCalledOnce()
})
