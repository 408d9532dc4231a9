import { expect, it } from 'vitest'
import { type Event, on, permanentError } from '../../../src/consumer/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import {
  ANY_GROUP,
  BLOCKS,
  createPayments,
  fanOut,
  mailsOf,
  openIncident,
  orderOf,
  page,
  printed,
  savedOrder,
  unpackBeforeAll,
  WITH_REFUNDS,
  waitingBehind,
} from './incident.ts'
import { createBank } from './provider.ts'

/* Follows docs/operate/bad-release.md. */

unpackBeforeAll()

it('the drills know every block of the page', () => {
  expect(printed).toHaveLength(BLOCKS.length)
})

it('stops unwanted events in two consumers, a held group and a begun fan-out, and loses no wanted one', async () => {
  const [invoices, mails]: [string[], string[]] = [[], []]
  let isBad = true
  const invoice = (event: Event): void => {
    if (isBad && orderOf(event).orderId === 'dead') throw permanentError('no such currency')
    invoices.push(orderOf(event).orderId)
  }
  const send = on('mail.requested', 'send', (event) => void mails.push(orderOf(event).orderId))
  const incident = await openIncident({
    shop: { handlers: [on('order.paid', 'send-invoice', invoice, { onDeadLetter: 'hold' })] },
    mail: { handlers: [fanOut(() => isBad), send] },
  })
  const CHF = { currency: 'CHF' }
  await incident.each('pause', 'mail/send')
  incident.skipTo(incident.from - MINUTE)
  await incident.paid('before', CHF)
  incident.skipTo(incident.from + MINUTE)
  const unwanted = [await incident.paid('dead', { ...CHF, group: 'ann' })]
  await incident.paid('parked and wanted', { group: 'ann' })
  unwanted.push(await incident.paid('parked', { ...CHF, group: 'ann' }))
  await incident.run()
  await incident.each('pause', 'shop/send-invoice', 'mail/notify')
  unwanted.push(await incident.paid('queued', CHF))
  await incident.paid('queued and wanted', { currency: 'EUR' })
  const canceled = { source: 'shop', key: 'canceled' }
  await incident.write({ ...canceled, type: 'order.paid', data: CHF, deliverAt: incident.to })
  await incident.outbox.transact({ events: [], cancels: [canceled] })
  await incident.run()
  incident.skipTo(incident.to + MINUTE)
  await incident.paid('after', CHF)
  isBad = false

  await incident.follow('search')
  const progress = incident.events().map(({ handlers }) => handlers.map(({ state, pages }) => pages ?? state).join())
  expect(progress.slice(1, 4)).toEqual(['1,dead', 'not started,parked', 'not started,parked'])
  await incident.follow('select unwanted')
  expect(incident.ids()).toEqual(unwanted)
  expect((await incident.follow('discard unwanted')).words).toMatch(/mail\.requested.*Add --yes/)
  await incident.confirm('discard unwanted')
  await incident.each('resume', 'shop/send-invoice', 'mail/notify', 'mail/send')
  await incident.run(HOUR)

  const wanted = ['after', 'before', 'parked and wanted', 'queued and wanted']
  expect(invoices.sort()).toEqual(wanted)
  expect(mails.sort()).toEqual(wanted.flatMap(mailsOf))
  const { words } = await incident.type('check')
  expect(words).toContain('mail/notify: 3 discarded, 4 handled shop/send-invoice: 3 discarded, 4 handled')
  expect(words).toContain(`outbox table ${incident.system.outboxTable}`)
  expect(words).not.toMatch(/paused|dead letter/)
})

it('brings back the follow-up event that a good event shares with an unwanted one', async () => {
  const sent: unknown[] = []
  const welcome = on('order.paid', 'send-invoice', (event, ctx) => {
    const key = `welcome/${event.group}`
    return ctx.commit([], { events: [{ source: 'shop', type: 'mail.requested', key, data: event.group }] })
  })
  const send = on('mail.requested', 'send', ({ data }) => void sent.push(data))
  const incident = await openIncident({ shop: { handlers: [welcome] }, mail: { handlers: [send] } })
  await incident.each('pause', 'mail/send')
  incident.skipTo(incident.from + MINUTE)
  for (const group of ['ana', 'bob']) await incident.paid('wrong', { group, currency: 'CHF' })
  await incident.paid('good', { group: 'ana' })
  await incident.run()

  await incident.follow('search')
  await incident.follow('select unwanted')
  const followUps = await incident.searchQuoted('search --source shop --type mail.requested --scan ')
  const shared = followUps.find(({ key }) => key === 'welcome/ana')?.id ?? ''
  await incident.confirm('discard unwanted')
  await incident.each('resume', 'mail/send')
  await incident.run(HOUR)
  expect(sent).toEqual([])

  expect(await incident.isRelayed(shared)).toBe(true)
  await incident.followQuoted('replay <id> ', shared)
  await incident.run(HOUR)
  expect(sent).toEqual(['ana'])
})

it('replays what a handler has skipped, also from a backlog, but nothing that it did before, after or in pages', async () => {
  const [runs, sent]: [string[], string[]] = [[], []]
  let isBad = false
  const invoice = on(
    'order.paid',
    'send-invoice',
    async (event, ctx) => {
      const { orderId, cents } = orderOf(event)
      if (isBad && orderId.startsWith('swallowed')) return
      runs.push(orderId)
      const events = cents === 0 ? [] : [{ source: 'shop', type: 'invoice.due', data: { orderId } }]
      await ctx.commit([], { events, ...(orderId === 'paged' && { next: !ctx.cursor && 1 }) })
    },
    { when: (event) => !(isBad && orderOf(event).orderId === 'declined') },
  )
  const send = on('invoice.due', 'send', (event) => void sent.push(orderOf(event).orderId))
  const incident = await openIncident({
    shop: { handlers: [invoice] },
    mail: { handlers: [send, on('order.paid', 'count', () => {})] },
  })
  incident.skipTo(incident.from - 5 * MINUTE)
  await incident.paid('free before', { cents: 0 })
  await incident.run()
  const skipped = [await incident.paid('swallowed from the backlog')]
  incident.skipTo(incident.from + MINUTE)
  isBad = true
  skipped.push(await incident.paid('swallowed'), await incident.paid('declined'))
  for (const order of ['worked', 'paged']) await incident.paid(order)
  await incident.run(10 * MINUTE)
  incident.skipTo(incident.to + MINUTE)
  isBad = false
  await incident.paid('free after', { cents: 0 })
  await incident.run()

  await incident.follow('search')
  await incident.follow('select skipped')
  expect(incident.ids().sort()).toEqual(skipped.sort())
  expect((await incident.follow('replay')).words).toContain('Add --yes')
  await incident.confirm('replay')
  await incident.run(HOUR)
  await incident.confirm('replay')
  await incident.run(HOUR)
  const invoiced = ['declined', 'paged', 'paged', 'swallowed', 'swallowed from the backlog', 'worked']
  expect(sent.sort()).toEqual(invoiced)
  expect(runs.sort()).toEqual([...invoiced, 'free after', 'free before'].sort())
})

it('replays only the payouts that the bank has not made, after a handler swallowed its 502', async () => {
  const bank = createBank()
  const pay = on('order.paid', 'send-invoice', (event, ctx) =>
    bank.pay(orderOf(event).orderId, 500).then(
      () => ctx.commit([], { events: [{ source: 'shop', type: 'payment.made', data: event.data }] }),
      () => {},
    ),
  )
  const incident = await openIncident({ shop: { handlers: [pay, on('payment.made', 'note', () => {})] } })
  incident.skipTo(incident.from)
  for (const order of ['a', 'b']) bank.faults.set(order, 'after paying')
  for (const order of ['c', 'd', 'e']) bank.faults.set(order, 'before paying')
  for (const order of [...bank.faults.keys(), 'answered']) await incident.paid(order)
  await incident.run()
  incident.skipTo(incident.to)
  bank.faults.clear()

  await incident.follow('search')
  await incident.follow('select skipped')
  expect(incident.ids()).toHaveLength(5)
  expect(page).toMatch(/does not prove that nothing was done.*ask the provider/)
  const made = incident.events().filter((event) => savedOrder(event).orderId in bank.statement)
  incident.saveIds(incident.ids().filter((id) => !made.some((event) => event.id === id)))
  await incident.confirm('replay')
  await incident.run(HOUR)

  expect(bank.statement).toEqual({ a: 500, b: 500, c: 500, d: 500, e: 500, answered: 500 })
})

it('replays the skipped events of one transaction in order, although `xargs` splits them', async () => {
  const runs: unknown[] = []
  let isBad = true
  const invoice = on('order.paid', 'send-invoice', ({ data }) => void (isBad || runs.push(data)))
  const incident = await openIncident({ shop: { handlers: [invoice] } })
  incident.skipTo(incident.from + MINUTE)
  const steps = [1, 2, 3, 4, 5, 6]
  const { events } = await incident.outbox.transact({
    events: steps.map((data) => ({ source: 'shop', type: 'order.paid', group: 'ann', data })),
  })
  await incident.run(MINUTE)
  isBad = false

  await incident.follow('search')
  await incident.follow('select skipped')
  expect(incident.ids()).toEqual(events.map(({ id }) => id))

  await incident.follow('replay', { '-n 1000': '-n 4', ' < ids.txt': ' --yes < ids.txt' })
  await incident.run(HOUR)
  expect(runs).toEqual(steps)
})

it('replays the source to a read model that did nothing, so that its newer items stay', async () => {
  const items: Record<string, unknown> = {}
  let isBad = true
  const view = on(
    'order.paid',
    'view',
    (event) => {
      if (!isBad) items[orderOf(event).orderId] = orderOf(event).cents
    },
    { replayable: true },
  )
  const incident = await openIncident({ shop: { handlers: [view] } })
  for (const order of ['changed', 'unchanged']) await incident.paid(order, { group: order, cents: 1 })
  await incident.run()
  isBad = false
  await incident.paid('changed', { group: 'changed', cents: 2 })
  await incident.run()

  await incident.follow('resume', { 'resume shop/send-invoice': 'replay --source shop --handler shop/view' })
  await incident.run()
  expect(items).toEqual({ changed: 2, unchanged: 1 })
})

it('runs a swallowed charge before the dead, parked and queued events of its held group', async () => {
  let isBad = true
  const { handler, moved } = createPayments({ onDeadLetter: 'hold' }, () => isBad)
  const receipts: unknown[] = []
  const send = on('payment.made', 'send', (event) => void receipts.push(orderOf(event).cents))
  const incident = await openIncident({ shop: { handlers: [handler] }, mail: { handlers: [send] } })
  const refund = (cents: number) =>
    incident.write({ type: 'order.refunded', group: 'ann', data: { orderId: 'ann', cents } })
  incident.skipTo(incident.from + MINUTE)
  await incident.paid('ann', { group: 'ann', cents: 1000 })
  await refund(100)
  const unwanted = await refund(1)
  await refund(200)
  await incident.run()
  await incident.each('pause', 'shop/send-invoice')
  await refund(300)
  await incident.relayPending()
  isBad = false
  incident.saveIds([unwanted])
  await incident.confirm('discard unwanted')

  await incident.follow('search', WITH_REFUNDS)
  const states = incident.events().map(({ handlers }) => handlers[0]?.state)
  expect(states.sort()).toEqual(['dead', 'discarded', 'handled', 'not started', 'parked'])
  await incident.follow('select skipped')
  const waiting = incident.ids().flatMap((id) => waitingBehind(incident.events(), id))
  await incident.followQuoted('discard <ids> ', ...waiting)
  await incident.confirm('replay')
  await incident.followQuoted('replay <ids> ', ...waiting)
  await refund(400)
  await incident.each('resume', 'shop/send-invoice')
  await incident.run(HOUR)

  expect(moved).toEqual({ ann: [1000, -100, -200, -300, -400] })
  expect(receipts).toHaveLength(5)
  expect((await incident.type('check')).words).not.toMatch(/paused|dead letter|parked|held/)
})

it('sends two swallowed charges of a group and their dead refunds in the original order', async () => {
  let isBad = true
  const { handler, moved } = createPayments({ onDeadLetter: 'continue' }, () => isBad)
  const incident = await openIncident({
    shop: { handlers: [handler] },
    mail: { handlers: [on('payment.made', 'send', () => {})] },
  })
  incident.skipTo(incident.from + MINUTE)
  for (const cents of [100, 200]) {
    await incident.paid('ann', { group: 'ann', cents })
    await incident.write({ type: 'order.refunded', group: 'ann', data: { orderId: 'ann', cents } })
  }
  await incident.run()
  await incident.each('pause', 'shop/send-invoice')
  isBad = false

  await incident.follow('search', WITH_REFUNDS)
  await incident.follow('select skipped')
  const missing = incident.ids()
  const waiting = waitingBehind(incident.events(), missing[0] ?? '')
  await incident.followQuoted('discard <ids> ', ...waiting)
  for (const [n, id] of missing.entries()) {
    incident.saveIds([id])
    await incident.confirm('replay')
    await incident.followQuoted('replay <ids> ', ...waiting.slice(n, n + 1))
  }
  await incident.each('resume', 'shop/send-invoice')
  await incident.run(HOUR)

  expect(moved).toEqual({ ann: [100, -100, 200, -200] })
})

it.each([
  ['is cut', '--limit 2 --scan', 'The list is cut'],
  ['fails', '--from soon --scan', 'error: '],
])('repairs nothing after a search that %s', async (_, flags, says) => {
  const runs: string[] = []
  const invoice = on('order.paid', 'send-invoice', (event) => void runs.push(orderOf(event).orderId))
  const incident = await openIncident({ shop: { handlers: [invoice] } })
  incident.skipTo(incident.from)
  await incident.paid('same', { currency: 'CHF' })
  await incident.run()
  for (let n = 0; n < 3; n++) await incident.paid('same', { currency: 'CHF' })
  await incident.relayPending()
  await incident.follow('search')
  await incident.follow('select unwanted')
  expect(incident.ids()).toHaveLength(4)
  await incident.listCopies(ANY_GROUP)
  expect(incident.copies()).toHaveLength(3)

  expect((await incident.type('search', { '--scan': flags })).words).toContain(says)
  expect(incident.has('events.json')).toBe(false)
  const confirmed = { ' < ids.txt': ' --yes < ids.txt' }
  expect((await incident.listCopies(ANY_GROUP)).code).toBe(2)
  await incident.discardCopies()
  for (const [select, repair] of [
    ['select unwanted', 'discard unwanted'],
    ['select skipped', 'replay'],
  ] as const) {
    expect((await incident.type(select)).code).not.toBe(0)
    expect(incident.ids()).toEqual([])
    // Without ids, `xargs -r` does not start the command.
    expect(await incident.type(repair, confirmed)).toEqual({ code: 0, words: '' })
  }
  await incident.type('select timers', { 'order.unpaid': 'order.paid', '--scan': flags })
  expect(incident.ids()).toEqual([])
  await incident.run(HOUR)
  expect(runs).toHaveLength(4)
})
