import { expect, it, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { openPage } from './open-page.ts'

it("the guide's samples can extend, cancel, debounce and repeat a timer", async () => {
  const { aws, open } = await openPage('docs/guides/timers.md', {
    orders: ['orderId'],
    payments: ['orderId'],
  })
  const { outbox, setDeadline, payOrder } = await open('deadlines.ts')
  const { checkParcel } = await open('check-parcel.ts')
  const delivered: unknown[] = []
  const note = on(['order.unpaid', 'draft.settled'], 'note', ({ data }) => delivered.push(data))
  const hasArrived = vi.fn().mockResolvedValueOnce(false).mockResolvedValueOnce(false).mockResolvedValue(true)
  await aws.deliverTo(createConsumer({ name: 'notes', handlers: [note, checkParcel(hasArrived)] }))

  for (const orderId of ['extended', 'unpaid', 'paid']) await setDeadline(orderId, 15)
  await setDeadline('extended', 30)
  expect(await payOrder('paid')).toBe('paid')
  for (const text of ['H', 'He', 'Hello']) {
    const draft = { source: 'editor', type: 'draft.settled', timer: 'd', data: { draftId: 'd', text } }
    await outbox.transact({ events: [{ ...draft, deliverAt: Date.now() + 5 * 60_000 }] })
  }
  await outbox.transact({
    events: [{ source: 'shop', type: 'parcel.check', timer: 'p', data: 1, deliverAt: Date.now() }],
  })
  while (await aws.skipToNextEvent());

  expect(delivered).toEqual([{ draftId: 'd', text: 'Hello' }, { orderId: 'unpaid' }, { orderId: 'extended' }])
  expect(hasArrived).toHaveBeenCalledTimes(3)
  expect(await payOrder('unpaid')).toBe('paid too late')
})
