import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Page } from 'playwright-core'
import { serveConsole } from '../../../src/console/serve.ts'
import { on } from '../../../src/consumer/index.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { startSystem } from '../../support/setups/system.ts'
import { checkAll, open, press, ROOT, say, shows } from './kit.ts'

/** A new row arrives above the one that the user has chosen. Then a queue is purged. */
export async function keepRows(page: Page): Promise<void> {
  const world = await startSystem(createFakeDynamo().client, {
    shop: { handlers: [on('order.placed', 'pay', () => {})] },
  })
  const schedule = (key: string, days: number) =>
    world.write({ key, deliverAt: new Date(world.clock.now() + days * DAY) })
  const about = { mode: 'console', title: 'Shop/Outbox', options: '' } as const
  const built = pathToFileURL(join(ROOT, 'dist/console/'))
  const running = await serveConsole({ system: world.system, about, page: built, explain: String }, 0)
  try {
    const chosen = await schedule('chosen', 2)
    await page.clock.install()
    await page.goto(running.url('/timers'))
    await page.locator('tbody a').first().focus()
    await schedule('sooner', 1)
    await page.clock.runFor(MINUTE)
    await page.locator('tbody tr').first().getByText('sooner').waitFor()
    await page.keyboard.press('Enter')
    await page.waitForURL(/\/event\?/)
    assert.equal(new URL(page.url()).searchParams.get('id'), chosen)
    say('a link keeps its event when a row is added above it')

    await world.write({ key: 'handled' })
    await world.run()
    await world.write({ key: 'order/17' })
    await world.relayPending()
    world.queue.purge()
    world.skip(10 * MINUTE)
    await open(page, 'Verify')
    await press(page, 'Check now')
    await shows(page, 'shop has not finished 1 recent event, but its queue has 0 messages')
    assert.match((await page.textContent('.verdict.warning h2')) ?? '', /^Nothing was looked up/)
    await checkAll(page, 'order/17')
    say('a recent purge is not green, and the lost event has its key')
  } finally {
    await running.stop()
    await world.stop()
  }
}
