import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { openPage } from './open-page.ts'

it("the sample that uses an item's version as `sequence` delivers one event for each version", async () => {
  const { aws, open, put } = await openPage('docs/reference/event-rules.md', { orders: ['orderId'] })
  const delivered: unknown[] = []
  await aws.deliverTo({ name: 'notes', handlers: [on('order.canceled', 'note', ({ data }) => delivered.push(data))] })
  const { cancelOrder } = await open('cancel-order.ts')
  await put('orders', { orderId: 'o-2', version: 1 })
  await cancelOrder('o-2', 1)
  await expect(cancelOrder('o-2', 1)).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  await aws.idle()
  expect(delivered).toEqual([{ orderId: 'o-2' }])
})
