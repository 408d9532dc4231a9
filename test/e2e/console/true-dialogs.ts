import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { serveShop } from './deployed.ts'
import { paste } from './exact-actions.ts'
import { open, openShop, press, say, shows } from './kit.ts'
import { EXISTS, FAILS_UNTIL_FIXED } from './true-counts.ts'

export async function discardHolder(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, `${FAILS_UNTIL_FIXED}, on('order.placed', 'mail', () => {})`, EXISTS)
  const ids: string[] = []
  for (const key of ['a', 'b', 'c', 'd']) ids.push(await shop.write({ key, group: 'ann' }))
  await open(page, 'Dead letters')
  await page.getByRole('cell', { name: '3 events' }).waitFor()

  const line = `npx dynamodb-outbox discard ${ids[0]} --reason test --dev ${new URL(shop.url).port}`
  assert.match((await paste(line, folder)).said, /3 parked events will run/)

  await shop.touch('fixed')
  await press(page, 'Discard …')
  await page.getByRole('dialog').getByText('This releases 1 held group: 3 parked events will run.').waitFor()
  await page.getByLabel('Reason').fill('test data')
  await press(page, 'Discard')
  await shop.says('shipped d')
  say('a discard says how many parked events will run')
}

export async function discardAfterOtherTab(page: Page, folder: string): Promise<void> {
  await using shop = await openShop(page, folder, FAILS_UNTIL_FIXED, EXISTS)
  const confirmLate = async (meanwhile: () => Promise<unknown>): Promise<void> => {
    await press(page, 'Discard …')
    await page.getByLabel('Reason').fill('test data')
    await meanwhile()
    await press(page, 'Discard')
    await page.getByRole('dialog').getByText('Nothing was discarded').waitFor()
    await press(page, 'Cancel')
  }
  const [first, second] = [await shop.write({ key: 'a' }), await shop.write({ key: 'b' })]
  await open(page, 'Dead letters')
  await shows(page, '2 × shop/ship')
  await shop.touch('fixed')

  // The pause keeps the redriven events listed, so that their ids would still select them.
  await shop.post('pause', { name: 'shop' })
  await confirmLate(() => shop.post('redrive', { select: { ids: [first, second] } }))

  await confirmLate(async () => {
    await shop.post('resume', { name: 'shop' })
    await shows(page, 'No dead letters.')
  })
  for (const key of ['a', 'b']) await shop.says(`shipped ${key}`)
  say('a discard says so if another tab has redriven its events')
}

export async function listAtOnce(page: Page): Promise<void> {
  const handlers = [on('order.placed', 'ship', () => Promise.reject(permanentError('no truck')))]
  await using shop = await serveShop(undefined, { handlers })
  await shop.world.write({ key: 'last' })
  await shop.world.run()
  await page.goto(shop.url('/dead-letters'))
  await shows(page, '1 × shop/ship')

  // After a discard, the closed dialog and the changed status both reload the list.
  const hidden = await page.evaluate(`Promise.all(Array.from({ length: 4 }, async (_, n) => {
    const headers = { authorization: 'Bearer ' + localStorage.getItem('token') }
    return (await (await fetch('/api/dead-letters?n=' + n, { headers })).json()).hidden
  }))`)
  assert.deepEqual(hidden, [0, 0, 0, 0])

  // Another process is reading the message.
  shop.world.deadLetters.receive(1)
  await press(page, 'Refresh')
  await shows(page, /SQS counts 1 more message than it has returned.*another process/)
  say("the console's own requests hide no message from each other")
}
