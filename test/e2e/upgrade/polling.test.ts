import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { load } from '../../support/project/released.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

describe.each([
  ['0.4.0', '0.4.0'],
  ['0.4.0', 'main'],
  ['0.5.0', 'main'],
  ['main', 'main'],
] as const)('with a consumer of version %s, `status` of version %s', (consumer, cli) => {
  it.each([{}, { seconds: 45 }])(
    'has no concern if each event under a rate limit succeeds at its third call, after retryLater(%j)',
    async (delay) => {
      const api = await load(consumer, 'src/index.ts', 'src/consumer/index.ts')
      const { readStatus } = await load(cli, 'src/ops/index.ts')
      const shop = openWiredShop({ api, handler: { rateLimit: { runs: 1, perSeconds: 10 } } })
      shop.handle = ({ event }) => {
        if (shop.runs.filter((run) => run === `pay ${event.key}`).length < 3) throw api.retryLater(delay)
      }
      // Without the outbox table, `status` expects no sweeper.
      const { outboxTable: _, ...system } = shop.system
      await shop.order(upTo(30))
      for (const minute of upTo(20)) {
        await shop.run(MINUTE)
        expect((await readStatus(system)).concerns, `minute ${minute}`).toEqual([])
      }
      expect(shop.done).toHaveLength(30)
    },
  )
})
