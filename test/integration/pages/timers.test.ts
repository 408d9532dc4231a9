import { expect, it, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { openPage, repeat } from './open-page.ts'

const PAGE = 'docs/guides/timers.md'
const REJECTED = { code: 'CONDITION_FAILED' }
const inMinutes = (minutes: number): number => Date.now() + minutes * 60_000

it("the guide's samples can extend, cancel, debounce and repeat a timer", async () => {
  const { aws, open, put } = await openPage(PAGE, { orders: ['orderId'] })
  const { outbox, setDeadline, payOrder } = await open('deadlines.ts')
  const { checkParcel } = await open('check-parcel.ts')
  const delivered: unknown[] = []
  const note = on(['order.unpaid', 'draft.settled'], 'note', ({ data }) => delivered.push(data))
  const hasArrived = vi.fn().mockResolvedValueOnce(false).mockResolvedValueOnce(false).mockResolvedValue(true)
  await aws.deliverTo(createConsumer({ name: 'notes', handlers: [note, checkParcel(hasArrived)] }))

  const [soon, later] = [inMinutes(15), inMinutes(30)]
  for (const orderId of ['extended', 'unpaid', 'paid']) {
    await put('orders', { orderId })
    await repeat(() => setDeadline(orderId, soon))
  }
  await repeat(() => setDeadline('extended', later))
  await repeat(() => payOrder('paid'))
  for (const orderId of ['extended', 'paid']) await expect(setDeadline(orderId, soon)).rejects.toMatchObject(REJECTED)
  for (const text of ['H', 'He', 'Hello']) {
    const draft = { source: 'editor', type: 'draft.settled', timer: 'd', data: { draftId: 'd', text } }
    await outbox.transact({ events: [{ ...draft, deliverAt: Date.now() + 5 * 60_000 }] })
  }
  await outbox.transact({
    events: [{ source: 'shop', type: 'parcel.check', timer: 'p', data: 1, deliverAt: Date.now() }],
  })
  while (await aws.skipToNextEvent());

  expect(delivered).toEqual([
    { draftId: 'd', text: 'Hello' },
    { orderId: 'unpaid', payBy: soon },
    { orderId: 'extended', payBy: later },
  ])
  expect(hasArrived).toHaveBeenCalledTimes(3)
})

it("a deadline keeps the order's other attributes, and creates no order", async () => {
  const { open, put, read } = await openPage(PAGE, { orders: ['orderId'] })
  const { setDeadline, payOrder } = await open('deadlines.ts')
  const payBy = inMinutes(15)
  await put('orders', { orderId: 'o-1', item: 'tea' })
  await setDeadline('o-1', payBy)
  const unknown = await Promise.allSettled([setDeadline('typo', payBy), payOrder('typo')])
  expect(await read('orders')).toEqual([{ orderId: 'o-1', item: 'tea', payBy }])
  expect(unknown).toMatchObject([{ reason: REJECTED }, { reason: REJECTED }])
})

it('a timer that has already fired cancels no order that was paid, extended or deleted since', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { orders: ['orderId'] })
  const { setDeadline, payOrder, cancelUnpaid } = await open('deadlines.ts')
  const payBy = inMinutes(-1)
  const orderIds = ['extended', 'unpaid', 'paid']
  for (const orderId of orderIds) {
    await put('orders', { orderId })
    await setDeadline(orderId, payBy)
  }
  await payOrder('paid')
  await setDeadline('extended', inMinutes(30))
  for (const orderId of [...orderIds, 'deleted']) await aws.runHandler(cancelUnpaid, { data: { orderId, payBy } })
  expect((await read('orders')).filter(({ canceled }) => canceled)).toMatchObject([{ orderId: 'unpaid' }])
  for (const call of [setDeadline, payOrder])
    await expect(call('unpaid', inMinutes(30))).rejects.toMatchObject(REJECTED)
})
