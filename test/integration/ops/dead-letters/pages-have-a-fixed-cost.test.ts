import { expect, it, vi } from 'vitest'
import { listDeadLetters } from '../../../../src/ops/index.ts'
import { asks, createWire } from '../../../support/faults/wire.ts'
import { bodyFor } from '../../../support/identity.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

it.each([20, 160])(
  '`listDeadLetters` needs at most 16 DynamoDB requests per page when there are %i dead letters',
  async (total) => {
    const shop = openWiredShop()
    for (const n of upTo(total)) shop.send(bodyFor({ source: 'shop', key: `k${n}` }))
    await shop.run()
    const [dynamo, sqs] = [createWire(), createWire()]
    const system = { ...shop.direct, dynamo: dynamo.tap(shop.direct.dynamo), sqs: sqs.tap(shop.direct.sqs) }
    const sleep = vi.spyOn(system.clock, 'sleep')
    let page = await listDeadLetters(system, { limit: 10 })
    let pages = 1
    for (let before = 0; page.next !== undefined; pages += 1) {
      // At most one query per GSI shard: eight for dead outbox rows, and eight for dead letters in the ledger.
      expect(dynamo.requests.length - before).toBeLessThanOrEqual(16)
      for (const { input } of dynamo.requests.filter(asks('Query')))
        expect(Reflect.get(input, 'Limit')).toBeLessThanOrEqual(22)
      expect(sqs.requests).toEqual([])
      expect(sleep.mock.calls).toEqual([])
      before = dynamo.requests.length
      page = await listDeadLetters(system, { limit: 10, after: page.next })
    }
    expect(pages).toBe(total / 10)
    expect(sqs.requests.length).toBeLessThanOrEqual(total / 5 + 20)
  },
)
