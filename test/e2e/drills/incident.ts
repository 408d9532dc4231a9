import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect } from 'vitest'
import { type Event, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import type { SearchedEvent } from '../../../src/ops/replay/search-events.ts'
import { createSweeper } from '../../../src/relay/sweep/sweeper.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { quotedIn, REPAIR_PAGES, readSection } from '../../support/project/pages.ts'
import type { Service } from '../../support/setups/system.ts'
import { openDrill } from './drill.ts'
import { openShell } from './paste.ts'

/* What the drills of bad-release.md and of the repair-*.md pages share. The pages use each other's shell blocks. */

/** The text of the four pages. */
export const page = (await Promise.all(REPAIR_PAGES.map(readSection))).join('\n')
export const printed = Array.from(page.matchAll(/^```sh\n(.*?)^```$/gms), ([, block = '']) => block)
/** The pages' shell blocks, in order. */
export const BLOCKS = [
  ...['pause', 'search', 'select unwanted', 'discard unwanted', 'select skipped', 'replay', 'resume', 'check'],
  ...['list duplicates', 'discard duplicates', 'select timers', 'discard timers'],
] as const

export const quoted = (start: string): string => quotedIn(page, start)

/** Holds the unpacked tarball, from which the page runs its script. */
let unpacked: string

/** Each drill file calls this before it opens an incident. */
export function unpackBeforeAll(): void {
  beforeAll(() => {
    unpacked = mkdtempSync(join(tmpdir(), 'outbox-packed-'))
    const script = 'npm pack --ignore-scripts --loglevel=error --pack-destination "$0" && cd "$0" && tar -xzf ./*.tgz'
    execFileSync('sh', ['-c', script, unpacked])
    return () => rmSync(unpacked, { recursive: true })
  }, 300_000)
}

/** `paid` gives each event a group of its own, unless a drill names one. */
export const ANY_GROUP = '--ignore partitionkey'

export type Order = {
  readonly orderId: string
  readonly currency?: string
  readonly cents?: number
  readonly wrongCents?: number
}
export const savedOrder = ({ body = '' }: SearchedEvent): Order => JSON.parse(body).data
export const orderOf = ({ data }: Event): Order => data as Order

/** Begins two hours before the bad release. The page's times are replaced with those of the drill. */
export async function openIncident(services: Record<string, Service>) {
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
export const fanOut = (stalls: (event: Event, page: number) => boolean) =>
  on('order.paid', 'notify', async (event, ctx) => {
    const n: number = ctx.cursor ?? 0
    if (n > 0 && stalls(event, n)) throw retryLater({ seconds: 600 })
    const data = (to: string) => ({ orderId: `${orderOf(event).orderId} ${n}${to}` })
    const events = ['a', 'b'].map((to) => ({ source: 'shop', type: 'mail.requested', data: data(to) }))
    await ctx.commit([], { events, next: n < 2 && n + 1 })
  })
export const mailsOf = (order: string) => ['0a', '0b', '1a', '1b', '2a', '2b'].map((mail) => `${order} ${mail}`)

/** A handler that moves money, under the name that the page uses. While `swallows` says so, it charges nothing. */
export function createPayments(options: { readonly onDeadLetter: 'hold' | 'continue' }, swallows = () => false) {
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
export function waitingBehind(events: readonly SearchedEvent[], missingId: string): readonly string[] {
  const { group, sequence: missing = 0 } = events.find(({ id }) => id === missingId) ?? {}
  const isUnfinished = ({ handlers }: SearchedEvent) =>
    handlers.some(({ name, state }) => name === 'shop/send-invoice' && state !== 'handled' && state !== 'discarded')
  return events
    .filter((event) => event.group === group && Number(event.sequence) > missing && isUnfinished(event))
    .map(({ id }) => id)
}

export const WITH_REFUNDS = { 'order.paid': 'order.paid --type order.refunded' }
