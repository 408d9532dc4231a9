import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { beforeAll, expect, it } from 'vitest'
import { TURN_REASON_PREFIX } from '../../../src/base/stored-texts.ts'
import { type Event, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import type { SearchedEvent } from '../../../src/ops/replay/search-events.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { deadShard, itemKey } from '../../../src/table/row.ts'
import { quotedIn, REPAIR_PAGES, readSection } from '../../support/project/pages.ts'
import { MINUTE, type Service } from '../../support/setups/system.ts'
import { openDrill } from './drill.ts'
import { openShell } from './paste.ts'
import { createBank } from './provider.ts'

const HOUR = 60 * MINUTE
const page = (await Promise.all(REPAIR_PAGES.map(readSection))).join('\n')
const printed = Array.from(page.matchAll(/^```sh\n(.*?)^```$/gms), ([, block = '']) => block)
/** The pages' shell blocks, in order. */
const BLOCKS = [
  ...['pause', 'search', 'select unwanted', 'discard unwanted', 'select skipped', 'replay', 'resume', 'check'],
  ...['list duplicates', 'discard duplicates', 'select timers', 'discard timers'],
] as const

it('the drills know every block of the page', () => {
  expect(printed).toHaveLength(BLOCKS.length)
})

const quoted = (start: string): string => quotedIn(page, start)

/** Holds the unpacked tarball, from which the page runs its script. */
let unpacked: string
beforeAll(() => {
  unpacked = mkdtempSync(join(tmpdir(), 'outbox-packed-'))
  const script = 'npm pack --ignore-scripts --loglevel=error --pack-destination "$0" && cd "$0" && tar -xzf ./*.tgz'
  execFileSync('sh', ['-c', script, unpacked])
  return () => rmSync(unpacked, { recursive: true })
}, 300_000)

/** `paid` gives each event a group of its own, unless a drill names one. */
const ANY_GROUP = '--ignore partitionkey'

type Order = {
  readonly orderId: string
  readonly currency?: string
  readonly cents?: number
  readonly wrongCents?: number
}
const savedOrder = ({ body = '' }: SearchedEvent): Order => JSON.parse(body).data
const orderOf = ({ data }: Event): Order => data as Order

/** Begins two hours before the bad release. The page's times are replaced with those of the drill. */
async function openIncident(services: Record<string, Service>) {
  const drill = await openDrill(services)
  await drill.storeRoutes()
  await drill.type('search')
  const { folder, paste } = await openShell(drill)
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(join(unpacked, 'package'), join(folder, 'node_modules/dynamodb-outbox'))
  const opened = drill.clock.now()
  const from = Math.ceil(drill.clock.now() / 1000) * 1000 + 2 * HOUR
  const to = from + 6 * HOUR
  const iso = (at: number) => new Date(at).toISOString().replace('.000', '')
  const times = { '2027-01-15T08:00:00Z': iso(from), '2027-01-15T14:00:00Z': iso(to) }
  const { dynamo: client, outboxTable: tableName } = drill.system
  const type = (name: (typeof BLOCKS)[number], names: Record<string, string> = {}) =>
    paste(
      Object.entries({ ...times, ...names }).reduce(
        (block, [text, own]) => block.replaceAll(text, own),
        printed[BLOCKS.indexOf(name)] ?? 'exit 9',
      ),
    )
  const follow: typeof type = async (name, names) => {
    const typed = await type(name, names)
    expect(typed.code, typed.words).toBe(0)
    expect(typed.words).not.toMatch(/error: |jq: |xargs: /)
    return typed
  }
  const read = (file: string) => readFileSync(join(folder, file), 'utf8')
  /** The copies were written at any time of the drill so far. */
  const listCopies = (flags = '') =>
    type('list duplicates', {
      '2027-01-15T08:00:00Z': iso(opened),
      '2027-01-15T14:00:00Z': `${iso(drill.clock.now() + MINUTE)} ${flags}`,
    })
  const discardCopies = () => follow('discard duplicates', { '--scan': '--scan --yes' })
  return {
    ...drill,
    from,
    to,
    outbox: createOutbox({ client, tableName, clock: drill.clock }),
    type,
    follow,
    paste,
    /** Runs a command that stands inside a sentence, with `--yes`. */
    followQuoted: async (start: string, ...ids: readonly string[]) => {
      const { code, words } = await paste(`npx dynamodb-outbox ${quoted(start).replace(/<ids?>/, ids.join(' '))} --yes`)
      expect(code, words).toBe(0)
    },
    /** Runs a search that stands inside a sentence, and reads the file in which it saves the events. */
    searchQuoted: async (start: string): Promise<SearchedEvent[]> => {
      const command = quoted(start)
      const { code, words } = await paste(`npx dynamodb-outbox ${command}`)
      expect(code, words).toBe(0)
      return JSON.parse(read(command.split(' > ')[1] ?? '')).events
    },
    /** Reads the state of an event in the outbox table, as `show` prints it. */
    isRelayed: async (id: string) => /\brelayed\b/.test((await paste(`npx dynamodb-outbox show ${id}`)).words),
    has: (file: string) => existsSync(join(folder, file)),
    ids: () => read('ids.txt').split('\n').slice(0, -1),
    saveIds: (ids: readonly string[]) => writeFileSync(join(folder, 'ids.txt'), `${ids.join('\n')}\n`),
    events: (): SearchedEvent[] => JSON.parse(read('events.json')).events,
    save: (events: readonly object[]) =>
      writeFileSync(join(folder, 'events.json'), JSON.stringify({ events, more: false })),
    copies: () => read('copies.txt').split('\n').slice(0, -1),
    listCopies,
    discardCopies,
    /** Follows steps 2 and 4 of "Repair duplicate events", for `order.paid` and these types of follow-up events. */
    repairDuplicates: async (flags: string, ...followUps: string[]) => {
      await follow('search', { 'order.paid': ['order.paid', ...followUps].join(' --type ') })
      const listed = await listCopies(flags)
      expect(listed.code, listed.words).toBe(0)
      return discardCopies()
    },
    confirm: (name: (typeof BLOCKS)[number]) => follow(name, { ' < ids.txt': ' --yes < ids.txt' }),
    skipTo: (at: number) => drill.skip(at - drill.clock.now()),
    paid: (orderId: string, more: Partial<Order> & { group?: string } = {}) => {
      const { group = drill.clock.id(), ...data } = more
      // Events of one millisecond have no order.
      drill.skip(2)
      return drill.write({ type: 'order.paid', group, data: { orderId, ...data } })
    },
    /** Pauses or resumes each of these handlers. */
    each: async (name: 'pause' | 'resume', ...handlers: string[]) => {
      for (const handler of handlers) await follow(name, { 'shop/send-invoice': handler })
      drill.skip(MINUTE)
    },
    fireTimers: async () => {
      const logger = { info: () => {}, warn: () => {}, error: () => {} }
      const sweep = createSweeper({ client, tableName, routes: drill.routes(), clock: drill.clock, logger })
      await sweep({}, { getRemainingTimeInMillis: () => 60_000 })
      await drill.run()
    },
  }
}

/** Writes two mails for each of three pages. While `stalls` says so, it waits before the next page. */
const fanOut = (stalls: (event: Event, page: number) => boolean) =>
  on('order.paid', 'notify', async (event, ctx) => {
    const n: number = ctx.cursor ?? 0
    if (n > 0 && stalls(event, n)) throw retryLater({ seconds: 600 })
    const data = (to: string) => ({ orderId: `${orderOf(event).orderId} ${n}${to}` })
    const events = ['a', 'b'].map((to) => ({ source: 'shop', type: 'mail.requested', data: data(to) }))
    await ctx.commit([], { events, next: n < 2 && n + 1 })
  })
const mailsOf = (order: string) => ['0a', '0b', '1a', '1b', '2a', '2b'].map((mail) => `${order} ${mail}`)

/** A handler that moves money, under the name that the page uses. While `swallows` says so, it charges nothing. */
function createPayments(options: { readonly onDeadLetter?: 'hold' }, swallows = () => false) {
  /** What the provider has done, by order. A refund is negative. */
  const moved: Record<string, number[]> = {}
  const handler = on(
    ['order.paid', 'order.corrected', 'order.refunded'],
    'send-invoice',
    async (event, ctx) => {
      const { orderId, cents = 0 } = orderOf(event)
      const earlier = moved[orderId] ?? []
      const charged = earlier.reduce((sum, one) => sum + one, 0)
      if (event.type === 'order.paid' && swallows()) return
      if (event.type === 'order.refunded' && charged < cents) throw permanentError('not enough was charged')

      const change = { 'order.paid': cents, 'order.corrected': cents - charged, 'order.refunded': -cents }[event.type]
      moved[orderId] = [...earlier, change]
      await ctx.commit([], { events: [{ source: 'shop', type: 'payment.made', data: { orderId, cents: change } }] })
    },
    options,
  )
  return { handler, moved }
}

/** Step 2 of "If waiting events need it first": the later events of the group that the handler has not finished. */
function waitingBehind(events: readonly SearchedEvent[], missingId: string): readonly string[] {
  const { group, sequence: missing = 0 } = events.find(({ id }) => id === missingId) ?? {}
  const isUnfinished = ({ handlers }: SearchedEvent) =>
    handlers.some(({ name, state }) => name === 'shop/send-invoice' && state !== 'handled' && state !== 'discarded')
  return events
    .filter((event) => event.group === group && Number(event.sequence) > missing && isUnfinished(event))
    .map(({ id }) => id)
}

const WITH_REFUNDS = { 'order.paid': 'order.paid --type order.refunded' }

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

it('selects a timer unless it has handlers, and all of them have run it', async () => {
  const incident = await openIncident({ shop: { handlers: [on('order.unpaid', 'cancel', () => {})] } })
  const states = { unknown: [], some: ['handled', 'not started'], all: ['handled', 'handled'] }
  incident.save(
    Object.entries(states).map(([id, own]) => ({ id, body: '{}', handlers: own.map((state) => ({ state })) })),
  )
  await incident.follow('select timers', { npx: '# npx' })
  expect(incident.ids()).toEqual(['unknown', 'some'])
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
  const view = on('order.paid', 'view', (event) => {
    if (!isBad) items[orderOf(event).orderId] = orderOf(event).cents
  })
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
  const { handler, moved } = createPayments({}, () => isBad)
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

  const replay = (what: string) => incident.follow('resume', { 'resume shop/send-invoice': `replay ${what}` })
  await replay(`${wrong[0]?.id} --handler books/book`)
  await incident.run()
  expect(amounts.books.get('wrong')).toBe(7)
  await replay('--source shop --handler books/book')
  await incident.run()
  expect(amounts.books).toEqual(own)
})

it('moves timers, although one fires during the pause, and each handler runs only the new ones', async () => {
  const runs: string[] = []
  const handler = (name: string) =>
    on('order.unpaid', name, (event) => void runs.push(`${name} ${event.timer ?? event.key}`))
  const incident = await openIncident({
    shop: { handlers: [handler('cancel')] },
    mail: { handlers: [handler('remind')] },
  })
  const { from, to } = incident
  const unpaid = (orderId: string, deliverAt: number) => ({
    source: 'shop',
    type: 'order.unpaid',
    data: { orderId },
    deliverAt,
  })
  const schedule = (key: string, at: number) => incident.write({ ...unpaid(key, at), key })
  await schedule('before', to + 3 * HOUR)
  incident.skipTo(from)
  await schedule('too early', from + HOUR)
  await schedule('fires in the pause', to + HOUR)
  await schedule('still scheduled', to + 3 * HOUR)
  await schedule('has passed', to + 3 * HOUR)
  await incident.write({ ...unpaid('named', to + HOUR), timer: 'named' })
  await incident.write({ ...unpaid('named', to + HOUR), timer: 'named' })
  incident.skipTo(to)
  await incident.fireTimers()
  await schedule('after', to + 3 * HOUR)
  await incident.each('pause', 'shop/cancel', 'mail/remind')
  incident.skipTo(to + 2 * HOUR)
  await incident.fireTimers()

  await incident.follow('select timers')
  const selected = incident.events().filter(({ id }) => incident.ids().includes(id))
  expect(selected.map(({ key, timer, state }) => `${key ?? timer}: ${state}`).sort()).toEqual([
    'fires in the pause: relayed',
    'has passed: scheduled',
    'named: relayed',
    'still scheduled: scheduled',
  ])
  await incident.follow('discard timers')
  await incident.confirm('discard timers')
  for (const { key, timer = key ?? '' } of selected.filter(({ key }) => key !== 'has passed'))
    await incident.outbox.transact({
      events: [{ ...unpaid(timer, to + 4 * HOUR), timer: timer === key ? `new ${timer}` : timer }],
      cancels: key === undefined ? [] : [{ source: 'shop', key }],
    })
  await incident.each('resume', 'shop/cancel', 'mail/remind')
  await incident.run(30 * MINUTE)
  const byBoth = (...names: string[]) => ['cancel', 'remind'].flatMap((one) => names.map((name) => `${one} ${name}`))
  expect(runs.splice(0).sort()).toEqual(byBoth('too early'))
  // These are the three new timers, the two from outside the period, and the one that was only discarded.
  expect((await incident.type('check')).words).toMatch(/scheduled 6 /)
  incident.skipTo(to + 5 * HOUR)
  await incident.fireTimers()
  expect(runs.sort()).toEqual(byBoth('after', 'before', 'named', 'new fires in the pause', 'new still scheduled'))
})

it('restores the keyed follow-up event of a wrong timer that one handler had run', async () => {
  const sent: unknown[] = []
  const email = { source: 'shop', type: 'mail.requested' }
  const events = [
    { ...email, key: 'canceled/1', data: 'with a key' },
    { ...email, data: 'without a key' },
  ]
  const send = on('mail.requested', 'send', ({ data }) => void sent.push(data))
  const incident = await openIncident({
    shop: { handlers: [on('order.unpaid', 'cancel', (_, ctx) => ctx.commit([], { events }))] },
    mail: { handlers: [on('order.unpaid', 'remind', () => {}), send] },
  })
  const fire = async (deliverAt: number): Promise<void> => {
    await incident.write({ type: 'order.unpaid', timer: 'unpaid/1', deliverAt })
    incident.skipTo(deliverAt + MINUTE)
    await incident.fireTimers()
  }
  await incident.each('pause', 'mail')
  incident.skipTo(incident.from)
  await fire(incident.from + HOUR)

  await incident.follow('select timers')
  expect((await incident.confirm('discard timers')).words).toContain('discarded too: 2 mail.requested')
  const followUps = await incident.searchQuoted('search --source shop --type mail.requested --data ')
  const keyed = followUps.filter(({ key }) => key !== undefined)
  expect(keyed).toMatchObject([{ handlers: [{ name: 'mail/send', state: 'discarded' }] }])
  expect((await incident.paste(`npx dynamodb-outbox show ${keyed[0]?.id}`)).words).toContain('wrong time')
  await incident.each('resume', 'mail')
  await fire(incident.to)
  expect(sent).toEqual(['without a key'])

  await incident.followQuoted('replay <id> ', keyed[0]?.id ?? '')
  await incident.run(HOUR)
  expect(sent).toEqual(['without a key', 'with a key'])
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
    expect((await incident.type(repair, confirmed)).code).not.toBe(0)
  }
  await incident.type('select timers', { 'order.unpaid': 'order.paid', '--scan': flags })
  expect(incident.ids()).toEqual([])
  await incident.run(HOUR)
  expect(runs).toHaveLength(4)
})
