import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { examine, open, openShop, say, shows } from './kit.ts'

const SHIP = `on('order.placed', 'ship', () => {})`
/** Holds the module's start until the file `go` exists. */
const GATE = `import { existsSync } from 'node:fs'; while (!existsSync('go')) await new Promise((done) => setTimeout(done, 50))`

/** `dev` starts a failing file several times before it gives up, which is slow on a busy machine. */
export const ALL_STARTS_MS = 120_000

export const banner = (page: Page, mood: string, text: string | RegExp): Promise<void> =>
  page.locator(`.verdict.${mood}`, { hasText: text }).waitFor()

export async function saveBrokenCode(page: Page, folder: string): Promise<void> {
  page.setDefaultTimeout(ALL_STARTS_MS)
  await using shop = await openShop(page, folder, SHIP)
  await banner(page, 'good', 'Nothing needs attention')

  await shop.save(SHIP, `${GATE}\nthrow new Error('no settings')`)
  await banner(page, 'warning', /Your code is loading.*shop\.js is loading/)
  await banner(page, 'bad', 'shop.js is still loading after 15 seconds')
  await shop.touch('go')
  await banner(page, 'bad', /shop\.js does not load: no settings \(at shop\.js:3:7\)/)
  await examine(page, 'does-not-load')

  await shop.visit(`/event?id=${await shop.write({})}`)
  await shows(page, 'shop.js does not load: no settings (at shop.js:3:7)')
  await shop.save(SHIP, 'const = 1')
  await shows(page, /shop\.js does not load: [\s\S]*shop\.js:2/)
  await shop.save(SHIP)
  await page.locator('.handling .handled').waitFor()
  assert.equal(await page.getByText('does not load').count(), 0)
  say('the page says that code is loading, and then where it has failed')
}

export async function startBrokenCode(page: Page, folder: string): Promise<void> {
  page.setDefaultTimeout(ALL_STARTS_MS)
  await using shop = await openShop(page, folder, SHIP, `throw new Error('no settings')`)
  await banner(page, 'bad', 'shop.js does not load')
  await shop.visit(`/event?id=${await shop.write({})}`)
  await shows(page, 'No handler has run yet')
  const causes = await page.locator('.columns > section > p').allTextContents()
  assert.deepEqual(causes, ['shop.js does not load: no settings (at shop.js:2:7)'])
  say("an event's page names only the code that has never loaded")
}

export async function crashProcess(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `on('order.placed', 'ship', () => process.exit(7))`)
  await banner(page, 'good', 'Nothing needs attention')

  const id = await shop.write({ key: 'order/1' })
  await banner(page, 'bad', /shop\/ship: its process crashed.*exit code 7/)
  await page.getByRole('row', { name: 'order/1' }).locator('.retrying').waitFor()
  await open(page, 'Retries 1')
  await shows(page, 'exit code 7')
  await page.getByRole('link', { name: 'order.placed' }).click()
  await page.locator('.steps .failure', { hasText: 'exit code 7' }).waitFor()
  // The ledger learns of a crash only from the next run.
  assert.equal(await page.locator('.steps > li').count(), 1)

  await shop.post('discard', { select: { ids: [id] }, retrying: true, reason: 'test data' })
  await open(page, 'Overview')
  await banner(page, 'good', 'Nothing needs attention')
  say('a crash shows before its lease ends, and until its event is resolved')
}
