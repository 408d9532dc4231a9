import { describe, expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { replay, verify } from '../../../../src/ops/index.ts'
import { DAY, HOUR } from '../../../support/durations.ts'
import { ANN, openWiredShop, openWorkingShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const CHECK = { afterSeconds: 0, onEstimate: () => true }

async function backfill(shop: WiredShop, handler: string): Promise<void> {
  const options = { ...ANN, source: 'shop', handlers: [handler], force: true, again: true, onEstimate: () => true }
  expect((await replay(shop.system, options)).replayed).toBeGreaterThan(0)
  await shop.run(HOUR)
}

async function release(shop: WiredShop, deployment: Parameters<WiredShop['deploy']>[0], key: string): Promise<void> {
  shop.deploy(deployment)
  await shop.order([key])
  await shop.run(HOUR)
}

describe('an ignored type gets a handler and a backfill, and ten days later a second handler', () => {
  type Variant = {
    readonly handler?: Parameters<typeof on>[3]
    readonly before?: (shop: WiredShop) => unknown
    readonly after?: (shop: WiredShop) => unknown
  }

  it.each<[string, Variant]>([
    ['the backfill has run the event', {}],
    ['a filter has declined it', { handler: { when: ({ key }) => key !== 'old' } }],
    ['it has become a dead letter', { before: (shop) => shop.failOnly('index old') }],
    ['the first handler is backfilled again', { after: (shop) => backfill(shop, 'c/index') }],
    ['the first handler has been removed', { after: (shop) => release(shop, { names: ['mail'] }, 'last') }],
  ])('nothing is reported or repaired if %s', async (_, { handler = {}, before, after }) => {
    const shop = openWiredShop()
    shop.deploy({ handlers: [on('ping', 'ping', () => {})], ignore: ['order.placed'] })
    shop.fix()
    await shop.order(['old'])
    await shop.run(DAY)
    await release(shop, { names: ['index'], handler }, 'first')
    before?.(shop)
    await backfill(shop, 'c/index')
    await shop.run(10 * DAY)
    await release(shop, { names: ['index', 'mail'], handler }, 'second')
    await after?.(shop)

    expect(await verify(shop.system, { ...CHECK, repair: ANN })).toMatchObject({ unaccounted: 0, repaired: 0 })
    await shop.run(HOUR)
    expect(shop.runs).toContain('mail second')
    expect(shop.runs).not.toContain('mail old')
  })
})

it.each([
  ['has run before', true],
  ['first runs with the replay', false],
])('control: a purged event that was replayed to one handler is reported for another that %s', async (_, hasRun) => {
  const shop = await openWorkingShop({ names: ['index'] })
  await shop.run(HOUR)
  shop.deploy({ names: ['index', 'mail'] })
  if (hasRun) await shop.order(['second'])
  await shop.write({ key: 'purged' })
  await shop.relayPending()
  shop.queue.purge()
  await shop.run(HOUR)

  await backfill(shop, 'c/index')
  expect((await verify(shop.system, CHECK)).events).toMatchObject([{ key: 'purged', handlers: ['c/mail'] }])
})
