import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { pause } from '../../../src/ops/index.ts'
import { runVerifier } from '../../../src/ops/verify/verifier.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { serveShop } from './deployed.ts'
import { checkAll, examine, press, say, shows } from './kit.ts'

type Shop = Awaited<ReturnType<typeof serveShop>>

const event = (type: string, more = {}) => ({ source: 'shop', type, data: {}, ...more })
/** Two rare types, which the timeline shows, and a frequent one, which it only counts. */
const FOLLOW_UPS = [
  event('mail.due', { key: 'mail #1 & more' }),
  event('mail.due', { group: 'mails' }),
  event('order.placed', { key: 'reminder', deliverAt: new Date(Date.now() + 30 * DAY) }),
  ...Array.from({ length: 4 }, () => event('text.due')),
]
const HANDLERS = [
  on('order.placed', 'pay', () => {}),
  on('order.paid', 'announce', (_, ctx) => ctx.commit([], { events: FOLLOW_UPS })),
  on(['mail.due', 'text.due'], 'mail', () => {}),
  on('order.failing', 'fail', () => Promise.reject(new Error('down')), { backoff: { firstSeconds: 4 * 3600 } }),
  on('order.waiting', 'wait', () => Promise.reject(retryLater({ seconds: 3600 }))),
  on('order.declined', 'decline', () => Promise.reject(permanentError('declined')), { onDeadLetter: 'hold' }),
]

/** Returns the ids of the events by their state. */
async function writeEachState({ world }: Shop) {
  const { system, write, clock } = world
  const handled = await write({ key: 'handled' })
  await world.run()

  const lose = async (names: object): Promise<string> => {
    const id = await write(names)
    await world.relayPending()
    world.queue.purge()
    return id
  }
  const storedLoss = await lose({ key: 'stored loss' })
  world.skip(7 * HOUR)
  await runVerifier(system, { until: clock.now() + HOUR, queueUrls: [world.queue.url] })
  const lost = await lose({ key: 'lost' })
  const lostInGroup = await lose({ group: 'lost' })
  const lostWithoutKey = await lose({})

  const cause = await write({ type: 'order.paid', key: 'cause' })
  const failed = {
    retrying: await write({ type: 'order.failing', group: 'blocked' }),
    behindRetry: await write({ group: 'blocked' }),
    waiting: await write({ type: 'order.waiting', key: 'waiting' }),
    dead: await write({ type: 'order.declined', group: 'held' }),
    parked: await write({ type: 'order.declined', group: 'held' }),
  }
  await pause(system, { name: 'shop/mail', by: 'ann' })
  await world.run()

  const queued = await write({ key: 'queued' })
  await world.relayPending()
  const toWorker = createOutbox({ client: system.dynamo, tableName: system.outboxTable, delivery: 'worker' })
  const { events } = await toWorker.transact({ events: [1, 2].map(() => event('job.due', { group: 'jobs' })) })
  const unsent = {
    pending: await write({ group: 'pending' }),
    scheduled: await write({ key: 'scheduled', deliverAt: new Date(clock.now() + DAY) }),
    forWorker: events[0]?.id ?? '',
    behindForWorker: events[1]?.id ?? '',
  }
  return { handled, storedLoss, lost, lostInGroup, lostWithoutKey, cause, ...failed, queued, ...unsent }
}

/** Waits until the screen has loaded, unfolds it, and returns its links to events and groups. */
async function readLinks(page: Page): Promise<readonly string[]> {
  await page.waitForLoadState('networkidle')
  await page.getByText('Loading …').first().waitFor({ state: 'detached' })
  const folded = page.locator('details:not([open]) > summary, button:text-matches("^Show more")')
  while ((await folded.count()) > 0) await folded.first().click()
  await page.evaluate('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))')

  const links = page.locator('a[href^="/event"], a[href^="/group"]')
  return links.evaluateAll((all) => all.map((link) => link.getAttribute('href') ?? ''))
}

async function search(page: Page, shop: Shop, text: string): Promise<readonly string[]> {
  // An address that differs only in its token makes the page reload itself, which can abort the next navigation.
  await page.goto('about:blank')
  await page.goto(shop.url())
  await page.getByRole('searchbox').fill(text)
  await Promise.all([
    page.waitForResponse('**/api/events?*'),
    page.waitForResponse('**/api/groups?*'),
    press(page, 'Search'),
  ])
  return readLinks(page)
}

/** On a table of 40 MB, follows every link to an event, and every link on that event's screen. */
export async function followEveryLink(page: Page): Promise<void> {
  await using shop = await serveShop(undefined, { handlers: HANDLERS, isLarge: true })
  const ids = await writeEachState(shop)
  const links = new Set<string>()
  const add = (found: readonly string[]): void => found.forEach((link) => void links.add(link))

  await page.goto(shop.url('/verify'))
  await checkAll(page, 'lost')
  await shows(page, 'The daily check')
  add(await readLinks(page))
  for (const screen of ['/', '/retries', '/dead-letters', '/timers']) {
    await page.goto(shop.url(screen))
    add(await readLinks(page))
  }
  for (const text of ['order', 'shop handled', 'shop cause', 'shop queued', 'shop blocked', 'shop jobs'])
    add(await search(page, shop, text))

  let scans = 0
  shop.faults.beforeScan = () => scans++
  const opened = new Set<string>()
  // The loop also visits the links that it adds.
  for (const link of links) {
    await page.goto(shop.url(link))
    add(await readLinks(page))
    const id = new URL(page.url()).searchParams.get('id')
    if (id === null) continue

    const text = (await page.textContent('main')) ?? ''
    assert.ok(text.includes(`id${id}`), `${link} shows: ${text}`)
    // Only the verifier's record has no key.
    if (link === `/event?id=${ids.storedLoss}`) await readStoredLoss(page, id)
    else assert.ok(!text.includes('--scan'), `${link} shows: ${text}`)
    opened.add(id)
  }
  const missed = Object.entries(ids).filter(([, id]) => !opened.has(id))
  assert.deepEqual([missed, opened.size, scans], [[], Object.keys(ids).length + FOLLOW_UPS.length, 0])
  assert.ok(links.has(`/event?id=${ids.storedLoss}`))
  say(`${links.size} links open their ${opened.size} events without a scan`)

  for (const id of [ids.queued, ids.forWorker]) await lookUp(page, shop, id, `npx dynamodb-outbox show ${id} --scan`)
  await examine(page, 'needs-scan')
  await lookUpOnSmallTable(page)
  say('a search offers the look-up of an id')
}

async function readStoredLoss(page: Page, id: string): Promise<void> {
  await shows(page, 'verify --repair')
  await shows(page, `show ${id} --scan`)
  await press(page, 'Show the data')
  await shows(page, 'No outbox row was found')
  assert.doesNotMatch((await page.textContent('main')) ?? '', /expired|gone|not stored/)
}

async function lookUp(page: Page, shop: Shop, id: string, expected: string): Promise<void> {
  await search(page, shop, id)
  await page.getByRole('link', { name: 'look it up by id' }).click()
  await shows(page, expected)
}

async function lookUpOnSmallTable(page: Page): Promise<void> {
  await using shop = await serveShop(undefined, { handlers: HANDLERS })
  const { queued, forWorker } = await writeEachState(shop)
  for (const id of [queued, forWorker]) await lookUp(page, shop, id, 'Show the data')
}
