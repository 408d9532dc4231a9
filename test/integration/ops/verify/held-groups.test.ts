import { describe, expect, it } from 'vitest'
import { discard, pause, redrive } from '../../../../src/ops/index.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, precededBy, refused } from '../../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

async function heldGroups({ system, clock, queue }: WiredShop): Promise<number> {
  return (await runVerifier(system, { until: clock.now() + 9 * MINUTE, queueUrls: [queue.url] })).heldGroups
}

it('the verifier counts each held group once, until it is released', async () => {
  const shop = openWiredShop({ names: ['mail', 'ship'] })
  await shop.order(['no group'])
  expect(await heldGroups(shop)).toBe(0)

  await shop.order([1, 2, 3], 'busy')
  await shop.order([4], 'quiet')
  expect(await heldGroups(shop)).toBe(2)

  shop.fix()
  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run()
  expect(await heldGroups(shop)).toBe(0)
})

it('the verifier counts a quiet group whose copy has left the DLQ', async () => {
  const shop = openWiredShop()
  await shop.order([1], 'g')
  shop.skip(15 * DAY)
  shop.deadLetters.purge()
  expect(await heldGroups(shop)).toBe(1)
})

it('the verifier counts a group that `discard` has not woken', async () => {
  const shop = openWiredShop()
  const [id] = await shop.order([1, 2], 'g')
  const allow = shop.operator.always(asks('SendMessage'), refused('AccessDenied'))
  await expect(discard(shop.system, { ...WHY, select: { ids: [id] } })).rejects.toThrow()
  allow()
  expect(await shop.listed()).toEqual(['2 parked'])
  expect(await heldGroups(shop)).toBe(1)
})

it('the daily scan reports a hold that the count does not reach in time', async () => {
  const shop = openWiredShop()
  for (let n = 0; n < 20; n++) await shop.order([`no group ${n}`])
  // This group is in the last shard of the GSI.
  await shop.order([1], 'c')
  shop.operator.once(
    asks('Query', '"d#0"'),
    precededBy(() => shop.skip(MINUTE)),
  )
  expect(await heldGroups(shop)).toBe(1)
})

describe('a redriven group', () => {
  async function openRedriven(options: Parameters<typeof openWiredShop>[0] = {}) {
    const shop = openWiredShop(options)
    shop.failOnly('pay 0')
    await shop.order(
      Array.from({ length: 12 }, (_, n) => n),
      'g',
    )
    expect(await heldGroups(shop)).toBe(1)
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { all: true } })
    return shop
  }

  async function countsForAnHour(shop: WiredShop): Promise<readonly number[]> {
    const counts = [await heldGroups(shop)]
    for (let n = 0; n < 4; n++) counts.push(await shop.run(15 * MINUTE).then(() => heldGroups(shop)))
    return counts
  }

  it('does not count while it drains under a rate limit', async () => {
    const shop = await openRedriven({ handler: { rateLimit: { runs: 1, perSeconds: 600 } } })
    expect(await countsForAnHour(shop)).toEqual([0, 0, 0, 0, 0])
    expect(shop.done.length).toBeGreaterThan(3)
    expect(shop.done.length).toBeLessThan(12)
  })

  it('does not count while its handler is paused', async () => {
    const shop = await openRedriven()
    await pause(shop.system, { ...WHY, name: 'c/pay' })
    shop.skip(MINUTE)
    expect(await countsForAnHour(shop)).toEqual([0, 0, 0, 0, 0])
    expect(shop.done).toEqual([])
  })

  it('does not count between two invocations that drain it', async () => {
    const shop = await openRedriven()
    shop.skip(HOUR)
    shop.handle = () => shop.skip(20_000)
    await shop.deliver()
    expect(await shop.listed()).toContain('11 parked')
    expect(await heldGroups(shop)).toBe(0)
  })

  it('counts again if its message is lost', async () => {
    const shop = await openRedriven({ handler: { rateLimit: { runs: 1, perSeconds: 600 } } })
    await shop.run(15 * MINUTE)
    shop.queue.purge()
    expect((await countsForAnHour(shop)).at(-1)).toBe(1)
  })

  it('counts again if a later event dies', async () => {
    const shop = await openRedriven()
    shop.handle = (run) => run.event.key === '5' && fail(run)
    await shop.run()
    expect(await heldGroups(shop)).toBe(1)
  })
})
