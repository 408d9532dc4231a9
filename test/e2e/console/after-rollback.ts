import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Page } from 'playwright-core'
import { serveConsole } from '../../../src/console/serve.ts'
import { on } from '../../../src/consumer/index.ts'
import { HOUR } from '../../support/durations.ts'
import { banner } from './broken-code.ts'
import { serveShop } from './deployed.ts'
import { checkAll, examine, press, ROOT, say, shows } from './kit.ts'

/** `dev` cannot skip hours, so its buttons are served here for a system that can. */
const NO_CODE = { files: () => [], runs: () => [], unhandled: () => [], crashes: async () => [] } as never

export async function repairAfterRollback(page: Page): Promise<void> {
  const stocked: unknown[] = []
  const pay = on('order.placed', 'pay', () => {})
  const stock = on('order.placed', 'stock', ({ key }) => void stocked.push(key))
  await using shop = await serveShop(undefined, { handlers: [pay] })
  const { world } = shop
  const order = async (key: string, handlers: readonly (typeof pay)[]): Promise<string> => {
    world.deploy({ handlers })
    const id = await world.write({ key, group: 'ann' })
    await world.run(7 * HOUR)
    return id
  }
  await order('first', [pay])
  await order('second', [pay, stock])
  const missed = await order('missed', [pay])

  await page.goto(shop.url())
  await banner(page, 'bad', 'shop/stock is awaited')
  await page.goto(shop.url(`/event?id=${missed}`))
  await page.locator('.handling', { hasText: 'shop/stock' }).waitFor()
  say('the overview and a missed event name an awaited handler')

  await order('later', [pay, stock])
  const about = { mode: 'dev', title: 'shop.js', options: '' } as const
  const files = pathToFileURL(join(ROOT, 'dist/console/'))
  const dev = await serveConsole({ system: world.system, about, page: files, explain: String, dev: NO_CODE }, 0)
  await using _ = { [Symbol.asyncDispose]: dev.stop }
  await page.goto(dev.url('/verify'))
  await checkAll(page, '1 delivery unaccounted')
  await press(page, 'Repair …')
  for (const choice of ['Include, although work may repeat', 'Include, out of order']) {
    await page.getByRole('button', { name: choice }).waitFor()
    assert.ok(await page.getByRole('button', { name: 'Repair', exact: true }).isDisabled())
    await press(page, choice)
  }
  await shows(page, 'Send 1 delivery again?')
  await examine(page, 'kept-repair')
  await press(page, 'Repair')
  await shows(page, '1 delivery sent again')
  await world.run()
  assert.deepEqual(stocked, ['second', 'later', 'missed'])
  say('a kept repair is sent after both of its choices')
}
