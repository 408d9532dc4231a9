import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setInterval } from 'node:timers/promises'
import type { Page } from 'playwright-core'
import { open, openShop, press, say, shows } from './kit.ts'

const FS = `import { appendFileSync, readFileSync } from 'node:fs'`
const PAY = `on('order.placed', 'pay', ({ key }) => console.log('paid', key))`
/** It throws the text of the file `error`, unless that is empty. */
const STOCK = `on('order.placed', 'stock', ({ key }) => {
  const error = readFileSync('error', 'utf8')
  if (error) throw permanentError(error)
  appendFileSync('stocked', key + ' ')
  console.log('stocked', key)
})`

const dialog = (page: Page) => page.getByRole('dialog')

export async function redriveSplitGroup(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'error'), 'no shelf')
  await using shop = await openShop(page, folder, `${PAY}, ${STOCK}`, FS)
  const ids: string[] = []
  for (const key of ['a1', 'a2', 'a3', 'a4']) ids.push(await shop.write({ key, group: 'ann' }))
  await open(page, 'Dead letters')
  await page.locator('td .parked').nth(5).waitFor()

  await shop.save(PAY)
  await press(page, 'Set aside …')
  await page.getByLabel('Reason').fill('bad release')
  await press(page, 'Set aside')
  await shop.says('paid a4')
  await shop.touch('error')
  await shop.save(`${PAY}, ${STOCK}`, FS)

  await page.locator('section', { hasText: '3 × shop/stock' }).getByRole('button', { name: 'Redrive …' }).click()
  assert.equal(await page.locator('#question').textContent(), 'Nothing would be redriven')
  await dialog(page).getByText('a2 of group ann: it would run before a1').waitFor()
  assert.doesNotMatch((await dialog(page).textContent()) ?? '', /--out-of-order|[0-9a-f]{8}-/)
  await press(page, 'Include the earlier ones')
  await shows(page, 'Send 4 dead letters again?')
  await press(page, 'Cancel')

  await press(page, 'Redrive all in order …')
  await press(page, 'Redrive')
  await shop.says('stocked a4')
  assert.equal(await readFile(join(folder, 'stocked'), 'utf8'), 'a1 a2 a3 a4 ')

  await shop.visit(`/event?id=${ids[0]}`)
  await shows(page, 'set aside by console: bad release')
  say('a group that is split over two cards is redriven in order')
}

export async function discardSeenRound(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'error'), 'no shelf')
  await using shop = await openShop(page, folder, STOCK, FS)
  const id = await shop.write({ key: 'a1' })
  await open(page, 'Dead letters')
  await press(page, 'Discard …')
  await page.getByLabel('Reason').fill('test data')

  await writeFile(join(folder, 'error'), 'no truck')
  await shop.post('redrive', { select: { ids: [id] } })
  await shows(page, 'no truck')
  await press(page, 'Discard')
  await dialog(page).getByText('Nothing was discarded').waitFor()
  await press(page, 'Cancel')

  await press(page, 'Discard …')
  await dialog(page).getByText('no truck').waitFor()
  await page.getByLabel('Reason').fill('test data')
  await press(page, 'Discard')
  await shows(page, 'No dead letters.')
  say('a discard leaves an event that has failed again since its dialog opened')
}

export async function setSeenRoundAside(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'error'), 'no shelf')
  await using shop = await openShop(page, folder, `${PAY}, ${STOCK}`, FS)
  const id = await shop.write({ key: 'a1', group: 'ann' })
  await shop.write({ key: 'a2', group: 'ann' })
  await open(page, 'Dead letters')
  await page.locator('td .parked').nth(1).waitFor()
  await shop.save(PAY)
  await press(page, 'Set aside …')
  await dialog(page).waitFor()

  const button = page.locator('section button', { hasText: 'Set aside …' })
  await writeFile(join(folder, 'error'), 'no truck')
  await shop.save(`${PAY}, ${STOCK}`, FS)
  await button.waitFor({ state: 'detached' })
  await shop.post('redrive', { select: { ids: [id] } })
  await shows(page, 'no truck')
  await shop.save(PAY)
  await button.waitFor()

  await press(page, 'Set aside')
  await dialog(page).getByText('Nothing was set aside').waitFor()
  assert.equal(Object(await shop.post('redrive', { select: { all: true }, dryRun: true })).kept, 3)
  say('"Set aside" leaves an event that has failed again since its dialog opened')
}

export async function keepUp(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'error'), 'no shelf')
  await using shop = await openShop(page, folder, STOCK, FS)
  let written = 0
  let isWriting = true
  const writing = (async () => {
    // Faster than the long poll of a second, so that no read of the dead-letter queue comes back empty.
    for await (const _ of setInterval(700)) {
      if (!isWriting) break
      await shop.write({ key: `order ${++written}` })
    }
  })()

  try {
    await page
      .getByRole('navigation')
      .getByRole('link', { name: /Dead letters \d/ })
      .click()
    await shows(page, /\d+ × shop\/stock/)
    await page.waitForFunction(
      (least) => Number.parseInt(document.querySelector('section h2')?.textContent ?? '', 10) > least,
      written,
    )
    await press(page, 'Redrive …')
    await shows(page, /Send \d+ dead letters again/)
  } finally {
    isWriting = false
    await writing
  }
  await shows(page, `${written} × shop/stock`)
  say('the list loads and keeps up while dead letters arrive')
}
