import { expect, it, vi } from 'vitest'
import { listDeadLetters } from '../../../../src/ops/index.ts'
import { openFailingShop, upTo } from '../../../support/failing-shop.ts'
import { addFaults } from '../../../support/faults.ts'
import { bodyFor } from '../../../support/identity.ts'

it.each([20, 160])('of %i dead letters, each page but the last has a fixed cost', async (total) => {
  const shop = await openFailingShop()
  for (const n of upTo(total)) shop.send(bodyFor({ source: 'shop', key: `k${n}` }))
  await shop.run()
  const [dynamo, sqs] = [addFaults(shop.system.dynamo), addFaults(shop.system.sqs)]
  const sleep = vi.spyOn(shop.system.clock, 'sleep')
  let page = await listDeadLetters(shop.system, { limit: 10 })
  let pages = 1
  for (let before = 0; page.next !== undefined; pages += 1) {
    // At most one query for each shard of dead rows and of letters.
    expect(dynamo.calls.length - before).toBeLessThanOrEqual(16)
    for (const query of dynamo.inputs('QueryCommand') as { Limit: number }[])
      expect(query.Limit).toBeLessThanOrEqual(22)
    expect([sqs.calls, sleep.mock.calls]).toEqual([[], []])
    before = dynamo.calls.length
    page = await listDeadLetters(shop.system, { limit: 10, after: page.next })
  }
  expect(pages).toBe(total / 10)
  expect(sqs.calls.length).toBeLessThanOrEqual(total / 5 + 20)
})
