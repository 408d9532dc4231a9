import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { TURN_REASON_PREFIX } from '../../../src/base/stored-texts.ts'
import { type Event, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { deadShard, itemKey } from '../../../src/table/row.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { ANY_GROUP, fanOut, mailsOf, openIncident, orderOf, page, unpackBeforeAll } from './incident.ts'

/* Follows docs/operate/repair-duplicates.md. */

unpackBeforeAll()

it('runs one copy of each duplicate in each handler, also if a later copy has run or begun', async () => {
  const [invoices, booked]: [Event[], string[]] = [[], []]
  /** What the handler `send-invoice` does with an event, until the fix. */
  const faults = new Map<string, () => Error>()
  const declined = new Set<string>()
  const invoice = (event: Event): void => {
    const fault = faults.get(event.id)
    if (fault) throw fault()
    invoices.push(event)
  }
  const options = { onDeadLetter: 'hold', maxAttempts: 50, when: ({ id }: Event) => !declined.has(id) } as const
  const book = on('order.paid', 'book', (event) => void booked.push(orderOf(event).orderId))
  const incident = await openIncident({
    shop: { handlers: [on('order.paid', 'send-invoice', invoice, options)] },
    books: { handlers: [book] },
  })
  const write = async (orderId: string, group?: string, fault?: () => Error) => {
    const id = await incident.paid(orderId, group === undefined ? {} : { group })
    if (fault) faults.set(id, fault)
    return id
  }
  const kept = [await write('original has run')]
  await incident.run()
  await incident.each('pause', 'books/book')
  incident.skipTo(incident.from)
  kept.push(await write('holds its group', 'ann', () => permanentError('refused')))
  await write('holds its group', 'ann')
  for (const order of ['copy has run', 'copy is retrying', 'copy is polling']) await write(order, 'ann')
  kept.push(await write('copy was filtered out', 'ann'), await write('is parked', 'ann'))
  await write('is parked', 'ann')
  kept.push(await write('copy has run'))
  kept.push(await write('copy is retrying', undefined, () => new Error('down')))
  kept.push(await write('copy is polling', undefined, () => retryLater({ seconds: 600 })))
  declined.add(await write('copy was filtered out'))
  await incident.run()
  await incident.each('pause', 'shop/send-invoice')
  await write('original has run')
  kept.push(await write('is queued'), await write('has no copy'))
  await write('is queued')
  await write('is queued')
  await incident.run()
  faults.clear()

  await incident.follow('search')
  expect((await incident.listCopies('--ignore data.orderID')).words).toContain('No event has "data.orderID"')
  expect(incident.copies()).toEqual([])
  await incident.follow('list duplicates', { ' > ': ` ${ANY_GROUP} > ` })
  expect((await incident.follow('discard duplicates')).words).toContain('Add --yes')
  expect((await incident.discardCopies()).words).not.toContain('!')
  // After an interruption, the reader may search again.
  await incident.repairDuplicates(ANY_GROUP)
  expect(incident.copies()).toEqual([])
  await incident.each('resume', 'shop/send-invoice', 'books/book')
  await incident.follow('resume', { 'resume shop/send-invoice': 'redrive --all' })
  await incident.run(HOUR)

  expect(invoices.map(({ id }) => id).sort()).toEqual(kept.sort())
  expect(booked.sort()).toEqual(invoices.map((event) => orderOf(event).orderId).sort())
})

it('lets the furthest of two begun copies of a fan-out finish, and sends each mail once', async () => {
  const mails: string[] = []
  let isBad = true
  let furthest = ''
  const stalls = ({ id }: Event, page: number) => isBad && (id !== furthest || page > 1)
  const send = on('mail.requested', 'send', (event) => void mails.push(orderOf(event).orderId))
  const incident = await openIncident({ mail: { handlers: [fanOut(stalls), send] } })
  await incident.each('pause', 'mail/send')
  await incident.paid('blocks', { group: 'ann' })
  await incident.paid('spring', { group: 'ann' })
  await incident.paid('spring')
  furthest = await incident.paid('spring')
  await incident.run()
  await incident.each('pause', 'mail/notify')
  isBad = false

  await incident.repairDuplicates(ANY_GROUP)
  await incident.repairDuplicates(ANY_GROUP, 'mail.requested')
  await incident.each('resume', 'mail/notify', 'mail/send')
  await incident.run(HOUR)
  expect(mails.sort()).toEqual(['blocks', 'spring'].flatMap(mailsOf))
})

it('loses no follow-up event of a copy that another handler has run', async () => {
  const booked: string[] = []
  const refused = new Set<string>()
  const writer = (name: string, type: string) =>
    on('order.paid', name, (event, ctx) => {
      if (refused.has(`${name} ${event.id}`)) throw permanentError('refused')
      return ctx.commit([], { events: [{ source: 'shop', type, data: event.data }] })
    })
  const types = ['invoice.due', 'order.paid', 'parcel.due']
  const book = on(types, 'book', (event) => void booked.push(`${orderOf(event).orderId} ${event.type}`))
  const incident = await openIncident({
    shop: { handlers: [writer('send-invoice', 'invoice.due'), writer('ship', 'parcel.due')] },
    books: { handlers: [book] },
  })
  await incident.each('pause', 'books/book')
  incident.skipTo(incident.to)
  const first = await incident.paid('later')
  await incident.paid('later')
  refused.add(`send-invoice ${first}`).add(`ship ${first}`)
  refused.add(`send-invoice ${await incident.paid('split')}`).add(`ship ${await incident.paid('split')}`)
  await incident.run()

  expect((await incident.repairDuplicates(ANY_GROUP)).words).not.toContain('!')
  await incident.repairDuplicates(ANY_GROUP, 'invoice.due', 'parcel.due')
  expect(incident.copies()).toEqual([])
  await incident.each('resume', 'books/book')
  await incident.run(HOUR)
  expect(booked.sort()).toEqual(['later', 'split'].flatMap((order) => types.map((type) => `${order} ${type}`)))
})

it('keeps the follow-up event of a copy, for a handler that has already run the original', async () => {
  const fed: string[] = []
  const refused = new Set<string>()
  const charge = on('order.paid', 'send-invoice', (event, ctx) => {
    if (refused.has(event.id)) throw permanentError('refused')
    return ctx.commit([], { events: [{ source: 'shop', type: 'invoice.due', data: event.data }] })
  })
  const feed = on(['order.paid', 'invoice.due'], 'feed', (one) => void fed.push(`${orderOf(one).orderId} ${one.type}`))
  const incident = await openIncident({ shop: { handlers: [charge] }, books: { handlers: [feed] } })
  refused.add(await incident.paid('was dead'))
  await incident.paid('ran twice')
  await incident.run()
  await incident.each('pause', 'books/feed')
  const unwanted = await incident.paid('discarded last week')
  await incident.run()
  await incident.follow('resume', { 'resume shop/send-invoice': `discard ${unwanted} --related --reason test` })
  incident.skipTo(incident.to)
  for (const order of ['was dead', 'ran twice']) await incident.paid(order)
  await incident.run()

  expect((await incident.repairDuplicates(ANY_GROUP)).words).toContain('1 event was already handled')
  expect(incident.copies().filter((line) => line.endsWith(' handled'))).toHaveLength(1)
  await incident.repairDuplicates(ANY_GROUP, 'invoice.due')
  // The second turn stands for a reader who was interrupted.
  await incident.discardCopies()
  await incident.each('resume', 'books/feed')
  await incident.run(HOUR)
  expect(fed.sort()).toEqual(['ran twice', 'was dead'].flatMap((one) => [`${one} invoice.due`, `${one} order.paid`]))
})

it('keeps one follow-up event for each item of an order', async () => {
  const packed: string[] = []
  const split = on('order.paid', 'send-invoice', (event, ctx) => {
    const events = ['hat', 'tea'].map((item) => ({
      source: 'shop',
      type: 'item.due',
      data: { ...orderOf(event), item },
    }))
    return ctx.commit([], { events })
  })
  const pack = on('item.due', 'pack', ({ data }) => void packed.push(Object(data).item))
  const incident = await openIncident({ shop: { handlers: [split] }, store: { handlers: [pack] } })
  await incident.each('pause', 'store/pack')
  for (const order of ['twice', 'twice']) await incident.paid(order)
  await incident.run()

  await incident.repairDuplicates(ANY_GROUP, 'item.due')
  await incident.each('resume', 'store/pack')
  await incident.run(HOUR)
  expect(packed.sort()).toEqual(['hat', 'tea'])
})

it('keeps one copy of a backfill that ran twice, for a consumer that never got the original', async () => {
  const runs: string[] = []
  const handler = (name: string) => on('order.paid', name, ({ id }) => void runs.push(`${name} ${id}`))
  const incident = await openIncident({
    books: { handlers: [handler('book')] },
    shop: { handlers: [handler('send-invoice')] },
  })
  incident.deployRoutes({ handlers: [on('other', 'book', () => {})] })
  const original = await incident.paid('old')
  await incident.run()

  incident.deployRoutes({})
  // This exits with 1, because the handler has never run. The pause still applies.
  await incident.type('pause', { 'shop/send-invoice': 'books/book' })
  await incident.each('pause', 'shop/send-invoice')
  const backfilled = await incident.paid('old')
  await incident.paid('old')
  await incident.run()

  await incident.repairDuplicates(ANY_GROUP)
  await incident.each('resume', 'books/book', 'shop/send-invoice')
  await incident.run(HOUR)
  expect(runs).toEqual([`send-invoice ${original}`, `book ${backfilled}`])
})

it('stops the events and timers of the extra items, after an import ran twice under random ids', async () => {
  const runs: string[] = []
  const handler = (type: string, name: string) =>
    on(type, name, (event) => void runs.push(`${name} ${orderOf(event).orderId}`))
  const incident = await openIncident({
    shop: { handlers: [handler('order.paid', 'send-invoice')] },
    mail: { handlers: [handler('order.paid', 'confirm'), handler('order.due', 'remind')] },
  })
  const runImport = async (): Promise<string[]> => {
    const orderIds = Array.from({ length: 8 }, () => incident.clock.id())
    for (const [cents, orderId] of orderIds.entries()) {
      await incident.paid(orderId, { cents })
      await incident.write({ type: 'order.due', timer: orderId, data: { orderId }, deliverAt: incident.to })
    }
    await incident.run()
    return orderIds
  }
  await incident.each('pause', 'shop/send-invoice', 'mail/confirm')
  incident.skipTo(incident.from)
  const kept = await runImport()
  const extra = await runImport()

  expect(page).toMatch(/If each run created its own items.*#events-should-not-exist/)
  await incident.follow('search', { 'order.paid': 'order.paid --type order.due' })
  await incident.follow('select unwanted', {
    '.data.currency == "CHF"': `.data.orderId | IN(${JSON.stringify(extra)}[])`,
  })
  expect(incident.ids()).toHaveLength(16)
  await incident.confirm('discard unwanted')
  await incident.each('resume', 'shop/send-invoice', 'mail/confirm')
  incident.skipTo(incident.to + 5 * MINUTE)
  await incident.fireTimers()
  await incident.run(HOUR)

  expect(runs.sort()).toEqual(kept.flatMap((id) => [`send-invoice ${id}`, `confirm ${id}`, `remind ${id}`]).sort())
})

it('keeps the queued correction of a dead letter with bad data', async () => {
  const charged: unknown[] = []
  const charge = on('order.paid', 'send-invoice', (event) => {
    if (typeof orderOf(event).cents !== 'number') throw permanentError('not a number')
    charged.push(event.data)
  })
  const incident = await openIncident({ shop: { handlers: [charge] } })
  await incident.write({ type: 'order.paid', data: { orderId: 1, cents: '5' } })
  await incident.run()

  const corrected = { orderId: 1, cents: 5 }
  for (const data of [corrected, corrected]) await incident.write({ type: 'order.paid', data })
  await incident.relayPending()

  await incident.repairDuplicates('')
  await incident.run(HOUR)
  expect(charged).toEqual([corrected])
})

it.each([
  ['scheduled', false, false],
  ['scheduled', true, false],
  ['scheduled', true, true],
  ['relayed', false, false],
  ['relayed', false, true],
])(
  "stops a duplicate's timer that is %s, after the original's has fired. Canceled: %s. Recurs: %s",
  async (state, cancels, recurs) => {
    const fired: string[] = []
    const name = { source: 'shop', timer: 'late/twice' }
    const timer = () => ({
      ...name,
      type: 'order.late',
      data: { orderId: 'twice' },
      deliverAt: incident.clock.now() + HOUR,
    })
    const start = on('order.paid', 'send-invoice', (_, ctx) => ctx.commit([], { events: [timer()] }))
    const remind = on('order.late', 'remind', ({ id }, ctx) => {
      fired.push(id)
      return ctx.commit([], { events: recurs ? [timer()] : [] })
    })
    const incident = await openIncident({ shop: { handlers: [start] }, mail: { handlers: [remind] } })
    await incident.each('pause', 'mail/remind')
    for (const fires of [true, state === 'relayed']) {
      await incident.paid('twice')
      await incident.run()
      if (fires) incident.skip(2 * HOUR)
      await incident.fireTimers()
    }

    await incident.follow('search', { 'order.paid': 'order.paid --type order.late' })
    expect((await incident.listCopies(ANY_GROUP)).code).toBe(0)
    const timers = await incident.searchQuoted('search --source shop --type order.late ')
    expect(timers).toMatchObject([
      { timer: name.timer, state: 'relayed' },
      { timer: name.timer, state },
    ])
    expect(incident.copies()).toEqual([`shop/send-invoice ${timers[1]?.cause} handled`])
    const [original, duplicate = ''] = timers.map(({ id }) => id)
    await incident.followQuoted('discard <id> ', duplicate)
    if (cancels)
      expect(await incident.outbox.transact({ cancels: [name] })).toMatchObject({ cancels: [{ status: 'canceled' }] })
    const again = recurs ? (await incident.outbox.transact({ events: [timer()] })).events : []
    await incident.each('resume', 'mail/remind')
    await incident.run(10 * MINUTE)
    expect(fired).toEqual([original])
    for (let period = 0; period < 2; period++) {
      incident.skip(2 * HOUR)
      await incident.fireTimers()
    }
    expect(fired).toEqual([original, ...again.flatMap(({ id }) => [id, expect.any(String)])])
    expect(fired).not.toContain(duplicate)
  },
)

it.each(['has run to its end', 'was stopped'])(
  'ends with current items after an import ran again and %s, although its first copies have overwritten them',
  async (second) => {
    const steps = ['order.placed', 'order.paid', 'order.shipped']
    const own = { first: 'order.shipped', second: 'order.shipped' }
    const [items, mails]: [Record<string, string>, string[]] = [{}, []]
    const view = on(steps, 'view', (event) => {
      items[orderOf(event).orderId] = event.type
    })
    const send = on('order.shipped', 'send', (event) => void mails.push(orderOf(event).orderId))
    const incident = await openIncident({ shop: { handlers: [view] }, mail: { handlers: [send] } })
    const importAll = async (...types: string[]): Promise<void> => {
      for (const type of types)
        for (const orderId of Object.keys(own)) await incident.write({ type, group: orderId, data: { orderId } })
      await incident.run()
    }
    await importAll(...steps)
    incident.skipTo(incident.from)
    await importAll('order.placed')
    await incident.each('pause', 'shop/view', 'mail/send')
    await importAll(...(second === 'was stopped' ? ['order.paid'] : ['order.paid', 'order.shipped']))
    expect(items).toEqual({ first: 'order.placed', second: 'order.placed' })

    await incident.follow('search', { 'order.paid': steps.join(' --type ') })
    await incident.follow('list duplicates')
    if (second === 'has run to its end') await incident.paste("sed -i.old '/^shop\\/view /d' copies.txt")
    await incident.discardCopies()
    await incident.each('resume', 'shop/view', 'mail/send')
    await incident.run(HOUR)

    const handled = incident.copies().flatMap((line) => /^shop\/view (\S+) handled$/.exec(line)?.[1] ?? [])
    for (const { group } of incident.events().filter(({ id }) => handled.includes(id)))
      items[String(group)] = own[group as keyof typeof own]
    expect(handled).toHaveLength(second === 'was stopped' ? 2 : 0)
    expect(items).toEqual(own)
    expect(mails.sort()).toEqual(['first', 'second'])
  },
)

it('keeps the right one of two copies in each state, and never takes a timer or another source for a copy', async () => {
  const incident = await openIncident({ shop: { handlers: [on('order.paid', 'send-invoice', () => {})] } })
  const inState = (state: string, more = {}) => ({
    handlers: [{ name: 'shop/send-invoice', state, changed: 1, ...more }],
  })
  const queued = inState('not started', { changed: undefined })
  const forTurn = { turn: { at: 1 }, reason: `${TURN_REASON_PREFIX}invoices: 1 runs in 60 s` }
  const cases: [older: object, newer: object, listed: 'older' | 'newer' | 'neither'][] = [
    [queued, queued, 'newer'],
    [inState('skipped'), queued, 'neither'],
    [inState('discarded'), queued, 'neither'],
    [inState('handled', { declined: true }), queued, 'neither'],
    [inState('parked'), inState('retrying'), 'older'],
    [inState('waiting', forTurn), inState('retrying'), 'older'],
    [inState('waiting', forTurn), inState('waiting', { ...forTurn, reason: 'Error: timed out' }), 'older'],
    [queued, inState('waiting', { ...forTurn, pages: 1 }), 'older'],
    [inState('retrying'), inState('waiting', { ...forTurn, pages: 1 }), 'older'],
    [inState('retrying'), inState('handled'), 'older'],
    [inState('handled'), inState('handled'), 'newer'],
    [{ handlers: [] }, inState('retrying'), 'neither'],
    [{ handlers: [], state: 'discarded' }, queued, 'neither'],
    [queued, { handlers: [{ name: 'a/fan-out', state: 'waiting', pages: 1 }, ...queued.handlers] }, 'newer'],
    [queued, { ...queued, timer: 'unpaid' }, 'neither'],
    [queued, { ...queued, source: 'other' }, 'neither'],
    [queued, { ...queued, body: undefined }, 'neither'],
  ]
  const events = cases.flatMap(([older, newer], orderId) => {
    return Object.entries({ older, newer }).map(([age, own]) => {
      const names = { source: Object(own).source ?? 'shop', type: 'order.paid' }
      const body = JSON.stringify({ ...names, data: { orderId } })
      return { id: `${orderId}-${age}`, ...names, created: incident.from, body, ...own }
    })
  })
  incident.save(events)
  await incident.follow('list duplicates')
  const ids = incident.copies().map((line) => line.split(' ')[1])
  expect(ids).toEqual(cases.flatMap(([, , age], n) => (age === 'neither' ? [] : `${n}-${age}`)))
})

it('does not keep a copy that was discarded in the outbox table, and never sent', async () => {
  const runs: string[] = []
  const incident = await openIncident({
    shop: { handlers: [on('order.paid', 'send-invoice', ({ id }) => void runs.push(id))] },
  })
  const other = await incident.paid('other')
  await incident.run()
  const { dynamo, outboxTable: TableName } = incident.system
  const row = { pk: 'K#shop/first', sk: '-' }
  const first = await incident.write({ type: 'order.paid', key: 'first', data: { orderId: 'twice' } })
  await dynamo.send(
    new UpdateItemCommand({
      TableName,
      Key: itemKey(row),
      UpdateExpression: 'SET #shard = :dead',
      ConditionExpression: 'attribute_exists(pk)',
      ExpressionAttributeNames: { '#shard': 'shard' },
      ExpressionAttributeValues: { ':dead': { S: deadShard(row) } },
    }),
  )
  await incident.follow('resume', { 'resume shop/send-invoice': `discard ${first} --reason refused` })
  const second = await incident.paid('twice')
  await incident.paid('twice')

  await incident.repairDuplicates(`${ANY_GROUP} --ignore subject`)
  expect(incident.events().map(({ state }) => state)).toEqual(['relayed', 'discarded', 'pending', 'pending'])
  await incident.run(HOUR)
  expect(runs).toEqual([other, second])
})
