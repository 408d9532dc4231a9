import { expect, it } from 'vitest'
import { openWiredShop } from '../support/wired-shop.ts'

it.each([1800, 300])(
  'after a deployment that cannot start is rolled back, a group waits for the visibility timeout of %d s',
  async (visibilitySeconds) => {
    const shop = openWiredShop({ visibilitySeconds })
    shop.fix()
    await shop.order(['before'], 'g')
    const visibleAt = shop.clock.now() + visibilitySeconds * 1000
    for (const key of ['first', 'second']) {
      await shop.write({ key, group: 'g' })
      await shop.relayPending()
      // Lambda receives a batch, and the function crashes at start-up.
      shop.queue.receive(10)
      shop.skip(60_000)
    }
    shop.deploy()
    await shop.order(['after'], 'g')
    await shop.order(['other'], 'h')
    await shop.run(visibleAt - 1000 - shop.clock.now())
    expect(shop.runs).toEqual(['pay before', 'pay other'])
    await shop.run(2000)
    expect(shop.runs.slice(2)).toEqual(['pay first', 'pay second', 'pay after'])
  },
)
