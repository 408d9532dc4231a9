import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { pause } from '../../../src/ops/index.ts'
import { serveShop } from './deployed.ts'
import { examine, open, openShop, press, say, send, shows, start, stop } from './kit.ts'

export const figure = (page: Page, text: RegExp): Promise<void> => page.locator('.figure', { hasText: text }).waitFor()
export const handling = (page: Page, name: string) =>
  page.locator('.handling', { has: page.locator('.line .name', { hasText: name }) })

export async function pauseHandler(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(
    page,
    folder,
    `on('order.placed', 'ship', () => {}), on('order.paid', 'bill', () => {})`,
  )
  await shop.write({ key: 'before' })
  await page.getByRole('row', { name: 'before' }).locator('.handled').waitFor()

  await page.locator('.handler', { hasText: 'shop/ship' }).getByRole('button', { name: 'Pause' }).click()
  await page.locator('.handler .paused').waitFor()
  for (const event of [{ group: 'a' }, { group: 'a' }, {}, { type: 'order.paid' }]) await shop.write(event)
  await figure(page, /^3 .*paused, not started$/)
  await shows(page, /shop\/ship is paused by console.*: 3 events wait for it/)
  await examine(page, 'paused')

  await open(page, 'Retries')
  await press(page, 'Resume')
  await open(page, 'Overview')
  await page.locator('.figure', { hasText: 'paused' }).waitFor({ state: 'detached' })
  await page.locator('td .handled').nth(4).waitFor()
  say('a pause shows its waiting events, and the page can set and end it')
}

export async function pauseOneConsumer(page: Page, folder: string): Promise<void> {
  for (const name of ['shop', 'mail'])
    await writeFile(
      join(folder, `${name}.js`),
      `import { createConsumer, on } from 'dynamodb-outbox/consumer'
       let runs = 0
       export const handler = createConsumer({ name: '${name}', handlers: [on('order.placed', 'count', () => console.log('${name} run', ++runs))] })`,
    )
  const dev = await start(['dev', 'shop.js', 'mail.js'], folder)
  await using _ = { [Symbol.asyncDispose]: () => stop(dev) }
  await page.goto(dev.url)
  await page.locator('.verdict.good').waitFor()
  await send(page, { type: 'order.placed', source: 'shop', key: 'first' })
  await page.getByRole('row', { name: 'first' }).locator('.handled').waitFor()

  await page.locator('.handler', { hasText: 'shop/count' }).getByRole('button', { name: 'Pause' }).click()
  await page.locator('.handler .paused').waitFor()
  await send(page, { type: 'order.placed', key: 'second' })
  await page.getByRole('row', { name: 'second' }).getByRole('link').click()
  await handling(page, 'mail/count').getByText('Output').click()
  assert.equal((await handling(page, 'mail/count').locator('pre').textContent())?.trim(), 'mail run 2')
  say("a pause leaves another consumer's process running")
}

export async function showDeployedPause(page: Page): Promise<void> {
  await using shop = await serveShop()
  await pause(shop.world.system, { name: 'shop', by: 'ann' })
  for (const key of ['a', 'b']) await shop.world.write({ key })
  await shop.world.run()

  await page.goto(shop.url())
  await figure(page, /^2 .*paused, not started$/)
  await open(page, 'Retries')
  await shows(page, '2 events wait for it')
  assert.equal(await page.getByRole('button', { name: /Pause|Resume/ }).count(), 0)
  say('a deployed pause shows its waiting events, and has no button')
}

const TOMORROW = Date.now() + 86_400_000

/** Each exact name is older than the events that contain it. */
const NAMED = [
  { key: 'order/1' },
  { key: 'order/10', deliverAt: TOMORROW },
  { timer: 'unpaid/1', deliverAt: TOMORROW },
  { key: 'unpaid/12', deliverAt: TOMORROW },
]

export async function search(page: Page, text: string, expected: string): Promise<void> {
  await page.getByRole('searchbox').fill(text)
  await press(page, 'Search')
  await page.waitForFunction(
    (keys) => [...document.querySelectorAll('td[data-head=Key]')].map((one) => one.textContent).join() === keys,
    expected,
  )
}

async function searchExactly(page: Page): Promise<void> {
  await search(page, 'order/1', 'order/1,order/10')
  await search(page, 'unpaid/1', 'unpaid/1,unpaid/12')
}

export async function findExactName(page: Page, folder: string): Promise<void> {
  await using deployed = await serveShop()
  for (const event of NAMED) await deployed.world.write(event)
  await deployed.world.run()
  await page.goto(deployed.url())
  await searchExactly(page)

  await using shop = await openShop(page, folder, `on('order.placed', 'ship', () => {})`)
  for (const event of NAMED) await shop.write(event)
  await searchExactly(page)
  for (const group of ['ann', 'anna']) await shop.write({ group, key: `of ${group}` })
  await search(page, 'ann', 'of ann,of anna')
  say('a search lists the exact match first')
}

export async function listNames(page: Page, folder: string): Promise<void> {
  const cell = (name: string): Promise<void> => page.getByRole('cell', { name, exact: true }).waitFor()
  await using shop = await openShop(page, folder, `on('order.placed', 'ship', () => { throw new Error('down') })`)
  const id = await shop.write({ timer: 'unpaid/1', deliverAt: TOMORROW })
  await shop.write({ type: 'order.lost', group: 'ann', key: 'order/2' })
  for (const name of ['unpaid/1', 'order/2']) await cell(name)

  await shop.visit(`/event?id=${id}`)
  await page.locator('.timeline h3', { hasText: 'unpaid/1' }).waitFor()
  await press(page, 'Send now')
  await open(page, 'Retries')
  await page.locator('td', { hasText: 'unpaid/1' }).waitFor()

  await using deployed = await serveShop(undefined, {
    handlers: [on('order.placed', 'ship', () => Promise.reject(permanentError('down')))],
  })
  await deployed.world.write({ timer: 'unpaid/3', deliverAt: deployed.world.clock.now() })
  await deployed.world.run()
  await page.goto(deployed.url('/dead-letters'))
  await cell('unpaid/3')
  say("lists have a timer's name and an event's key")
}

export async function separateOutput(page: Page, folder: string): Promise<void> {
  const prints = (name: string): string => `on('order.placed', '${name}', () => console.log('from ${name}'))`
  await using shop = await openShop(page, folder, `${prints('ship')}, ${prints('bill')}`)
  await shop.visit(`/event?id=${await shop.write({})}`)
  await page.locator('.handling .handled').nth(1).waitFor()

  for (const name of ['ship', 'bill']) {
    await handling(page, `shop/${name}`).getByText('Output').click()
    assert.equal((await handling(page, `shop/${name}`).locator('pre').textContent())?.trim(), `from ${name}`)
  }
  say("each handler's output stands under that handler")
}

const HOLDS = `on('order.placed', 'ship', ({ key }) => {
  console.log('shipping', key)
  if (key === 'third' || !existsSync('fixed')) throw permanentError('no truck for ' + key)
}, { onDeadLetter: 'hold' })`

/** The parked events run in the invocation of the redriven one. The last of them becomes the next dead letter. */
export async function redriveHeldGroup(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, HOLDS, `import { existsSync } from 'node:fs'`)
  const ids: string[] = []
  for (const key of ['first', 'second', 'third']) ids.push(await shop.write({ key, group: 'ann' }))
  await open(page, 'Dead letters')
  await page.locator('td .parked').nth(1).waitFor()

  await shop.touch('fixed')
  await press(page, 'Redrive …')
  await press(page, 'Redrive')
  await page.getByRole('row', { name: 'third' }).locator('.dead').waitFor()

  await shop.visit(`/event?id=${ids[1]}`)
  await page
    .locator('.steps > li', { hasText: /handled · \d+ ms/ })
    .getByText('Output')
    .click()
  await shows(page, 'shipping second')
  for (const [n, key] of [
    [0, 'first'],
    [2, 'third'],
  ] as const) {
    await shop.visit(`/event?id=${ids[n]}`)
    await page.locator('.steps .failure', { hasText: `no truck for ${key}` }).waitFor()
  }
  say("a parked event's run and its error are in its own timeline")
}

export async function setAside(page: Page, folder: string): Promise<void> {
  const pay = `on('order.placed', 'pay', ({ key }) => console.log('paid', key))`
  await using shop = await openShop(
    page,
    folder,
    `${pay}, on('order.placed', 'stock', () => { throw permanentError('no') })`,
  )
  for (const key of ['first', 'second']) await shop.write({ key, group: 'ann' })
  await open(page, 'Dead letters')
  await page.locator('td .parked').nth(1).waitFor()

  await shop.save(pay)
  await shows(page, 'Redrive its dead letters once it is back')
  assert.equal(await page.getByRole('button', { name: 'Redrive …' }).count(), 0)
  await examine(page, 'absent-handler')
  await press(page, 'Set aside …')
  await press(page, 'Set aside')
  await shop.says('paid second')
  await page.getByRole('heading', { name: 'Held groups' }).waitFor({ state: 'detached' })
  await page.locator('td .dead').nth(1).waitFor()
  say("a removed handler's dead letters are set aside, and its group goes on")
}

const GOES_ON = `on('order.placed', 'ship', ({ key }) => {
  if (key !== 'new' && !existsSync('fixed')) throw permanentError('no truck')
}, { onDeadLetter: 'continue' })`

export async function redriveOvertaken(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, GOES_ON, `import { existsSync } from 'node:fs'`)
  for (const key of ['old', 'new']) await shop.write({ key, group: 'ann' })
  await page.getByRole('row', { name: 'new' }).locator('.handled').waitFor()
  await open(page, 'Dead letters')

  await press(page, 'Redrive …')
  await shows(page, 'Nothing would be redriven')
  await page.getByRole('listitem').filter({ hasText: 'old of group ann is overtaken by new' }).waitFor()
  assert.ok(await page.getByRole('button', { name: 'Redrive', exact: true }).isDisabled())
  await examine(page, 'overtaken')
  await shop.write({ key: 'late' })
  await page.locator('td', { hasText: 'late' }).waitFor()
  await shop.touch('fixed')
  await press(page, 'Include, out of order')
  await shows(page, 'Send 1 dead letter again?')
  assert.equal(await page.getByRole('dialog').getByRole('alert').count(), 0)
  await press(page, 'Redrive')
  await page.getByRole('cell', { name: 'old', exact: true }).waitFor({ state: 'detached' })
  assert.deepEqual(await page.locator('td[data-head=Key]').allTextContents(), ['late'])
  say('an overtaken dead letter is redriven only on request')
}

export async function showTimerGroup(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `on('order.placed', 'ship', () => {})`)
  await shop.write({ timer: 'unpaid/1', group: 'ann', deliverAt: TOMORROW })
  await open(page, 'Scheduled')
  await page.locator('td[data-head=Group]', { hasText: 'ann' }).waitFor()

  await page.locator('tbody a').click()
  await page.locator('dd').getByRole('link', { name: 'ann', exact: true }).waitFor()
  await press(page, 'Send now')
  await page.locator('.handling .handled').waitFor()
  await page.locator('dd').getByRole('link', { name: 'ann', exact: true }).click()
  await page.locator('td .handled').waitFor()
  say('a timer shows its group, and joins it when it fires')
}
