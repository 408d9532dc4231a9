import assert from 'node:assert/strict'
import type { Page, Route } from 'playwright-core'
import { permanentError } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { answer, holdRequest, serveShop } from './deployed.ts'
import { open, press, say, shows } from './kit.ts'

const FAILURE = { status: 502, json: { error: 'The table is throttled' } }

const count = (page: Page, text: string): Promise<number> => page.getByText(text).count()

/** The user repeats a search, and then starts another one before the first has failed. */
export async function searchAgain(page: Page): Promise<void> {
  await using shop = await serveShop()
  const { world } = shop
  const schedule = (key: string) => world.write({ key, deliverAt: new Date(world.clock.now() + DAY) })
  const search = async (text: string): Promise<void> => {
    await page.getByRole('searchbox').fill(text)
    await press(page, 'Search')
  }

  await schedule('order/1')
  await page.goto(shop.url())
  await search('order.placed')
  await shows(page, 'order/1')
  await schedule('order/2')
  await search('order.placed')
  await shows(page, 'order/2')
  say('the same search reads again')

  const old = await holdRequest(page, 'events', () => search('nothing'))
  await shows(page, 'Loading …')
  assert.equal(await count(page, 'order/2'), 0)
  await search('order/1')
  await page.getByRole('cell', { name: 'order/1' }).waitFor()
  await answer(page, old, FAILURE)
  assert.equal(await count(page, FAILURE.json.error), 0)
  say('a search shows neither the results nor the error of an older one')
}

/** The user searches, opens a result, and goes back. */
export async function returnToSearch(page: Page): Promise<void> {
  await using shop = await serveShop()
  const key = 'order #1 & more'
  await shop.world.write({ key })
  await page.goto(shop.url())
  await page.getByRole('searchbox').fill(key)
  await press(page, 'Search')
  await page.getByRole('row', { name: key }).getByRole('link').click()
  await shows(page, 'Show the data')

  await page.goBack()
  await page.getByRole('cell', { name: key }).waitFor()
  assert.equal(await page.getByRole('searchbox').inputValue(), key)

  await page.getByRole('searchbox').fill('order')
  await press(page, 'Search')
  await page.getByRole('cell', { name: key }).waitFor()
  await open(page, 'Overview')
  await page.getByRole('cell', { name: key }).waitFor({ state: 'detached' })
  assert.equal(await page.getByRole('searchbox').inputValue(), '')
  say('the back button returns to a search')
}

/** The data of an event loads slowly, fails, and is read again. */
export async function showData(page: Page): Promise<void> {
  await using shop = await serveShop()
  const id = await shop.world.write({ key: 'order/1', data: { city: 'Lima' } })
  const visit = async (): Promise<void> => {
    await page.goto(shop.url(`/events/${id}`))
    await shows(page, 'Show the data')
  }

  await visit()
  const slow = await holdRequest(page, 'event', () => press(page, 'Show the data'))
  assert.equal(await count(page, 'not stored any more'), 0)
  await shows(page, 'Loading …')
  await answer(page, slow, FAILURE)
  await shows(page, FAILURE.json.error)
  await shows(page, 'The data could not be read. Click Refresh.')
  await press(page, 'Refresh')
  await shows(page, 'Lima')
  say('data that is loading or could not be read is not called deleted')

  await open(page, 'Overview')
  await page.goBack()
  await shows(page, 'Show the data')
  const old = await holdRequest(page, 'event', () => press(page, 'Refresh'))
  await press(page, 'Show the data')
  await shows(page, 'Lima')
  await answer(page, old, FAILURE)
  assert.equal(await count(page, FAILURE.json.error), 0)
  say('a late error of an older query is dropped')
}

/** A poll for the progress of a check gets no response for a minute. */
export async function pollSlowly(page: Page): Promise<void> {
  await using shop = await serveShop()
  const scan = Promise.withResolvers<void>()
  shop.faults.beforeScan = () => scan.promise
  await page.clock.install()
  await page.goto(shop.url('/verify'))
  await press(page, 'Check now')
  await page.getByRole('progressbar').waitFor()
  await shows(page, 'No stored result was found')

  let polls = 0
  const first = Promise.withResolvers<Route>()
  await page.route('**/api/verify?*', (route) => (++polls === 1 ? first.resolve(route) : route.continue()))
  const slow = await first.promise
  // The page asks for its status twice a minute. Any further poll would come before that.
  await Promise.all([page.waitForResponse('**/api/status?*'), page.clock.runFor(MINUTE)])
  assert.equal(polls, 1)

  await slow.continue()
  scan.resolve()
  await shows(page, 'Nothing was looked up')
  say('the polls of a check do not overlap')
}

/** Each list says that it loads. An older response never replaces a newer one, or stands for the next page. */
export async function turnPages(page: Page): Promise<void> {
  await using shop = await serveShop(() => {
    throw permanentError('declined')
  })
  await shop.world.write({ key: 'order/1' })
  await shop.world.run()
  await page.goto(shop.url('/verify'))

  for (const [screen, endpoint] of Object.entries({ Scheduled: 'timers', Retries: 'retries' })) {
    const slow = await holdRequest(page, endpoint, () => open(page, screen))
    await shows(page, 'Loading …')
    await slow.continue()
    await page.getByText('Loading …').waitFor({ state: 'detached' })
  }

  for (const response of [FAILURE, { json: { items: [], groups: [] } }]) {
    await open(page, 'Retries')
    await shows(page, 'is retrying or waiting')
    const old = await holdRequest(page, 'dead-letters', () => open(page, 'Dead letters'))
    await press(page, 'Refresh')
    await shows(page, 'order/1')
    await answer(page, old, response)
    assert.deepEqual([await count(page, 'order/1'), await count(page, FAILURE.json.error)], [1, 0])
  }
  say('a request that a refresh has overtaken changes nothing')

  const first = await holdRequest(page, 'dead-letters', () => press(page, 'Refresh'))
  await answer(page, first, { json: { ...(await (await first.fetch()).json()), next: 'more' } })
  const second = await holdRequest(page, 'dead-letters', () => page.getByRole('link', { name: 'Next page' }).click())
  await answer(page, second, FAILURE)
  await shows(page, FAILURE.json.error)
  assert.equal(await count(page, 'order/1'), 0)
  say('a page that fails does not show the rows of the page before')
}
