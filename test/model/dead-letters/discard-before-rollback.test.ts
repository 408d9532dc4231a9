import { expect, it } from 'vitest'
import { discard, redrive } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { ANN, openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

it.each([
  ['is handled after a redrive to the old name', false, ['pay a'], []],
  ['stays a dead letter if the old name has discarded it', true, [], ['a dead']],
])('an event that is retried during a rename and its rollback %s', async (_, discardsEarly, done, listed) => {
  const shop = openWiredShop({ handler: { maxAttempts: 30 } })
  await shop.order(['a'], 'g')
  shop.deploy({ names: ['charge'] })
  await shop.run(MINUTE)
  expect(await shop.listed()).toEqual(['a dead'])
  if (discardsEarly) await discard(shop.system, { ...WHY, select: { handler: 'c/pay' }, retrying: true })

  shop.deploy()
  shop.fix()
  await redrive(shop.system, { ...ANN, select: { handler: 'c/charge' }, as: 'c/pay' })
  await shop.run(HOUR)
  expect(shop.done).toEqual(done)
  expect(await shop.listed()).toEqual(listed)
})
