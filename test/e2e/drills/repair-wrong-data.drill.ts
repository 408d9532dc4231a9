import { expect, it } from 'vitest'
import { type Event, on, permanentError } from '../../../src/consumer/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import {
  createPayments,
  type Order,
  openIncident,
  orderOf,
  page,
  quoted,
  savedOrder,
  unpackBeforeAll,
  WITH_REFUNDS,
  waitingBehind,
} from './incident.ts'
import { createBank } from './provider.ts'

/* Follows docs/operate/repair-wrong-data.md. */

unpackBeforeAll()

it('charges no wrong amount that the totals have already run, and lets a refund wait for its correction', async () => {
  const { handler, moved } = createPayments({ onDeadLetter: 'hold' })
  const own: Record<string, number> = { right: 500, wrong: 700, refunded: 900 }
  /** Adds up the orders, and corrects those that it has added before. */
  const total = (name: string, most: number) => {
    const books = { sum: 0, added: new Set<string>() }
    const add = on(['order.paid', 'order.corrected'], name, (event) => {
      const { orderId, cents = 0, wrongCents = 0 } = orderOf(event)
      if (cents > most) throw permanentError('too much')
      books.sum += books.added.has(orderId) ? cents - wrongCents : cents
      books.added.add(orderId)
    })
    return { books, add }
  }
  const [revenue, tax] = [total('revenue', Number.POSITIVE_INFINITY), total('tax', 1000)]
  const incident = await openIncident({
    shop: { handlers: [handler] },
    books: { handlers: [revenue.add, tax.add, on('payment.made', 'note', () => {})] },
  })
  await incident.paid('right', { group: 'right', cents: 500 })
  await incident.run()
  await incident.each('pause', 'shop/send-invoice')
  await incident.paid('wrong', { group: 'wrong', cents: 70_000 })
  await incident.paid('refunded', { group: 'refunded', cents: 90_000 })
  await incident.write({ type: 'order.refunded', group: 'refunded', data: { orderId: 'refunded', cents: 300 } })
  await incident.run()
  expect([revenue.books.sum, tax.books.sum]).toEqual([160_500, 500])

  await incident.follow('search', WITH_REFUNDS)
  const wrong = incident
    .events()
    .map((event) => ({ ...event, order: JSON.parse(event.body ?? '').data as Order }))
    .filter(({ type, order }) => type === 'order.paid' && order.cents !== own[order.orderId])
  incident.saveIds(wrong.map(({ id }) => id))
  for (const name of ['shop/send-invoice', 'books/tax']) {
    const alone = quoted('--unfinished --handler ').replace('shop/send-invoice', name)
    await incident.follow('discard unwanted', { '--related': alone, ' < ids.txt': ' --yes < ids.txt' })
  }
  const waiting = wrong.flatMap(({ id }) => waitingBehind(incident.events(), id))
  await incident.followQuoted('discard <ids> ', ...waiting)
  await incident.each('resume', 'shop/send-invoice')
  await incident.run(10 * MINUTE)
  expect(moved).toEqual({ right: [500] })

  for (const { id, group, order } of [...wrong, ...wrong]) {
    const data = { ...order, cents: own[order.orderId], wrongCents: order.cents }
    await incident.write({ group, type: 'order.corrected', key: `corrected/${id}`, data })
  }
  await incident.relayPending()
  await incident.followQuoted('replay <ids> ', ...waiting)
  await incident.run(HOUR)

  expect(moved).toEqual({ right: [500], wrong: [700], refunded: [900, -300] })
  expect([revenue.books.sum, tax.books.sum]).toEqual([2100, 2100])
  expect((await incident.type('check')).words).not.toMatch(/paused|dead letter|parked|held/)
})

it('corrects a wrong amount that the bank paid before it answered 502', async () => {
  const bank = createBank()
  const booked: Record<string, number> = {}
  const pay = async (event: Event): Promise<void> => {
    const { orderId, cents = 0 } = orderOf(event)
    const paidBefore = event.type === 'order.corrected' ? (bank.statement[orderId] ?? 0) : 0
    await bank.pay(orderId, cents - paidBefore)
    booked[orderId] = cents
  }
  const handlers = [on(['order.paid', 'order.corrected'], 'send-invoice', pay, { maxAttempts: 1 })]
  const incident = await openIncident({ shop: { handlers } })
  incident.skipTo(incident.from)
  bank.faults.set('unanswered', 'after paying').set('unpaid', 'before paying')
  for (const order of ['booked', 'unanswered', 'unpaid']) await incident.paid(order, { currency: 'CHF', cents: 2009 })
  await incident.run()
  await incident.each('pause', 'shop/send-invoice')
  bank.faults.clear()

  await incident.follow('search')
  await incident.follow('select unwanted')
  const alone = { '--related': quoted('--unfinished --handler '), ' < ids.txt': ' --yes < ids.txt' }
  expect((await incident.follow('discard unwanted', alone)).words).toContain(
    '1 event was already handled by shop/send-invoice',
  )
  await incident.each('resume', 'shop/send-invoice')
  expect([booked, bank.statement]).toEqual([{ booked: 2009 }, { booked: 2009, unanswered: 2009 }])

  expect(page).toMatch(/and with which values.*ask the provider/)
  for (const event of incident.events()) {
    const data = { ...savedOrder(event), cents: 200_900, wrongCents: 2009 }
    await incident.write({ group: event.group, type: 'order.corrected', key: `corrected/${event.id}`, data })
  }
  await incident.run(HOUR)

  expect(bank.statement).toEqual({ booked: 200_900, unanswered: 200_900, unpaid: 200_900 })
  expect(booked).toEqual(bank.statement)
  expect((await incident.type('check')).words).not.toMatch(/paused|dead letter/)
})

it('publishes a wrong event again that no handler has run, ahead of the refund that waits for it', async () => {
  const { handler, moved } = createPayments({ onDeadLetter: 'hold' })
  const incident = await openIncident({
    shop: { handlers: [handler] },
    mail: { handlers: [on('payment.made', 'send', () => {})] },
  })
  await incident.paid('other', { cents: 500 })
  await incident.run()
  await incident.each('pause', 'shop/send-invoice')
  const wrong = await incident.paid('ann', { group: 'ann', cents: 70_000 })
  await incident.write({ type: 'order.refunded', group: 'ann', data: { orderId: 'ann', cents: 300 } })
  await incident.run()

  incident.saveIds([wrong])
  await incident.confirm('discard unwanted')
  await incident.follow('search', WITH_REFUNDS)
  const waiting = waitingBehind(incident.events(), wrong)
  await incident.followQuoted('discard <ids> ', ...waiting)
  const again = await incident.paid('ann', { group: 'ann', cents: 700 })
  expect(await incident.isRelayed(again)).toBe(false)
  await incident.relayPending()
  expect(await incident.isRelayed(again)).toBe(true)
  await incident.followQuoted('replay <ids> ', ...waiting)
  await incident.each('resume', 'shop/send-invoice')
  await incident.run(HOUR)

  expect(moved).toEqual({ other: [500], ann: [700, -300] })
})

it('corrects wrong data once for each subscriber, and a replay of the wrong event alone brings it back', async () => {
  const amounts = { shop: new Map<string, unknown>(), books: new Map<string, unknown>() }
  let corrections = 0
  const store = (where: keyof typeof amounts, name: string) =>
    on(['order.paid', 'order.corrected'], name, (event) => {
      if (event.type === 'order.corrected') corrections += 1
      amounts[where].set(orderOf(event).orderId, orderOf(event).cents)
    })
  const incident = await openIncident({
    shop: { handlers: [store('shop', 'send-invoice')] },
    books: { handlers: [store('books', 'book')] },
  })
  const own = new Map(Object.entries({ right: 500, wrong: 700 }))
  await incident.each('pause', 'shop/send-invoice')
  await incident.paid('right', { cents: 500 })
  await incident.paid('wrong', { cents: 7 })
  await incident.run()

  await incident.follow('search')
  const wrong = incident
    .events()
    .map((event) => ({ ...event, order: JSON.parse(event.body ?? '').data as Order }))
    .filter(({ order }) => order.cents !== own.get(order.orderId))
  await incident.each('resume', 'shop/send-invoice')
  await incident.run(10 * MINUTE)
  for (const { id, source = '', group, order } of [...wrong, ...wrong]) {
    const data = { ...order, cents: own.get(order.orderId) }
    await incident.write({ source, group, type: 'order.corrected', key: `corrected/${id}`, data })
  }
  await incident.run()
  expect({ ...amounts, corrections }).toEqual({ shop: own, books: own, corrections: 2 })

  const replay = (what: string) => incident.follow('resume', { 'resume shop/send-invoice': `replay ${what} --force` })
  await replay(`${wrong[0]?.id} --handler books/book`)
  await incident.run()
  expect(amounts.books.get('wrong')).toBe(7)
  await replay('--source shop --handler books/book')
  await incident.run()
  expect(amounts.books).toEqual(own)
})
