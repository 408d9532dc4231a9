import { describe, expect, it } from 'vitest'
import { findRootCauses } from '../../../../src/console/views/root-causes.ts'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { type OutboxSystem, pause, resume, verify } from '../../../../src/ops/index.ts'
import { readInternalStatus } from '../../../../src/ops/status/status.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'
import { upTo } from '../../../support/up-to.ts'

const down = () => Promise.reject(retryLater({ all: true, reason: 'HTTP 503' }))
const LATE = /on time|at their turn|--repair/
const SENT_BACK = /was paused until .* waiting for the next delivery \(HTTP 503\)/

/** All that `status` and the console's banner say. */
async function saidBy(system: OutboxSystem): Promise<string> {
  const status = await readInternalStatus(system)
  return [...status.concerns, ...status.notes, ...findRootCauses(status)].map(({ text }) => text).join('\n')
}

async function watch(shop: WiredShop, times: number): Promise<readonly string[]> {
  const said: string[] = []
  for (const _ of upTo(times)) {
    await shop.run(5 * MINUTE)
    said.push(await saidBy(shop.system))
  }
  return said
}

describe.each([{}, { rateLimit: { runs: 5, perSeconds: 1 } }])('with the options %j,', (handler) => {
  it('events that wait for two days under `retryLater({ all: true })` are late only if their messages are gone', async () => {
    const shop = openWiredShop({ handler, seed: 1 })
    shop.handle = down
    await shop.order(upTo(6))
    await shop.run(2 * DAY)

    const said = await watch(shop, 12)
    expect(said.join('\n')).not.toMatch(LATE)
    expect(said).toContainEqual(expect.stringMatching(SENT_BACK))
    expect(await verify(shop.system, { onEstimate: () => true })).toMatchObject({ unaccounted: 0 })

    shop.queue.purge()
    await shop.run(HOUR)
    expect(await saidBy(shop.system)).toMatch(LATE)
  })
})

it('`verify` reports no loss during an outage of a week, until the messages are gone', async () => {
  const shop = openWiredShop({ seed: 1 })
  const countLost = async () => (await verify(shop.system, { onEstimate: () => true })).unaccounted
  shop.handle = down
  await shop.order(upTo(3))
  await shop.run(7 * DAY)
  expect(await countLost()).toBe(0)

  shop.queue.purge()
  await shop.run(8 * HOUR)
  expect(await countLost()).toBe(3)
})

it("events are not late while they come back after an operator's long pause", async () => {
  const shop = openWiredShop()
  shop.handle = () => Promise.reject(retryLater({ reason: 'HTTP 503' }))
  await shop.order([1])
  await pause(shop.system, { ...ANN, name: 'c' })
  await shop.run(2 * DAY)
  shop.fix()
  await resume(shop.system, { name: 'c' })
  expect(await saidBy(shop.system)).toMatch(SENT_BACK)

  expect((await watch(shop, 8)).join('\n')).not.toMatch(LATE)
  expect(shop.done).toEqual(['pay 1'])
})

it('a pause that had ended before an event was due does not excuse it', async () => {
  const shop = openWiredShop()
  shop.handle = () => Promise.reject(retryLater({ seconds: 10 * 3600 }))
  await shop.order([1])
  await pause(shop.system, { ...ANN, name: 'c' })
  await shop.run(10 * HOUR - MINUTE)
  await resume(shop.system, { name: 'c' })
  shop.queue.purge()
  await shop.run(8 * MINUTE)
  expect(await saidBy(shop.system)).toMatch(LATE)
})

it("another handler's pause does not excuse an event", async () => {
  const handlers = [on('order.placed', 'mail', () => Promise.reject(retryLater())), on('order.paid', 'book', down)]
  const shop = openWiredShop({ handlers })
  await shop.order([1])
  shop.queue.purge()
  await shop.write({ type: 'order.paid' })
  await shop.run(10 * MINUTE)
  const late = (await readInternalStatus(shop.system)).handlers.map(({ name, late }) => [name, late])
  expect(Object.fromEntries(late)).toEqual({ 'c/book': 0, 'c/mail': 1 })
})

it("a worker's events are late during an outage only once the worker has stopped", async () => {
  const workers = openWiredWorkers()
  await workers.write(...upTo(8).map((data) => ({ data })))
  const worker = workers.start([workers.handler('pay', down)])
  await workers.pass(20 * MINUTE)

  const said: string[] = []
  for (const _ of upTo(8)) {
    await workers.pass(50_000)
    said.push(await workers.answered(saidBy(workers.system)))
  }
  expect(said.join('\n')).not.toMatch(LATE)
  expect(said.join('\n')).toContain('HTTP 503')

  await worker.stop()
  await workers.pass(10 * MINUTE)
  expect(await workers.answered(saidBy(workers.system))).toMatch(LATE)
})
