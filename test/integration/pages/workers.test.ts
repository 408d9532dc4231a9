import { expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { openPage } from './open-page.ts'

const PAGE = 'docs/guides/workers.md'

const placeOrder = (orderId: string) =>
  createOutbox({ delivery: 'worker' }).transact({
    events: [{ source: 'shop', type: 'order.placed', key: `placed/${orderId}`, data: { orderId } }],
  })

it('the replay sample delivers an already handled event to a new handler', async () => {
  const { open, read } = await openPage(PAGE, { 'order-copies': ['id'] })
  const log = vi.spyOn(console, 'log').mockReturnValue()
  await placeOrder('o-1')
  const worker = open('worker.mts')
  await expect.poll(() => log.mock.calls).toEqual([['Receipt for placed/o-1']])
  process.emit('SIGTERM')
  await worker
  await (await open('copy-orders.ts')).copyOrders()
  expect(await read('order-copies')).toEqual([{ id: expect.any(String), order: '{"orderId":"o-1"}' }])
})

it("the sample's custom polling loop receives each event once", async () => {
  const { open } = await openPage(PAGE)
  await placeOrder('o-1')
  const { exportEvents } = await open('export.ts')
  const lines: string[] = []
  for (const _ of ['first look', 'second look']) await exportEvents(async (line: string) => void lines.push(line))
  expect(lines.map((line) => JSON.parse(line).data)).toEqual([{ orderId: 'o-1' }])
})
