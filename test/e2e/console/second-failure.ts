import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { open, press, say, send, shows, start, stop } from './kit.ts'

const SHOP = `import { readFileSync } from 'node:fs'
import { createConsumer, on } from 'dynamodb-outbox/consumer'

const fail = ({ key }) => {
  throw new Error(readFileSync(key, 'utf8'))
}
export const handler = createConsumer({ name: 'shop', handlers: [on('order.placed', 'ship', fail, { maxAttempts: 1 })] })
`

/** The newer one of two dead letters is redriven, and fails with another error. No count changes. */
export async function failAgain(page: Page, folder: string): Promise<void> {
  await writeFile(join(folder, 'shop.js'), SHOP)
  const errors = { older: 'The truck is full', newer: 'The address is unknown' }
  for (const [key, error] of Object.entries(errors)) await writeFile(join(folder, key), error)

  const dev = await start(['dev', 'shop.js'], folder)
  try {
    await page.goto(dev.url)
    await shows(page, 'takes order.placed')
    for (const [key, error] of Object.entries(errors)) {
      await send(page, { type: 'order.placed', source: 'shop', key })
      await dev.says(error)
    }
    await open(page, 'Dead letters 2')
    await shows(page, errors.newer)

    // No poll of the status may see the event between its two failures.
    const failed = Promise.withResolvers<void>()
    const held = page.waitForRequest('**/api/status?*')
    await page.route('**/api/status?*', (route) => failed.promise.then(() => route.continue()))
    await held
    await writeFile(join(folder, 'newer'), 'The parcel is too heavy')
    await page.locator('section', { hasText: errors.newer }).getByRole('button', { name: 'Redrive …' }).click()
    await press(page, 'Redrive')
    await dev.says('The parcel is too heavy')
    failed.resolve()

    await shows(page, 'The parcel is too heavy')
    assert.equal(await page.getByText(errors.newer).count(), 0)
    await shows(page, errors.older)
    say('the list shows the new error of a redriven dead letter')
  } finally {
    await stop(dev)
  }
}
