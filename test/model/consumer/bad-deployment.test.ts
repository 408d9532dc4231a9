import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { createTraffic } from '../../support/setups/traffic.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
import { seeds } from '../runs.ts'

describe.each(seeds(5))('if a deployment cannot start, and is rolled back after two minutes (seed %d),', (seed) => {
  it.each([1800, 300])('its groups wait for the visibility timeout of %d s', async (visibilitySeconds) => {
    const shop = openWiredShop({ visibilitySeconds, seed })
    const traffic = createTraffic(shop)
    const begin = shop.clock.now() + MINUTE
    const crashAtStartUp = async (ms = 0): Promise<void> => {
      await shop.relayPending()
      shop.queue.receive(10)
      shop.skip(ms)
    }
    await traffic.writeUntil(begin, 10_000, ['a', 'b', 'idle meanwhile'])
    await traffic.writeUntil(begin + 2 * MINUTE, 10_000, ['a', 'b'], crashAtStartUp)
    shop.deploy()
    await traffic.writeUntil(begin + 8 * MINUTE, 10_000, ['a', 'b', 'idle meanwhile'])
    await shop.run(30 * MINUTE)
    const late = traffic.lateEvents()
    expect(new Set(late.map(({ group }) => group))).toEqual(new Set(['a', 'b']))
    expect(Math.max(...late.map(({ at, handledAt }) => handledAt - at)) / 1000).toBeCloseTo(visibilitySeconds, 0)
  })
})
