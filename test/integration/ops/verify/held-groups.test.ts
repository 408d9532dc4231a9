import { expect, it } from 'vitest'
import { discard, redrive } from '../../../../src/ops/index.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { asks, precededBy, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

async function heldGroups({ system, clock, queue }: WiredShop): Promise<number> {
  return (await runVerifier(system, { until: clock.now() + 9 * MINUTE, queueUrls: [queue.url] })).heldGroups
}

it('the verifier counts each held group once, until it is released', async () => {
  const shop = openWiredShop({ names: ['mail', 'ship'] })
  await shop.order(['no group'])
  expect(await heldGroups(shop)).toBe(0)

  await shop.order([1, 2, 3], 'busy')
  await shop.order([4], 'quiet')
  expect(await heldGroups(shop)).toBe(2)

  shop.fix()
  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run()
  expect(await heldGroups(shop)).toBe(0)
})

it('the verifier counts a quiet group whose copy has left the DLQ', async () => {
  const shop = openWiredShop()
  await shop.order([1], 'g')
  shop.skip(15 * DAY)
  shop.deadLetters.purge()
  expect(await heldGroups(shop)).toBe(1)
})

it('the verifier counts a group that `discard` has not woken', async () => {
  const shop = openWiredShop()
  const [id] = await shop.order([1, 2], 'g')
  const allow = shop.operator.always(asks('SendMessage'), refused('AccessDenied'))
  await expect(discard(shop.system, { ...WHY, select: { ids: [id] } })).rejects.toThrow()
  allow()
  expect(await shop.listed()).toEqual(['2 parked'])
  expect(await heldGroups(shop)).toBe(1)
})

it('the daily scan reports a hold that the count does not reach in time', async () => {
  const shop = openWiredShop()
  for (let n = 0; n < 20; n++) await shop.order([`no group ${n}`])
  // This group is in the last shard of the GSI.
  await shop.order([1], 'c')
  shop.operator.once(
    asks('Query', '"d#0"'),
    precededBy(() => shop.skip(MINUTE)),
  )
  expect(await heldGroups(shop)).toBe(1)
})
