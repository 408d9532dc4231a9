import { expect, it } from 'vitest'
import { type ReplayOptions, replay } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { passDays, sweep } from '../../../support/setups/aging-shop.ts'
import { ANN, openWiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

/** A worker's `pay` handles an event at once, and `mail` only after `days`. Then a consumer takes over the table. */
async function openAfterWorker(days: number) {
  const workers = openWiredWorkers()
  const end = workers.clock.now() + days * DAY + MINUTE / 6
  const failUntilEnd = (): void => {
    if (workers.clock.now() < end) throw new Error('down')
  }
  const handlers = [workers.handler('pay'), workers.handler('mail', failUntilEnd)]
  await workers.answered(workers.write({ data: 'order' }))
  const first = workers.start(handlers, { name: 'c' })
  await workers.until(() => workers.row('order')?.['accepted'] !== undefined)
  await first.stop()
  await workers.clock.advance(days * DAY)
  const second = workers.start(handlers, { name: 'c' })
  await workers.drain()
  await second.stop()

  const shop = openWiredShop()
  shop.skip(workers.clock.now() - shop.clock.now())
  shop.fix()
  await shop.write({ source: 'setup' })
  await shop.run()
  shop.outboxRows.put(workers.row('order') ?? {})
  const dryRun = (more: Partial<ReplayOptions> = {}) =>
    replay(shop.system, { source: 'shop', handlers: ['c/pay'], dryRun: true, onEstimate: () => true, ...ANN, ...more })
  return { shop, dryRun }
}

it('an event that a worker has postponed does not count as missing after its ledger row has expired', async () => {
  const { dryRun } = await openAfterWorker(35)
  expect(await dryRun({ missing: true })).toMatchObject({ replayed: 0, tooOld: 1 })
})

it("a `keepRelayed` below that of a worker's earlier rows counts as lowered, because workers follow it", async () => {
  const { shop, dryRun } = await openAfterWorker(0)
  await passDays(shop, 3)
  await sweep(shop, { keepRelayedSeconds: 2 * 86_400 })
  expect(await dryRun()).toMatchObject({ replayed: 1, warnings: [expect.stringContaining('lowered to 2 d')] })
})
