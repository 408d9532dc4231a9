import { randomBytes } from 'node:crypto'
import type { TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { createSweeper } from '../../../src/relay/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { awsError } from '../../support/faults/faults.ts'
import { asks } from '../../support/faults/wire.ts'
import { queueOf } from '../../support/setups/aging-shop.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

/**
 * Fires timers of one group whose partition takes 1,000 write units a second, and saves up those of one second. It
 * admits a transaction only if it has all its units. Returns how many sweeps and seconds that took.
 */
async function fire(timers: number, bytes: number): Promise<{ sweeps: number; seconds: number }> {
  const shop = openWiredShop()
  const { dynamo, outboxTable: tableName, clock } = shop.direct
  const deliverAt = clock.now() + MINUTE
  for (const n of upTo(timers))
    await shop.write({ key: `t${n}`, group: 'g', deliverAt, data: randomBytes(bytes).toString('base64') })

  let usedUntil = 0
  let lastFired = 0
  shop.relay.always(asks('TransactWriteItems'), async (send, { input }) => {
    const rows = ((input as TransactWriteItemsInput).TransactItems ?? []).filter(({ Update }) =>
      Update?.Key?.['pk']?.S?.startsWith('G#'),
    )
    const units = 2 * rows.length * Math.ceil((bytes + 500) / 1024)
    const from = Math.max(usedUntil, clock.now() - 1000)
    if (from + units > clock.now()) throw awsError('ThrottlingException')
    // Marking the rows as relayed takes half as many units again.
    usedUntil = from + 1.5 * units
    lastFired = clock.now()
    return send()
  })

  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const routes = [{ to: queueOf(shop) }]
  const sweeper = createSweeper({ client: shop.relay.tap(dynamo), tableName, clock, logger, routes })
  let sweeps = 0
  while (sweeps < 3 && shop.outboxRows.items().some(({ shard }) => shard?.S?.startsWith('t#'))) {
    sweeps += 1
    shop.skip(Math.max(0, deliverAt + (sweeps - 1) * MINUTE - clock.now()))
    await sweeper({}, { getRemainingTimeInMillis: () => 75_000 })
  }
  return { sweeps, seconds: (lastFired - deliverAt) / 1000 }
}

it('one sweep fires 500 timers of 10 KB in one group, although its partition throttles', async () => {
  expect(await fire(500, 10_000)).toMatchObject({ sweeps: 1 })
})

it('small timers still fire at over 300 a second', async () => {
  expect((await fire(150, 100)).seconds).toBeLessThan(0.5)
})
