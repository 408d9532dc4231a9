import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { examine, open, press, say, send, shows, start, stop } from './kit.ts'

const GROUP = '<img src=x> zoë/../9 ?a=b&c'

/** The first handler writes 51 orders of one customer. The second of them blocks the others. */
const CODE = `
import { createConsumer, on } from 'dynamodb-outbox/consumer'

const order = (group, n) => ({ source: 'shop', type: 'order.placed', group, sequence: n, data: {} })
const ship = ({ sequence }) => {
  if (sequence === 2) throw new Error('The truck is full')
}
export const handler = createConsumer({
  name: 'shop',
  handlers: [
    on('cart.sent', 'order', ({ data }, ctx) => ctx.commit([], { events: Array.from({ length: 51 }, (_, n) => order(data, n + 1)) })),
    on('order.placed', 'ship', ship, { backoff: { firstSeconds: 300 } }),
  ],
})`

/** From the name of a customer to her events, to one of them, and back. */
export async function findOneCustomer(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'shop.js'), CODE)
  const dev = await start(['dev', 'shop.js'], folder)
  const row = (sequence: number) =>
    page.getByRole('row').filter({ has: page.getByRole('cell', { name: String(sequence), exact: true }) })
  try {
    await page.goto(dev.url)
    await send(page, { source: 'shop', type: 'cart.sent', data: JSON.stringify(GROUP) })
    await page.locator('.kinds .retrying').first().waitFor()
    await page.getByRole('searchbox').fill(GROUP)
    await press(page, 'Search')
    await page.getByRole('link', { name: `All events of group ${GROUP} of shop` }).click()
    await row(1).getByText('shop/ship handled').waitFor()
    await row(2).getByText('shop/ship retrying Error: The truck is full').waitFor()
    assert.equal(await page.locator('img').count(), 0)

    await open(page, 'Next page')
    await row(51).getByText('shop/ship not started').waitFor()
    assert.equal(await page.locator('tbody tr').count(), 1)
    await examine(page, 'group')
    await row(51).getByRole('link').click()
    await shows(page, 'not finished by')
    await page.getByRole('link', { name: GROUP, exact: true }).click()
    await row(1).waitFor()
    say('a customer’s events are found by her name, with the handlers that still owe them')
  } finally {
    await stop(dev)
  }
}
