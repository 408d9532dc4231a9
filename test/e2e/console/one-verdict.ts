import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { paste } from './exact-actions.ts'
import { open, openShop, press, say, shows } from './kit.ts'
import { EXISTS, FAILS_UNTIL_FIXED } from './true-counts.ts'
import { figure } from './true-lists.ts'

const PAY = `on('order.placed', 'pay', ({ key }) => console.log('paid', key))`
const FAILS = `on('order.placed', 'ship', () => { throw permanentError('no truck') })`
const RETRIES = `on('order.placed', 'ship', () => { throw new Error('timeout') }, { backoff: { firstSeconds: 300 } })`
/** It prints all keys so far, which shows their order. */
const RENAMED = `on('order.placed', 'send', ({ key }) => {
  appendFileSync('sent', key)
  console.log('sent', readFileSync('sent', 'utf8'))
})`
const FILES = `import { appendFileSync, readFileSync } from 'node:fs'`

const heldGroups = (page: Page) => page.locator('section', { has: page.getByRole('heading', { name: 'Held groups' }) })

async function run({ url }: { readonly url: string }, folder: string, command: string): Promise<string> {
  return (await paste(`npx dynamodb-outbox ${command} --dev ${new URL(url).port}`, folder)).said.replace(/\s+/g, ' ')
}

async function confirmDiscard(page: Page): Promise<void> {
  await page.getByLabel('Reason').fill('test data')
  await press(page, 'Discard')
  await page.getByRole('dialog').waitFor({ state: 'detached' })
}

export async function moveHeldGroup(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS)
  for (const key of ['a', 'b', 'c']) await shop.write({ key, group: 'ann' })
  await open(page, 'Dead letters')
  await page.getByRole('cell', { name: '2 events' }).waitFor()

  await shop.save(RENAMED, FILES)
  await heldGroups(page).getByText('If shop/send is its new name').waitFor()
  assert.match(await run(shop, folder, 'status'), /If shop\/send is its new name.*--handler shop\/ship --as shop\/send/)
  assert.match(await run(shop, folder, 'dead-letters'), /If shop\/send is its new name/)

  await heldGroups(page).getByRole('button', { name: 'Redrive as shop/send …' }).click()
  await page.getByRole('dialog').getByText('They go to shop/send.').waitFor()
  await press(page, 'Redrive')
  await shop.says('sent abc')
  await shows(page, 'No dead letters.')
  say("a renamed handler's held group moves to the new name in order, as `status` advises")
}

export async function pickNoPart(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS)
  for (const key of ['a', 'b', 'c']) await shop.write({ key, group: 'ann' })
  await open(page, 'Dead letters')
  await page.getByRole('cell', { name: '2 events' }).waitFor()

  await shop.save(`${PAY}, ${RENAMED}`, FILES)
  await heldGroups(page).getByText('finish the steps of "Split a handler"').waitFor()
  await heldGroups(page).getByText('dead-letters --each').waitFor()
  assert.equal(await page.getByRole('button', { name: /^(Redrive|Set aside)/ }).count(), 0)
  say('after a split, no button moves a held group to one part')
}

export async function discardAfterRollback(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `${PAY}, ${FAILS}`)
  const id = await shop.write({ key: 'a', group: 'ann' })
  for (const key of ['b', 'c']) await shop.write({ key, group: 'ann' })
  await open(page, 'Dead letters')
  await page.getByRole('cell', { name: '2 events' }).waitFor()
  await shop.save(PAY)
  await page.getByRole('button', { name: 'Set aside …' }).waitFor()

  await press(page, 'Discard …')
  const dialog = page.getByRole('dialog')
  await dialog.getByText(/1 group stays held.*shop\/ship is no longer deployed.*Set them aside/).waitFor()
  assert.doesNotMatch(await dialog.innerText(), /will run/)

  const said = await run(shop, folder, `discard ${id} --reason test`)
  assert.match(said, /1 group stays held.*redrive --handler shop\/ship --set-aside/)
  assert.doesNotMatch(said, /will run/)

  await confirmDiscard(page)
  await press(page, 'Set aside …')
  await press(page, 'Set aside')
  await shop.says('paid c')
  say('a discard says that an absent handler still holds the group, and what releases it')
}

async function retryOnce(page: Page, shop: Awaited<ReturnType<typeof openShop>>): Promise<void> {
  await shop.write({ key: 'a' })
  await open(page, 'Retries')
  await page.getByRole('button', { name: 'Retry now' }).waitFor()
}

export async function endRemovedRetry(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `${PAY}, ${RETRIES}`)
  await retryOnce(page, shop)
  await shop.save(PAY)
  await shows(page, 'shop/ship is no longer deployed')
  assert.equal(await page.getByRole('button', { name: 'Retry now' }).count(), 0)
  assert.match(await run(shop, folder, 'status'), /shop\/ship is no longer deployed/)

  await press(page, 'Discard …')
  await confirmDiscard(page)
  await shows(page, 'No event is retrying')
  say("a removed handler's retry says so, and can be discarded")
}

export async function endRenamedRetry(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, RETRIES)
  await retryOnce(page, shop)
  await shop.save(RENAMED, FILES)
  await shows(page, /shop\/ship is no longer deployed.*If shop\/send does its work now/)

  await press(page, 'Make due now')
  await page.getByRole('link', { name: 'Open Dead letters' }).click()
  await press(page, 'Redrive …')
  await press(page, 'Redrive')
  await shop.says('sent a')

  await open(page, 'Retries')
  await shows(page, 'No event is retrying')
  say("the page leads a renamed handler's retry through the steps of the guide")
}

export async function countPausedRedrives(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS_UNTIL_FIXED, EXISTS)
  const id = await shop.write({ key: 'a', group: 'ann' })
  await shop.write({ key: 'b', group: 'bob' })
  await shop.write({ key: 'c' })
  await figure(page, /^3 .*dead$/)
  await shop.post('pause', { name: 'shop/ship' })
  await shop.post('redrive', { select: { handler: 'shop/ship' } })

  // The consumer parks the events of groups again.
  await figure(page, /^3 .*in queues$/)
  assert.match(await run(shop, folder, 'status'), /shop\/ship\W+0\W+3\W+0\W+0 /)
  await shows(page, '3 events wait for it')
  await figure(page, /^3 .*waiting$/)
  await figure(page, /^0 .*parked$/)
  await page.locator('td .redriven').nth(2).waitFor()

  await open(page, 'Dead letters')
  await shows(page, '3 × shop/ship')
  assert.equal(await page.locator('td .redriven').count(), 3)
  await shop.visit(`/event?id=${id}`)
  await shows(page, 'Resume it to let the group go on')
  assert.doesNotMatch(await page.locator('main').innerText(), /behind a dead letter|parked event/)
  say("a paused handler's redriven dead letters have one number")
}
