import { expect, it } from 'vitest'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { LAST_RELEASE, load } from '../../support/project/released.ts'
import { openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

const loadLastRelease = () => load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts')

/** The requests for one event in each of two groups, and one without a group. */
async function requestsFor(shop: WiredShop, key: string): Promise<string[]> {
  const before = shop.consumer.requests.length
  for (const group of ['g', 'h', undefined]) await shop.write({ key: `${key}-${group}`, group })
  await shop.run()
  const actions = shop.consumer.requests.slice(before).map(({ action }) => action)
  return actions.sort()
}

async function play(deployment: Parameters<WiredShop['deploy']>[0]) {
  const shop = openWiredShop({ names: ['book', 'mail'], canExit: true, ...deployment })
  shop.fix()
  const first = await requestsFor(shop, 'first')
  const warm = await requestsFor(shop, 'warm')
  shop.skip(2 * HOUR)
  const afterIdling = await requestsFor(shop, 'idle')
  shop.deploy()
  const cold = await requestsFor(shop, 'cold')
  expect(shop.done).toHaveLength(24)
  return { first, warm, afterIdling, cold }
}

it('a healthy consumer makes the same requests as in the last release', async () => {
  const released = await play({ api: await loadLastRelease() })
  expect(await play({})).toEqual(released)
})

it('the last release and this version take turns with a retried event, and then a rename repeats nothing', async () => {
  const api = await loadLastRelease()
  const shop = openWiredShop({ names: ['book', 'mail'], handler: { maxAttempts: 100 }, canExit: true })
  shop.failOnly('mail a')
  for (const [n, key] of ['a', 'b', 'c', 'd'].entries()) {
    shop.deploy(n % 2 === 0 ? { api } : {})
    await shop.order([key])
    await shop.run(10 * MINUTE)
  }

  shop.deploy({ names: ['book-load', 'mail'] })
  await shop.run(10 * MINUTE)
  // The last release reads the row of the skipped event as a handled one.
  shop.deploy({ api, names: ['book-load', 'mail'] })
  shop.fix()
  await shop.run(10 * MINUTE)

  expect(shop.done.toSorted()).toEqual(['book', 'mail'].flatMap((name) => [...'abcd'].map((key) => `${name} ${key}`)))
  expect(await shop.listed()).toEqual([])
})
