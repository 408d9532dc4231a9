import { expect, it } from 'vitest'
import { discard } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

it.each([
  ['is handled if the discard waits for the new name', false, ['pay a']],
  ['is dropped if the old name has discarded it', true, []],
])('an event that is retried during a rename and its rollback %s', async (_, discardsEarly, done) => {
  const shop = openWiredShop({ handler: { maxAttempts: 30 } })
  await shop.order(['a'], 'g')
  shop.deploy({ names: ['charge'] })
  await shop.run(MINUTE)
  expect(shop.runs).toContain('charge a')
  if (discardsEarly) await discard(shop.system, { ...WHY, select: { handler: 'c/pay' }, retrying: true })

  shop.deploy()
  shop.fix()
  await shop.run(HOUR)
  expect(shop.done).toEqual(done)
  expect(await shop.listed()).toEqual([])
})
