import { expect, it, vi } from 'vitest'
import { openPage, repeat } from './open-page.ts'

/* The handlers of the recipes must give exact results under `alwaysRetry`, without a warning. */

async function openRecipe(file: string, name: string, tables: Parameters<typeof openPage>[1] = {}) {
  const page = await openPage('docs/guides/recipes.md', tables, { alwaysRetry: true })
  const sample = await page.open(file)
  const run = async (data: object): Promise<void> => {
    await page.aws.runHandler(sample[name], { data })
    expect(vi.mocked(console.warn).mock.calls).toEqual([])
  }
  return { ...page, sample, run }
}

/** Returns the URL and body of each request. */
function stubProvider(status: number): readonly string[] {
  const requests: string[] = []
  vi.stubGlobal('fetch', async (url: string, { body }: RequestInit) => {
    requests.push(JSON.stringify({ url, body }))
    return Response.json(status === 422 ? { code: 'out_of_stock' } : {}, { status })
  })
  return requests
}

it('a handler that calls a service writes one invoice', async () => {
  const { aws, run, read } = await openRecipe('invoices.ts', 'billOrder', { invoices: ['invoiceId'] })
  await run({ orderId: 'o-1' })
  expect(await read('invoices')).toHaveLength(1)
  expect(await aws.events()).toHaveLength(1)
})

it('the sharded counter counts each view once', async () => {
  const { run, sample } = await openRecipe('count-views.ts', 'countView', { counters: ['pk'] })
  await repeat(() => run({}))
  expect(await sample.readViews()).toBe(3)
})

it('the combined call sends the same document again', async () => {
  const { run } = await openRecipe('update-index.ts', 'updateIndex')
  const requests = stubProvider(200)
  await run({ id: 'tea' })
  expect(requests.map((request) => JSON.parse(request).body)).toEqual(['[{"id":"tea"}]', '[{"id":"tea"}]'])
})

it.each([
  [200, 0],
  [422, 1],
])('the saga repeats one request after a %i, and publishes %i failures', async (status, failures) => {
  const { aws, run } = await openRecipe('reserve-stock.ts', 'reserveStock')
  const requests = stubProvider(status)
  await run({ orderId: 'a/1', sku: 'tea' })
  expect(requests).toEqual([expect.stringContaining('/reservations/a%2F1'), requests[0]])
  expect(await aws.events()).toHaveLength(failures)
})
