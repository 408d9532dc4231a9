import assert from 'node:assert/strict'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { checkAll, examine, holds, open, press, ROOT, say, send, shows, start, stop } from './kit.ts'

const ORDER = JSON.stringify({ orderId: '17', email: 'customer@example.org', total: 12 }, undefined, 2)
const PAID = JSON.stringify({ orderId: '17', email: 'customer@example.org' }, undefined, 2)

/** The example with three services, with the mistake that its page suggests. */
export async function followOneOrder(page: Page, folder: string): Promise<void> {
  await cp(join(ROOT, 'examples/three-services'), folder, { recursive: true })
  const shipping = join(folder, 'shipping.ts')
  // "Retry now" does nothing while an attempt runs, so no attempt may come by itself.
  const code = (await readFile(shipping, 'utf8')).replace('{ emits:', '{ backoff: { firstSeconds: 300 }, emits:')
  await writeFile(shipping, code.replace('address?.zip', 'address.zip'))
  const { scripts } = JSON.parse(await readFile(join(folder, 'package.json'), 'utf8'))
  const dev = await start(scripts.dev.split(' ').slice(1), folder)
  try {
    await page.goto(dev.url)
    await shows(page, 'Nothing needs attention')
    // An event that comes before all consumers have loaded is kept for them, and `verify` cannot follow it.
    for (const types of [/takes order\.placed(?!,)/, /takes order\.paid/, /takes order\.placed, order\.shipped/])
      await shows(page, types)
    await holds(page, { type: 'order.placed', source: 'app', data: '{}' })
    await send(page, { source: 'shop', type: 'order.placed', key: 'placed/17', data: ORDER })
    await page.locator('.verdict').getByText("reading 'zip'").waitFor()
    await shows(page, 'takes order.paid · fed by payment/charge')
    await examine(page, 'overview')

    await page.getByRole('link', { name: 'Follow it' }).click()
    await shows(page, /shipping\.ts:8:\d+/)
    await shows(page, '1 event retrying')
    await shows(page, /the next attempt runs in \d min/)
    await examine(page, 'chain')
    await page.getByText('Committed 1 item and 1 event').click()
    await shows(page, '"pk": "payment/17"')
    await writeFile(shipping, code)
    await dev.says('the code has changed')
    await press(page, 'Retry now')
    await shows(page, '3 events handled')

    await open(page, 'Overview')
    await shows(page, 'Nothing needs attention')
    await shows(page, 'takes order.placed, order.shipped · fed by shipping/ship, shop')
    assert.equal(await page.locator('.lanes path').count(), 4, 'one arrow for each way that an event has taken')
    await holds(page, { type: 'order.placed', source: 'shop', key: '', data: ORDER })
    await press(page, 'order.paid')
    await holds(page, { source: 'payment', data: PAID })
    await page.locator('[name=data]').fill('"typed"')
    await press(page, 'order.placed')
    await holds(page, { source: 'shop', data: '"typed"' })
    await press(page, 'Replace')
    await holds(page, { data: ORDER })
    await examine(page, 'finished')
    await open(page, 'Verify')
    await checkAll(page, 'Every event is accounted for')
    await shows(page, 'Looked up 4 of 4 deliveries')
    await shows(page, 'The outbox goes back 21 d.')
    say('an order fails in shipping with file and line, and its chain finishes after the fix')
  } finally {
    await stop(dev)
  }
}
