import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { banner } from './broken-code.ts'
import { examine, field, holds, open, openShop, press, say, send, shows } from './kit.ts'

const DEFINITION = `import { existsSync } from 'node:fs'
import { defineEvent } from 'dynamodb-outbox'
import { z } from 'zod'
const schema = z.object({ orderId: z.string(), total: z.number(), currency: z.string().default('EUR') })
const Placed = defineEvent({ type: 'order.placed', schema, source: 'shop', group: ({ orderId }) => orderId })
const seen = []`
const SHIP = `on(Placed, 'ship', async ({ data }) => {
  while (data.total === 1 && !existsSync('go')) await new Promise((done) => setTimeout(done, 20))
  console.log('shipped', seen.push(data.total) && seen.join())
})`

const follow = (page: Page): Promise<void> => page.getByRole('link', { name: 'Follow it' }).click()

export async function sendAsTheApp(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, SHIP, DEFINITION)
  const type = (data: object): Promise<void> => field(page, 'data').fill(JSON.stringify(data))
  const submit = async (answer: string | RegExp): Promise<void> => {
    await press(page, 'Send')
    await shows(page, answer)
  }

  await holds(page, { type: 'order.placed' })
  await type({ orderId: 'o-1', total: 1 })
  await holds(page, { source: 'shop', group: 'o-1' })
  await submit('Sent.')
  await type({ orderId: 'o-1', total: 2 })
  await submit('Sent.')
  await banner(page, 'verdict', '1 event is running')
  await shop.touch('go')
  await shop.says('shipped 1,2\n')
  say("the form gives events their definition's source and group, so they run in order")

  // The app's event fills the form. Send comes before the form has shown the new group.
  await shop.write({ group: 'o-1', data: { orderId: 'o-1', total: 3 } })
  await page.reload()
  await holds(page, { source: 'shop', group: 'o-1' })
  await page.route('**/api/preview', () => {})
  await type({ orderId: 'o-2', total: 0.30000000000000004, password: 'secret' })
  await submit('Sent.')
  await follow(page)
  assert.match(page.url(), /&source=shop&group=o-2&/)
  await page.unroute('**/api/preview')
  await shows(page, '"total": 0.30000000000000004')
  const stored = await page.locator('main').innerText()
  assert.match(stored, /"currency": "EUR"/)
  assert.doesNotMatch(stored, /specversion|secret/)

  await open(page, 'Overview')
  await holds(page, { group: 'o-2' })
  await field(page, 'source').fill('web')
  await field(page, 'group').fill('mine')
  await field(page, 'key').fill('once')
  await type({ orderId: 'o-3', total: 5 })
  await submit('Sent.')
  assert.match((await page.getByRole('link', { name: 'Follow it' }).getAttribute('href')) ?? '', /web&group=mine&/)
  await type({ orderId: 'o-3', total: 6 })
  await submit('Not sent: an event with this key exists. Type another key')
  await field(page, 'key').fill('k'.repeat(600))
  await submit(/^The key must be text/)
  await field(page, 'key').clear()
  await field(page, 'group').clear()
  await field(page, 'group').blur()
  await holds(page, { source: 'web', group: 'o-3' })
  say('the group follows the data, a typed value wins, and the stored data is that of the app')

  await type({ total: '5' })
  await submit(/does not fit the schema.*data\.total: Invalid input: expected number, received string/)
  await examine(page, 'refused-data')
  await page.getByLabel('Skip the schema').check()
  await submit('gives no group for this data')
  await type({ orderId: 'o-4', total: '5' })
  await submit('Sent.')
  await shop.says('the data does not fit the schema at data.total')
  await submit('does not fit the schema')
  say('the form refuses data that the schema refuses, unless the user asks for it each time')

  await shop.save(SHIP, DEFINITION.replace('=> orderId', "=> 'order/' + orderId"))
  await holds(page, { group: 'order/o-4' })
  await shop.save(SHIP, 'const = 1')
  await banner(page, 'bad', 'does not load')
  await submit("This type's definition cannot be used")
  say('the form follows a saved definition')
}

const TIMERS = `on('order.placed', 'start', (_, ctx) => ctx.commit([], { events: [tick()] })),
on('tick', 'again', async (_, ctx) => {
  console.log('tick begins')
  while (existsSync('wait')) await new Promise((done) => setTimeout(done, 20))
  await ctx.commit([], { events: [tick(), { source: 'shop', type: 'noise', key: 'once', data: {} }] })
}),
on('order.paid', 'stop', (_, ctx) => ctx.commit([], { cancels: [{ source: 'shop', timer: 'remind' }] }))], ignore: ['noise'`
const TICK = `import { existsSync } from 'node:fs'
const tick = () => ({ source: 'shop', type: 'tick', timer: 'clock', data: {}, deliverAt: Date.now() + 86_400_000 })`
const TOMORROW = Date.now() + 86_400_000

export async function watchTimers(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, TIMERS, TICK)
  const fireNext = async (): Promise<void> => {
    await open(page, 'Scheduled')
    await press(page, 'Send now')
    await page.waitForURL(/\/event\?/)
  }

  await send(page, { type: 'order.placed' })
  for (let round = 1; round <= 4; round++) {
    await fireNext()
    await page.locator('.handling .handled').nth(round).waitFor()
  }
  await shows(page, 'Committed 0 items and 1 event. 1 duplicate event was not written')
  await shows(page, 'Its type is ignored, so no handler runs it.')
  await page.locator('.timeline h3', { hasText: 'tick' }).nth(4).waitFor()
  assert.doesNotMatch(await page.locator('main').innerText(), /in this chain|Effects/)
  say('a recurring timer shows each round, and a duplicate is marked')

  await shop.touch('wait')
  await fireNext()
  await page.locator('.handling .running').waitFor()
  await shop.post('cancel', { source: 'shop', timer: 'clock' })
  await shop.remove('wait')
  await shows(page, 'Committed 0 items and 0 events. 1 duplicate event was not written. 1 timer was not set')

  const remind = { type: 'noise', timer: 'remind', deliverAt: TOMORROW }
  const moved = await shop.write(remind)
  const latest = await shop.write(remind)
  await open(page, 'Overview')
  await shows(page, 'canceled, timer moved')
  await shop.visit(`/event?id=${moved}`)
  await shows(page, 'Its timer was moved')
  await shop.visit(`/event?id=${latest}`)
  await page.locator('dd', { hasText: new Date(TOMORROW).toISOString().slice(0, 10) }).waitFor()
  await examine(page, 'timer')
  await shop.visit(`/event?id=${await shop.write({ type: 'order.paid' })}`)
  await shows(page, /^Canceled 1 timer$/)
  say('a moved timer, a timer that was not set, and a cancel say what has happened')

  for (const timer of [{ timer: 'clock' }, { key: 'by-key' }, {}]) {
    await shop.write({ type: 'tick', deliverAt: TOMORROW, ...timer })
    await open(page, 'Scheduled')
    await press(page, 'Cancel')
    await shows(page, /canceled\s+No handler will run it/)
  }
  await open(page, 'Scheduled')
  await shows(page, 'No event is scheduled.')
  say('Cancel ends a scheduled event by its timer, its key or its id')
}
