import { expect, it, vi } from 'vitest'
import { openPage } from './open-page.ts'

it('an order that is placed is shipped', async () => {
  const { aws, open } = await openPage('docs/guides/without-cdk.md')
  const log = vi.spyOn(console, 'log').mockReturnValue()
  await aws.deliverTo((await open('ship-order.ts')).handler)
  await (await open('place-order.ts')).handler({ orderId: 'o-1' })
  await aws.idle()
  expect(log.mock.calls).toEqual([['Ship', { orderId: 'o-1' }]])
})
