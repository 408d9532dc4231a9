import { timingSafeEqual } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { type Context, Hono } from 'hono'
import { bodyLimit } from 'hono/body-limit'
import { isOutboxError } from '../errors.ts'
import { type NewEvent, sha256 } from '../event/event.ts'
import { listDeadLetters } from '../ops/dead-letters/list-dead-letters.ts'
import { discard, type RedriveOptions, redrive } from '../ops/dead-letters/redrive.ts'
import type { Finding } from '../ops/doctor/deployment.ts'
import { type EventRef, findRow } from '../ops/inspect/find-event.ts'
import { listRows, scanFor } from '../ops/inspect/list-rows.ts'
import { resolveIds } from '../ops/inspect/resolve-ids.ts'
import type { RowSummary } from '../ops/inspect/row-summary.ts'
import { showEvent } from '../ops/inspect/show-event.ts'
import { readPulse, readStatus } from '../ops/inspect/status.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../ops/system.ts'
import { given } from '../options.ts'
import type { About, Answers, EventLine, HandlerRun } from './api.ts'

/** What the page can do in `dev`. */
type DevTools = {
  /** The invocations for an event, the latest first. */
  readonly runs: (id: string) => readonly HandlerRun[]
  readonly send: (event: NewEvent) => Promise<void>
  /** Retries a failed event now, not at its next time. */
  readonly retry: (id: string) => Promise<void>
}

export type ConsoleOptions = {
  readonly system: OutboxSystem
  readonly about: About
  /** `127.0.0.1:<port>`. The server refuses requests to any other host name. */
  readonly host: string
  readonly token: string
  /** The folder of the built page. */
  readonly page: URL
  /** Describes an error in one line, without data. */
  readonly explain: (error: unknown) => string
  readonly findings?: () => Promise<readonly Finding[]>
  /** Without it, the page changes nothing. */
  readonly dev?: DevTools
}

const FILES = {
  '/page.js': 'text/javascript; charset=utf-8',
  '/page.css': 'text/css; charset=utf-8',
} as const

const HEADERS = {
  'cache-control': 'no-store',
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
} as const

const MAX_ROWS = 200
const MAX_SCANNED = 10_000
const MAX_BODY_BYTES = 2_000_000

/**
 * Creates the console's server. Any website can send requests to this machine, and its own domain can point here. So
 * the server accepts only one `Host`, refuses requests from other pages, and needs a token for all data.
 */
export function createConsoleApp(options: ConsoleOptions): Hono {
  const { host, token, page, explain, dev } = options
  const app = new Hono()
  app.use(async (c, next) => {
    for (const [name, value] of Object.entries(HEADERS)) c.header(name, value)
    const origin = c.req.header('origin')
    const isOwn = origin === `http://${host}` || (origin === undefined && c.req.method === 'GET')
    if (c.req.header('host') !== host || !isOwn) return c.text(`Open http://${host} instead.`, 403)
    return next()
  })
  app.use('/api/*', async (c, next) =>
    isSame(c.req.header('authorization') ?? '', `Bearer ${token}`)
      ? next()
      : c.json({ error: 'This page has no valid token. Open the address that the command has printed.' }, 401),
  )
  app.onError((error, c) => c.json({ error: explain(error) }, isOutboxError(error) ? 400 : 502))
  addReads(app, options)
  if (dev !== undefined) addActions(app, options.system, dev)
  app.all('/api/*', (c) => c.json({ error: 'Not found.' }, 404))
  for (const [path, type] of Object.entries(FILES))
    app.get(path, async (c) => c.body(await readFile(new URL(`.${path}`, page)), 200, { 'content-type': type }))
  app.get('*', async (c) => c.html(await readFile(new URL('./index.html', page), 'utf8')))
  return app
}

/** Takes the same time for every text, so that nobody can guess the token step by step. */
function isSame(given: string, expected: string): boolean {
  return timingSafeEqual(Buffer.from(sha256(given)), Buffer.from(sha256(expected)))
}

function addReads(app: Hono, { system, about, findings, dev }: ConsoleOptions): void {
  const answer = <Name extends keyof Answers>(name: Name, read: (c: Context) => Promise<Answers[Name] | undefined>) =>
    app.get(`/api/${name}`, async (c) => {
      const found = await read(c)
      return found === undefined ? c.json({ error: 'Event not found.' }, 404) : c.json(found as object)
    })
  answer('about', async () => about)
  answer('pulse', () => readPulse(system))
  answer('status', () => readStatus(system))
  answer('dead-letters', () => listDeadLetters(system))
  answer('findings', async () => given({ findings: await findings?.() }))
  answer('events', (c) => findEvents(system, c.req.query('find') ?? '', dev))
  answer('event', async (c) => {
    // A scan costs nothing on this machine.
    const scan = dev === undefined ? {} : { onEstimate: () => true }
    const view = await showEvent(system, await refOf(system, c), { data: c.req.query('data') === 'yes', ...scan })
    return view && { ...view, runs: dev?.runs(view.id) ?? [] }
  })
}

async function refOf(system: OutboxSystem, c: Context): Promise<EventRef> {
  const { id = '', source, key = '' } = c.req.query()
  if (source !== undefined) return { source, key }
  const [whole = id] = await resolveIds(system, [id])
  return { id: whole }
}

/**
 * Finds events by a part of their id, key or type, the newest first. If there are none, finds one by its whole key, or
 * by its source and key. Delivered events are searched only in `dev`.
 */
async function findEvents(system: OutboxSystem, text: string, dev?: DevTools): Promise<Answers['events']> {
  const checked = checkSystem('console', system)
  const lists =
    dev === undefined
      ? await Promise.all((['pending', 'waiting', 'dead'] as const).map((state) => listRows(system, { state })))
      : [await scanFor(checked, { isWanted: () => true, limit: MAX_SCANNED, onEstimate: () => true })]
  const rows = lists.flatMap((list) => list.rows)
  const fits = ({ id, key = '', type = '' }: EventLine): boolean => [id, key, type].some((name) => name.includes(text))
  const fitting = rows.filter(fits).sort((a, b) => (b.created ?? 0) - (a.created ?? 0))
  const found = fitting.length > 0 ? fitting : await findByKey(checked, text, new Set(rows.map(({ source }) => source)))
  return {
    events: found.slice(0, MAX_ROWS).map(({ id, type, source, key, state, created }) => {
      const handlers = dev?.runs(id)[0]?.handlers ?? []
      const handled = (handlers.find(({ state }) => state !== 'done') ?? handlers[0])?.state
      return { id, state, ...given({ type, source, key, created, handled }) }
    }),
    more: found.length > MAX_ROWS || lists.some(({ more }) => more),
  }
}

/** The list shows the group of an ordered event instead of its key. So its key needs its own search. */
async function findByKey(
  system: CheckedSystem,
  text: string,
  sources: ReadonlySet<string | undefined>,
): Promise<readonly RowSummary[]> {
  const [first = '', ...rest] = text.split(' ')
  const named = [...sources]
    .map((source = '') => ({ source, key: text }))
    .concat({ source: first, key: rest.join(' ') })
  const refs = named.filter(({ source, key }) => source !== '' && key !== '')
  // Text that cannot name an event finds nothing.
  const found = await Promise.all(refs.map((ref) => findRow(system, ref, {}).catch(ignoreWrongName)))
  return found.flatMap((row) => (row === undefined ? [] : [row.summary]))
}

function ignoreWrongName(error: unknown): undefined {
  if (!isOutboxError(error)) throw error
}

function addActions(app: Hono, system: OutboxSystem, { send, retry }: DevTools): void {
  const act = (name: string, run: (input: never) => Promise<unknown>) =>
    app.post(`/api/${name}`, bodyLimit({ maxSize: MAX_BODY_BYTES }), async (c) =>
      c.json((await run((await c.req.json()) as never)) ?? {}),
    )
  act('send', send)
  act('retry', ({ id }: { readonly id: string }) => retry(id))
  const by = 'console'
  act('redrive', (choice: Omit<RedriveOptions, 'by'>) => redrive(system, { ...choice, by }))
  act('discard', (choice: Omit<RedriveOptions, 'by'>) => discard(system, { ...choice, by }))
}
