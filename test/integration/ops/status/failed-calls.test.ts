import { describe, expect, test } from 'vitest'
import { describeEvent } from '../../../../src/cli/render-event.ts'
import { render } from '../../../../src/cli/report.ts'
import { foldRetries } from '../../../../src/console/views/fold.ts'
import { findRootCauses } from '../../../../src/console/views/root-causes.ts'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { forget, listRetries, type OutboxSystem, redrive, showEvent } from '../../../../src/ops/index.ts'
import { readInternalStatus } from '../../../../src/ops/status/status.ts'
import { simulateLimited } from '../../../lab/bench/simulated/limited-consumer.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const limited = (runs: number, perSeconds: number) => openWiredShop({ handler: { rateLimit: { runs, perSeconds } } })
const down = () => Promise.reject(retryLater({ reason: 'HTTP 503' }))
const concernsOf = async ({ system }: { system: OutboxSystem }): Promise<string[]> =>
  (await readInternalStatus(system)).concerns.flatMap(({ kind, text }) => (kind === 'no-sweeper' ? [] : text))

describe('when a rate-limited handler postpones events,', () => {
  test('`status` reports a problem once the same event is postponed three times', async () => {
    const shop = limited(1, 5)
    shop.handle = down
    await shop.order(upTo(36))
    await shop.run(6.5 * MINUTE)
    expect(await concernsOf(shop)).toEqual([expect.stringMatching(/^c\/pay has 2 waiting events/)])
    await shop.run(4 * MINUTE)
    expect(await concernsOf(shop)).toContainEqual(expect.stringMatching(/^most calls of c\/pay fail.*HTTP 503/))
    const causes = findRootCauses(await readInternalStatus(shop.system))
    expect(causes.find(({ failure }) => failure)).toMatchObject({ mood: 'bad', failure: { text: 'HTTP 503' } })
    shop.fix()
    await shop.run(1.2 * MINUTE)
    expect(await concernsOf(shop)).toEqual([])
    expect((await readInternalStatus(shop.system)).notes).toContainEqual({
      kind: 'put-off',
      text: expect.stringContaining('HTTP 503'),
    })
  })

  test('`status` reports a problem even if the calls are spread over many Lambda instances', async () => {
    const runs = 5
    const verdicts: string[][] = []
    await simulateLimited({ limit: { runs, perSeconds: 1 } }, async ({ send, clock, operated, providerDownFor }) => {
      for (const _ of upTo(180 * runs)) send()
      providerDownFor(12 * MINUTE)
      for (const minutes of [10.5, 1.4]) {
        await clock.sleep(minutes * MINUTE)
        verdicts.push(await concernsOf({ system: operated }))
      }
    })
    const concerns = expect.arrayContaining([
      expect.stringMatching(/^most calls of mail\/send fail.*asked to retry later/),
    ])
    expect(verdicts).toEqual([concerns, concerns])
  })

  test.each([
    ['the default delay', undefined, 1, 14],
    ['20 seconds', 20, 1, 14],
    ['five minutes', 300, 1, 14],
    ['45 seconds, far below the limit', 45, 600, 1],
    ['two minutes, for more events than `status` reads', 120, 6000, 560],
  ])('`status` reports no problem if each event is postponed twice, by %s', async (_, seconds, runs, events) => {
    const shop = limited(runs, 60)
    const calls = new Map<string, number>()
    shop.handle = ({ event: { id } }) => {
      calls.set(id, (calls.get(id) ?? 0) + 1)
      if (calls.get(id) !== 3) throw retryLater({ seconds })
    }
    await shop.order(upTo(events))
    for (const _ of upTo(45)) {
      await shop.run(1.3 * MINUTE)
      expect(await concernsOf(shop)).toEqual([])
    }
    expect(shop.done).toHaveLength(events)
  })

  test.each([4, 6])('`status` reports no problem between the delays of %i quick polls', async (calls) => {
    const shop = limited(1, 5)
    let calledAt = 0
    shop.handle = ({ event }) => {
      calledAt = shop.clock.now()
      if (shop.runs.filter((run) => run === `pay ${event.key}`).length < calls) throw retryLater({ seconds: 1 })
    }
    await shop.order(upTo(12))
    while (shop.done.length < 12) {
      while (shop.clock.now() < calledAt + 3000) await shop.run(500)
      expect(await concernsOf(shop)).toEqual([])
      await shop.run(20_000)
    }
  })

  test('`status` reports a problem once a single delay has lasted ten minutes', async () => {
    const shop = limited(1, 5)
    shop.handle = () => Promise.reject(retryLater({ seconds: 3600 }))
    await shop.order([1])
    await shop.run(9 * MINUTE)
    expect(await concernsOf(shop)).toEqual([])
    await shop.run(2 * MINUTE)
    expect(await concernsOf(shop)).toEqual([expect.stringMatching(/^c\/pay has 1 waiting event/)])
  })

  test('`status` reports a problem at once if the handler passes `all`', async () => {
    const shop = limited(5, 1)
    shop.handle = () => Promise.reject(retryLater({ all: true, reason: 'HTTP 503' }))
    await shop.order(upTo(20))
    expect(await concernsOf(shop)).toEqual([expect.stringMatching(/paused itself.*HTTP 503/)])
    await shop.run(MINUTE)
    for (const _ of upTo(20)) {
      await shop.run(0.6 * MINUTE)
      expect(await concernsOf(shop)).not.toEqual([])
    }
  })

  test.each([2, 40])('`status` reports a problem at the third %i-second delay of one event', async (seconds) => {
    const shop = limited(1, 60)
    shop.handle = () => Promise.reject(retryLater({ seconds }))
    await shop.order(upTo(11))
    await shop.run(21.9 * MINUTE)
    expect(await concernsOf(shop)).toEqual([])
    await shop.run(3 * MINUTE)
    expect(await concernsOf(shop)).toContainEqual(expect.stringMatching(/^most calls/))
  })

  test('the reason for the delay is not stored if `forget` runs concurrently', async () => {
    const shop = limited(1, 60)
    shop.handle = ({ event: { id } }) => forget(shop.system, { id }, { ...WHY, undelivered: true }).then(down)
    await shop.order([1])
    expect(shop.runs.length).toEqual(1)
    expect(shop.inTables('HTTP 503')).toEqual([])
  })

  test('`status`, `list` and `show` name a rejected credential in `ctx.commit` as the cause', async () => {
    const shop = limited(1, 5)
    shop.consumer.always(asks('TransactWriteItems', 'payments'), refused('ExpiredTokenException'))
    shop.handle = ({ ctx }) => ctx.commit([{ Put: { TableName: 'payments', Item: { id: { S: 'a' } } } }])
    const [id] = await shop.order(upTo(50))
    await shop.run(1.5 * MINUTE)
    const reason = expect.stringContaining('ExpiredTokenException (table payments)')
    expect(await concernsOf(shop)).toEqual([reason])
    const { items } = await listRetries(shop.system)
    expect(items.find((one) => one.id === id)).toMatchObject({ reason, attempts: 0, planned: 'turn', putOff: true })
    expect(foldRetries(items)[0]?.first).toMatchObject({ reason, putOff: true })
    const view = await showEvent(shop.system, { id })
    expect(view && render(describeEvent(view), { width: 400, systemFlags: '' })).toEqual(reason)
    expect(shop.rows.items().find(({ pk }) => pk?.S === id)?.['failure']?.S).toMatch(/^waits for its turn/)
  })

  test.each([
    ['one minute', 1],
    ['ten minutes', 10],
  ])('`forget` erases the reason for a delay that was stored %s earlier', async (_, minutes) => {
    const shop = limited(1, 60)
    shop.handle = down
    const [id] = await shop.order(upTo(3))
    shop.fix()
    await shop.run(minutes * MINUTE)
    expect(shop.inTables('HTTP 503')).toEqual([shop.ledgerTable])
    await forget(shop.system, { id }, { ...WHY, undelivered: true })
    expect(shop.inTables('HTTP 503')).toEqual([])
  })

  test('the old reason for the delay is no longer shown after the event is redriven', async () => {
    const shop = limited(1, 60)
    shop.handle = (run) => (shop.runs.length === 1 ? down() : fail(run))
    const [id] = await shop.order([1])
    await shop.run(1.5 * MINUTE)
    await redrive(shop.system, { ...ANN, select: { ids: [id] } })
    await shop.run()
    expect((await listRetries(shop.system)).items).toMatchObject([
      { reason: expect.stringMatching(/^waits for its turn/) },
    ])
  })

  test('the old reason for the delay is no longer shown after the handler commits a page', async () => {
    const shop = limited(1, 60)
    shop.handle = ({ ctx }) => (shop.runs.length === 1 ? down() : ctx.commit([], { next: shop.runs.length }))
    await shop.order([1])
    await shop.run(1.5 * MINUTE)
    expect((await listRetries(shop.system)).items).toMatchObject([
      { pages: 1, reason: expect.stringMatching(/^waits for its turn/) },
    ])
  })
})

test.each([
  ['reports a problem if all calls of one handler fail', 1, [expect.stringMatching(/^most calls of c\/pay fail/)]],
  ['reports no problem if only half the calls of one handler fail', 2, []],
])('when two handlers share a rate limit, `status` %s', async (_, every, expected) => {
  const options = { rateLimit: { name: 'provider', runs: 1, perSeconds: 10 } }
  let calls = 0
  const pay = on('order.placed', 'pay', () => ++calls % every === 0 && Promise.reject(new Error('down')), options)
  const shop = openWiredShop({ handlers: [pay, on('order.seen', 'mail', () => {}, options)] })
  for (const n of upTo(75)) {
    await shop.write({ type: n % 3 === 0 ? 'order.placed' : 'order.seen' })
    await shop.run()
  }
  await shop.run(12 * MINUTE)
  expect(await concernsOf(shop)).toEqual(expected)
})
