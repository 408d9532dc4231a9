import { expect, it } from 'vitest'
import { retryLater } from '../../../../src/consumer/index.ts'
import { type OutboxSystem, pause, redrive, replay, resume, verify } from '../../../../src/ops/index.ts'
import { runVerifier } from '../../../../src/ops/verify/verifier.ts'
import { itemSize } from '../../../../src/transaction/check-transaction.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { otherDestination, passDays, sweep } from '../../../support/setups/aging-shop.ts'
import { ANN, openWorkingShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

/** Runs the verifier once a day, and returns how many lost events it reports on the last one. */
async function verifyDaily(shop: WiredShop, days: number, system: OutboxSystem = shop.system): Promise<number> {
  let unaccounted = 0
  for (let day = 0; day < days; day++) {
    await passDays(shop, 1)
    ;({ unaccounted } = await runVerifier(system, { until: shop.clock.now() + MINUTE, queueUrls: [shop.queue.url] }))
  }
  return unaccounted
}

const lookUpsOf = ({ operator }: WiredShop, id: string): number =>
  operator.requests.filter(({ text }) => text.includes(id)).length

it.each([1, 23])('a row of 1 KB that is sent %i hours after a scan takes at most 4 read units', async (hours) => {
  const shop = await openWorkingShop()
  await verifyDaily(shop, 1)
  shop.skip(hours * HOUR)
  const id = await shop.write({ key: 'k', data: 'x'.repeat(550) })
  await shop.run()
  const row = () => shop.outboxRows.items().find((item) => item['id']?.S === id)
  expect(itemSize(row() ?? {})).toBeLessThanOrEqual(1024)

  let scans = 0
  shop.skip((24 - hours) * HOUR)
  await runVerifier(shop.system, { until: shop.clock.now() + MINUTE, queueUrls: [] })
  for (; row() !== undefined; scans++) await verifyDaily(shop, 1)

  // Both reads are eventually consistent: half a unit for a look-up, and for each 4 KB of a scan.
  expect(scans).toBe(21)
  expect(scans / 8 + lookUpsOf(shop, id) / 2).toBeLessThanOrEqual(4)
})

it('`verify` still looks up the events that the verifier leaves out', async () => {
  const shop = await openWorkingShop()
  await verifyDaily(shop, 10)
  expect(await verify(shop.system, { onEstimate: () => true })).toMatchObject({ ok: true, checked: 1 })
})

/** Each leaves an event's message in the queue on day 10, while the verifier runs every day. */
const QUEUED_ON_DAY_10: Record<string, (shop: WiredShop) => Promise<unknown>> = {
  'a paused event': async (shop) => {
    await pause(shop.direct, { name: 'c', ...WHY })
    await shop.write({ key: 'k' })
    await shop.relayPending()
    expect(await verifyDaily(shop, 10)).toBe(0)
    await resume(shop.direct, { name: 'c' })
  },
  'a redriven dead letter': async (shop) => {
    shop.failOnly('pay k')
    await shop.order(['k'])
    expect(await verifyDaily(shop, 10)).toBe(0)
    shop.fix()
    await redrive(shop.direct, { ...ANN, select: { all: true } })
  },
  'the retry of a replayed event': async (shop) => {
    expect(await verifyDaily(shop, 10)).toBe(0)
    shop.handle = () => Promise.reject(retryLater({ seconds: 60 }))
    await replay(shop.direct, { source: 'shop', handlers: ['c/pay'], onEstimate: () => true, ...ANN })
    await shop.run()
    shop.fix()
  },
}

it.each(Object.entries(QUEUED_ON_DAY_10))('the verifier finds %s that is purged on day 10', async (_, play) => {
  const shop = await openWorkingShop()
  await play(shop)
  shop.queue.purge()
  expect(await verifyDaily(shop, 1)).toBe(1)
  expect(await verifyDaily(shop, 2)).toBe(1)
})

it.each(Object.entries(QUEUED_ON_DAY_10))('the verifier does not report %s that runs on day 10', async (_, play) => {
  const shop = await openWorkingShop()
  await play(shop)
  await shop.run(HOUR)
  expect(await verifyDaily(shop, 2)).toBe(0)
})

/** Loses the retry of a new event, and returns that event's id. */
async function loseRetry(shop: WiredShop): Promise<string> {
  shop.handle = () => Promise.reject(retryLater({ seconds: 60 }))
  const id = await shop.write({ key: 'retried' })
  await shop.run()
  shop.queue.purge()
  shop.fix()
  return id
}

it('the verifier finds the lost retry of a new event without looking up older events', async () => {
  const shop = await openWorkingShop()
  const old = await shop.write({ key: 'old' })
  await shop.run()
  await verifyDaily(shop, 7)
  const before = lookUpsOf(shop, old)

  await loseRetry(shop)
  expect(await verifyDaily(shop, 3)).toBe(1)
  expect(lookUpsOf(shop, old)).toBe(before)
})

it.each([true, false])(
  'later events are looked up for days only until a lost retry is accepted: %s',
  async (accepts) => {
    const shop = await openWorkingShop()
    await loseRetry(shop)
    const later = await shop.write({ key: 'later' })
    await shop.run()
    expect(await verifyDaily(shop, 1)).toBe(1)

    if (accepts) await verify(shop.direct, { accept: WHY, onEstimate: () => true })
    await verifyDaily(shop, 6)
    const before = lookUpsOf(shop, later)
    expect(await verifyDaily(shop, 3)).toBe(accepts ? 0 : 1)
    expect(lookUpsOf(shop, later) - before).toBe(accepts ? 0 : 3)
  },
)

it('the verifier finds a replayed event of four days ago, whose run has crashed before a purge', async () => {
  const shop = await openWorkingShop()
  expect(await verifyDaily(shop, 4)).toBe(0)
  shop.handle = async () => shop.crash()
  await replay(shop.direct, { source: 'shop', handlers: ['c/pay'], onEstimate: () => true, ...ANN })
  await shop.deliver()
  shop.queue.purge()
  shop.fix()
  expect(await verifyDaily(shop, 1)).toBe(1)
})

it('the verifier does not report a paused event whose group was blocked until just before the pause', async () => {
  const shop = await openWorkingShop()
  shop.handle = () => Promise.reject(retryLater({ seconds: 2 * 86_400 }))
  await shop.order(['slow'], 'g')
  shop.skip(HOUR)
  await shop.order(['next'], 'g')
  expect(await verifyDaily(shop, 2)).toBe(0)

  shop.fix()
  await shop.deliver(1)
  await pause(shop.direct, { name: 'c', ...WHY })
  expect(shop.done).toEqual(['pay first', 'pay slow'])
  expect(await verifyDaily(shop, 8)).toBe(0)
})

async function lose(shop: WiredShop): Promise<string> {
  const id = await shop.write({ key: 'lost' })
  await shop.relayPending()
  shop.queue.purge()
  return id
}

it('the verifier finds an old loss once IAM no longer denies its look-up', async () => {
  const shop = await openWorkingShop()
  const id = await lose(shop)
  const end = shop.operator.always(asks('Query', id), refused('AccessDeniedException'))
  expect(await verifyDaily(shop, 10)).toBe(0)
  end()
  expect(await verifyDaily(shop, 1)).toBe(1)
})

it('the verifier finds an old loss of a consumer that it did not know before', async () => {
  const shop = await openWorkingShop()
  await lose(shop)
  expect(await verifyDaily(shop, 10, { ...shop.system, consumers: [] })).toBe(0)
  expect(await verifyDaily(shop, 1)).toBe(1)
})

it('the verifier finds an old loss of a consumer that it did not know in the middle of a scan', async () => {
  const shop = await openWorkingShop()
  await lose(shop)
  await passDays(shop, 10)
  await runVerifier(shop.system, { until: shop.clock.now(), queueUrls: [] })
  await runVerifier({ ...shop.system, consumers: [] }, { until: shop.clock.now() + MINUTE, queueUrls: [] })
  expect(await verifyDaily(shop, 1)).toBe(1)
})

it('the verifier finds an old event that a handler has missed, once its long canary is rolled back', async () => {
  const shop = await openWorkingShop()
  shop.skip(HOUR)
  shop.deploy({ names: ['pay', 'mail'] })
  await shop.order(['both'])
  shop.deploy()
  await shop.order(['missed'])
  shop.deploy({ names: ['pay', 'mail'] })
  expect(await verifyDaily(shop, 10)).toBe(0)

  shop.deploy()
  await shop.order(['later'])
  expect(await verifyDaily(shop, 1)).toBe(2)
})

it('the verifier finds an old event that a rollback has routed past the consumer, once the route is back', async () => {
  const shop = await openWorkingShop()
  shop.skip(HOUR)
  shop.deploy({ names: ['pay', 'mail'] })
  await shop.order(['both'])
  shop.deploy()
  await shop.write({ key: 'bypassed' })
  await sweep(shop, { routes: [{ to: otherDestination(shop, { name: 'bus' }) }] })
  shop.skip(3 * HOUR)
  await shop.order(['missed'])
  expect(await verifyDaily(shop, 10)).toBe(1)

  await sweep(shop)
  expect(await verifyDaily(shop, 1)).toBe(2)
})
