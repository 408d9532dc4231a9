import assert from 'node:assert/strict'
import type { Page, Response } from 'playwright-core'
import { verify } from '../../../src/ops/index.ts'
import { serveShop } from './deployed.ts'
import { checkAll, examine, open, press, say, shows } from './kit.ts'

const BANNER = /a check on this page has found 1 delivery unaccounted/i
const KEPT = 'It stays here until a whole check of events of any age finds no loss.'

/** Turns off the poll of every 30 seconds, so that only the end of a check can update the banner. */
const WITHOUT_SLOW_POLLS = `{
  const later = setTimeout
  globalThis.setTimeout = (run, ms, ...rest) => (ms >= 30000 ? 0 : later(run, ms, ...rest))
}`

/** A refresh from before the last check can still be on its way, so not every status counts. */
async function isStatusWithoutLoss(response: Response): Promise<boolean> {
  return response.url().includes('/api/status?') && !BANNER.test(await response.text())
}

/** A check finds a lost event. Later checks run, are stopped, fail, or skip it. Then the user follows the advice. */
export async function keepLoss(page: Page): Promise<void> {
  await using shop = await serveShop()
  const { world, faults } = shop
  await world.write({ key: 'handled' })
  await world.run()
  await world.write({ key: 'order/17' })
  await world.relayPending()
  world.queue.purge()

  /** Loads the overview again, so that its banner is not left over from before. */
  const expectLoss = async (): Promise<void> => {
    await page.goto(new URL('/', page.url()).href)
    await shows(page, /^checked /)
    assert.match((await page.textContent('.verdict')) ?? '', BANNER)
    await page.getByRole('link', { name: 'Open Verify' }).click()
    await shows(page, KEPT)
    await shows(page, 'order/17')
  }

  await page.addInitScript(WITHOUT_SLOW_POLLS)
  await page.goto(shop.url('/verify'))
  await checkAll(page, 'order/17')

  const [begun, scan] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  faults.beforeScan = () => {
    faults.beforeScan = () => {}
    begun.resolve()
    return scan.promise
  }
  await press(page, 'Check now')
  await begun.promise
  await expectLoss()
  await Promise.all([page.waitForResponse('**/api/verify-stop'), press(page, 'Stop')])
  scan.resolve()
  await shows(page, 'the call was stopped')
  await expectLoss()

  faults.beforeScan = () => Promise.reject(new Error('no network'))
  await checkAll(page, 'The check has failed')
  faults.beforeScan = () => {}
  await expectLoss()

  await page.getByRole('combobox').first().selectOption('3600')
  await press(page, 'Check now')
  await shows(page, 'sent in the last')
  await expectLoss()
  await examine(page, 'earlier-loss')

  await verify(world.system, { afterSeconds: 0, repair: { by: 'ann' }, onEstimate: () => true })
  await world.run()
  await Promise.all([page.waitForResponse(isStatusWithoutLoss), checkAll(page, 'Every event is accounted for')])
  assert.equal(await page.getByText(KEPT).count(), 0)
  await open(page, 'Overview')
  await shows(page, /^checked /)
  await page.getByText(BANNER).waitFor({ state: 'detached' })
  say('a loss stays on the overview until a whole check finds none')
}
