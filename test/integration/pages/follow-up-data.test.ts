import { expect, it, vi } from 'vitest'
import { openPage } from './open-page.ts'

/** Runs a handler on its schema's output, which has a converted value, and returns the data of its follow-up events. */
async function followUpsOf(handler: unknown, output: object): Promise<unknown[]> {
  const commit = vi.fn()
  await Object(handler).run({ id: 'e', data: { ...output, total: 500 } }, { commit, attempt: 14 })
  return commit.mock.calls.flatMap(([, { events }]) => events.map(({ data }: { data: unknown }) => data))
}

it.each([
  ['withdraw', 'handle-events', 'withdraw.ts', { walletId: 'w', cents: 10 }],
  ['reserveStock', 'recipes', 'reserve-stock.ts', { orderId: 'o', sku: 'tea' }],
])('%s publishes only the fields that it names', async (name, page, file, data) => {
  const { open } = await openPage(`docs/guides/${page}.md`)
  expect(await followUpsOf((await open(file))[name], data)).toEqual([data])
})
