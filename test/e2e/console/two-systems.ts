import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { permanentError } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { serveShop } from './deployed.ts'
import { say, shows } from './kit.ts'

const decline = (): never => {
  throw permanentError('declined')
}

/** A tab of production stays open while a console of staging takes its port. */
export async function reusePort(page: Page): Promise<void> {
  await using context = await (page.context().browser() ?? assert.fail()).newContext()
  await context.clock.install()
  const [old, fresh] = [await context.newPage(), await context.newPage()]
  const titleOf = (tab: Page) => tab.locator('header strong').textContent()

  {
    await using production = await serveShop(decline, { title: 'Production' })
    await production.world.write({ key: 'order/1' })
    await production.world.run()
    await old.goto(production.url())
    await shows(old, 'declined')
    await old.reload()
    await shows(old, 'declined')
  }

  await using staging = await serveShop(undefined, { title: 'Staging', port: Number(new URL(old.url()).port) })
  await fresh.goto(staging.url())
  await shows(fresh, /^checked /)
  await context.clock.runFor(MINUTE)
  await shows(old, 'This page has no valid token')
  await shows(old, 'The state is unknown')
  assert.equal(await titleOf(old), 'Production')
  say("an old tab never shows another system's state")

  await old.goto(staging.url())
  await shows(old, /^checked /)
  assert.deepEqual([await titleOf(old), new URL(old.url()).hash], ['Staging', ''])
  say('an address that is pasted into an old tab opens')
}
