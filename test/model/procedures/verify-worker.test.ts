import { expect, it } from 'vitest'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { openWorkerShop, WORKER_FLAGS } from './worker-shop.ts'

const VERIFY = `verify --after-seconds 0 ${WORKER_FLAGS}`
const REPAIR = `${VERIFY} --repair --force`

/** Each version of the worker runs in turn, and takes one order: `o1`, `o2` and so on. */
async function runVersions(versions: readonly (readonly string[])[], gapMs = 0) {
  const { shop, start } = openWorkerShop(1, [])
  shop.traffic.isOn = false
  let stop = async (): Promise<void> => {}
  for (const names of versions) {
    await shop.perform(stop)
    await shop.pass(gapMs, 0)
    stop = start(names.map((name) => shop.app.handler('order.placed', name)))
    await shop.pass(15_000, 0)
    await shop.place()
    await shop.pass(MINUTE, 0)
  }
  const effects = (): readonly string[] => shop.record.effects.map(({ text }) => text)
  return { shop, effects, stop: () => shop.perform(stop) }
}

it('`verify` counts the events that a worker has finished as looked up', async () => {
  const { shop, stop } = await runVersions([['charge'], ['charge', 'survey']])
  await stop()
  await shop.place()
  expect((await shop.type(VERIFY)).words).toMatch(/^Every event is accounted for\. Looked up 2 of 2 deliveries\./)
})

it("given only a worker's tables, it says that the outbox's consumers are not part of the check", async () => {
  const { shop, stop } = await runVersions([['charge']])
  await shop.perform(() => shop.order({ name: 'routed', n: 1 }))
  await shop.pass(MINUTE, 0)

  const { words } = await shop.type(`${VERIFY} --outbox-table outbox`)
  expect(words).toMatch(/^No event is unaccounted, among those that were looked up\. Looked up 1 of 1 delivery\./)
  expect(words).toContain('went to a queue whose consumer is not part of this check')
  await stop()
})

it('a repair counts an event that a handler has missed in a canary as sent again, not as on the way', async () => {
  const { shop, effects, stop } = await runVersions([['charge', 'survey'], ['charge'], ['charge', 'survey']])
  const { words } = await shop.type(REPAIR)
  expect(words).toMatch(/^Looked up 3 of 3 deliveries\..* 1 delivery would be sent again\..* Add --yes/)
  expect(words).not.toContain('on the way')

  const repaired = await shop.json(`${REPAIR} --yes`)
  expect([repaired.repaired, repaired.resent]).toEqual([1, undefined])
  await shop.pass(MINUTE, 0)
  expect(effects()).toContain('survey o2')
  await stop()
})

it('`verify` does not say that an event may be late if a rolled-back handler has missed it', async () => {
  const { shop, stop } = await runVersions([['charge'], ['charge', 'survey'], ['charge']], 3 * HOUR)
  const { words } = await shop.type(VERIFY, 1)
  expect(words).toMatch(/^Looked up 3 of 3 deliveries: 1 unaccounted\./)
  expect(words).not.toContain('may only be late')
  await stop()
})

it('after a canary, a repair leaves out a handler that has replaced another, until `--also` names it', async () => {
  const { shop, effects, stop } = await runVersions([['survey'], ['charge'], ['survey']])
  expect((await shop.type(VERIFY)).words).toContain('jobs/charge took some events in place of jobs/survey')
  expect((await shop.type(`${REPAIR} --yes`)).words).toContain('--also jobs/survey')
  await shop.pass(MINUTE, 0)
  expect(effects()).toEqual(['survey o1', 'charge o2', 'survey o3'])

  const page = await shop.read('guides/changes.md#send-missed-events-to-a-worker')
  await page.type(`${REPAIR} --also jobs/survey --yes`)
  await shop.pass(MINUTE, 0)
  expect(effects().slice(3)).toEqual(['survey o2'])
  await stop()
})
