import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { openPage, repeat } from './open-page.ts'

it("the sample that uses an item's version as `sequence` delivers one event for each version", async () => {
  const { aws, open, put } = await openPage('docs/reference/event-rules.md', { orders: ['orderId'] })
  const delivered: unknown[] = []
  await aws.deliverTo({ name: 'notes', handlers: [on('order.canceled', 'note', ({ data }) => delivered.push(data))] })
  const { cancelOrder } = await open('cancel-order.ts')
  await put('orders', { orderId: 'o-2', version: 1 })
  const codes = await repeat(() => cancelOrder('o-2', 1).catch(({ code }: { code: string }) => code))
  expect(codes.toSorted()).toEqual(['CONDITION_FAILED', 'CONDITION_FAILED', undefined])
  await aws.idle()
  expect(delivered).toEqual([{ orderId: 'o-2' }])
})
