import assert from 'node:assert/strict'
import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import type { Page } from 'playwright-core'
import type { ConsoleOptions } from '../../../src/console/app.ts'
import type { Deployment } from '../../../src/ops/doctor/deployment.ts'
import { heartbeatUpdate } from '../../../src/table/heartbeat.ts'
import { MINUTE } from '../../support/durations.ts'
import { shop as consumer, mapping, queue, redrive, sound } from '../../support/sound-deployment.ts'
import { answer, holdRequest, serveShop } from './deployed.ts'
import { examine, press, say, shows } from './kit.ts'

const DISABLED: Deployment = { ...sound, relayMappings: [mapping({ state: 'Disabled' })] }
const WITH_WARNING: Deployment = { ...sound, relayMappings: [mapping({ startingPosition: 'LATEST' })] }
const WITH_ADVICE: Deployment = {
  ...sound,
  unchecked: [{ resource: 'relay', reason: 'no name', advice: 'name it' }],
  reservations: [{ name: 'shop-handlers', reserved: 0 }],
  consumers: [{ ...consumer, queue: queue('shop.fifo', { redrive, messages: 0 }) }],
}
const CHANGE_VISIBILITY = `document.dispatchEvent(new Event('visibilitychange'))`

/** Serves a shop whose status finds nothing. */
async function serveSoundShop(server: Partial<ConsoleOptions>, readOldestMessage = async () => 0) {
  const shop = await serveShop(undefined, { server, readOldestMessage })
  const { dynamo, outboxTable, clock } = shop.world.system
  const beat = { at: clock.now(), pending: 0, oldestPendingMs: 0 }
  await dynamo.send(new UpdateItemCommand(heartbeatUpdate(outboxTable, await dynamo.config.region(), beat)))
  return shop
}

const banner = (page: Page, mood: string, headline: string) =>
  page.locator(`.verdict${mood} h1`).filter({ hasText: headline }).waitFor()

/** The relay's event source mapping is disabled, and then enabled again. No event waits, so the status finds nothing. */
export async function repairMapping(page: Page): Promise<void> {
  let deployment: Deployment | undefined = DISABLED
  await using shop = await serveSoundShop({ deployment: async () => deployment ?? Promise.reject(new Error('denied')) })
  const checkAgain = (next: Deployment | undefined): Promise<void> => {
    deployment = next
    return press(page, 'Check again')
  }

  await page.clock.install()
  const slow = await holdRequest(page, 'findings', () => page.goto(shop.url()))
  await shows(page, 'The sweeper in')
  assert.equal(await page.locator('.verdict h1').textContent(), 'Checking …')
  await slow.continue()
  await banner(page, '.bad', 'The deployment has 1 problem')
  await shows(page, 'is disabled')
  await examine(page, 'disabled-mapping')

  deployment = sound
  let reads = 0
  await page.route('**/api/findings?*', (route) => {
    reads += 1
    return route.continue()
  })
  for (let polls = 0; polls < 6; polls += 1) {
    const status = await holdRequest(page, 'status', () => page.clock.runFor(MINUTE / 2))
    await answer(page, status, { response: await status.fetch() })
  }
  assert.equal(reads, 0)
  await page.clock.runFor(2 * MINUTE)
  await banner(page, '.good', 'Nothing needs attention')
  assert.equal(reads, 1)

  deployment = DISABLED
  for (let returns = 0; returns < 3; returns += 1) {
    const status = await holdRequest(page, 'status', () => page.evaluate(CHANGE_VISIBILITY))
    await answer(page, status, { response: await status.fetch() })
  }
  assert.equal(reads, 1)
  await page.clock.runFor(MINUTE)
  await banner(page, '.bad', 'The deployment has 1 problem')
  assert.equal(reads, 2)

  let mapReads = 0
  page.on('request', (request) => (mapReads += Number(request.url().includes('/api/map'))))
  await checkAgain(WITH_WARNING)
  await banner(page, '.warning', 'The deployment has 1 problem')
  await checkAgain(WITH_ADVICE)
  await shows(page, 'no name')
  await banner(page, '.good', 'Nothing needs attention')
  await checkAgain(undefined)
  await banner(page, '.warning', 'not everything was checked')
  await checkAgain(sound)
  await banner(page, '.good', 'Nothing needs attention')
  assert.equal(mapReads, 0)

  await page.route('**/api/map?*', (route) => route.fulfill({ status: 502, json: { error: 'No map' } }), { times: 1 })
  await page.reload()
  await shows(page, 'No problems found')
  await banner(page, '.warning', 'not everything was checked')
  await checkAgain(sound)
  await banner(page, '.good', 'Nothing needs attention')
  say('the banner is not green while the page shows an error, and a repair clears it')
}

/** The operator returns to the tab while it reads the deployment, and then hides it. */
export async function hideTab(page: Page): Promise<void> {
  await using shop = await serveSoundShop({ deployment: async () => sound })
  await page.clock.install()
  const slow = await holdRequest(page, 'findings', () => page.goto(shop.url()))
  await page.evaluate(CHANGE_VISIBILITY)
  await slow.continue()
  await banner(page, '.good', 'Nothing needs attention')

  await page.evaluate(`Object.defineProperty(document, 'hidden', { value: true }); ${CHANGE_VISIBILITY}`)
  await page.evaluate('window.asked = []; window.fetch = (url) => new Promise(() => asked.push(url)); undefined')
  await page.clock.runFor(12 * MINUTE)
  assert.deepEqual(await page.evaluate('asked'), [])
  say('a hidden tab reads nothing')
}

/** Lambda has received a batch, but the consumer's module throws while it loads. */
export async function leadToLog(page: Page): Promise<void> {
  await using shop = await serveSoundShop({ findFunction: () => ({ name: 'shop-fn' }) }, async () => 10 * MINUTE)
  await shop.world.write({})
  await shop.world.run()
  const id = await shop.world.write({})
  await shop.world.relayPending()
  shop.world.queue.receive(1)

  await page.goto(shop.url())
  await shows(page, /a message of shop has waited for 10 min.*read its log/)
  const [log, doctor] = await page.locator('.causes .command code').allTextContents()
  assert.match(log ?? '', /^aws logs filter-log-events .* --function-name shop-fn /)
  assert.equal(doctor, 'npx dynamodb-outbox doctor')
  await examine(page, 'failed-start')

  await page.goto(shop.url(`/event?id=${id}`))
  await shows(page, '--function-name shop-fn')
  say('the banner leads to the log of a function that does not start')
}
