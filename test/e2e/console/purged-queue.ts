import assert from 'node:assert/strict'
import type { Page } from 'playwright-core'
import { pause, resume, verify } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { serveShop } from './deployed.ts'
import { press, say, shows } from './kit.ts'

/** The queue of a paused handler is purged. It had one old event, and then also three recent ones. */
export async function repairPurge(page: Page): Promise<void> {
  await using shop = await serveShop()
  const { world } = shop
  await world.write({ key: 'handled' })
  await world.run()
  await pause(world.system, { name: 'shop/pay', by: 'ann' })

  const purge = async (...keys: readonly string[]): Promise<void> => {
    for (const key of keys) await world.write({ key })
    await world.relayPending()
    world.queue.purge()
  }
  const check = async (counted: string): Promise<string> => {
    await page.goto(shop.url('/verify'))
    await press(page, 'Check now')
    await shows(page, counted)
    return (await page.locator('.command code').textContent()) ?? ''
  }

  await purge('old')
  world.skip(7 * HOUR)
  assert.equal(await check('Looked up 2 of 2'), 'npx dynamodb-outbox verify --repair --after-seconds 21600')

  await purge('new/1', 'new/2', 'new/3')
  const [, seconds] = /verify --repair --after-seconds (\d+)$/.exec(await check('Looked up 2 of 5')) ?? []
  await verify(world.system, { afterSeconds: Number(seconds), repair: { by: 'ann' }, onEstimate: () => true })
  assert.equal(world.queue.receive(10).length, 4)
  say('the repair of a purged queue sends the recent events too')

  // A loss that the check has found is no sign of a purge, so its repair keeps the age of the check.
  await resume(world.system, { name: 'shop/pay' })
  world.queue.purge()
  world.skip(7 * HOUR)
  await purge('newest')
  assert.equal(await check('Looked up 5 of 6'), 'npx dynamodb-outbox verify --repair --after-seconds 21600')
}
