import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, test } from 'vitest'
import { describeStatus } from '../../../../src/cli/commands/status.ts'
import { describeEvent } from '../../../../src/cli/render-event.ts'
import { type Block, render } from '../../../../src/cli/report.ts'
import { foldRetries } from '../../../../src/console/views/fold.ts'
import { findRootCauses } from '../../../../src/console/views/root-causes.ts'
import { on, retryLater } from '../../../../src/consumer/index.ts'
import { listRetries, pause, redrive, showEvent, verify } from '../../../../src/ops/index.ts'
import { longQueueNotices } from '../../../../src/ops/pause/in-flight.ts'
import { readInternalStatus } from '../../../../src/ops/status/status.ts'
import { heartbeatUpdate } from '../../../../src/table/heartbeat.ts'
import { routesHash, routesUpdate } from '../../../../src/table/stored-routes.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

type Options = NonNullable<Parameters<typeof openWiredShop>[0]>

const PER_MINUTE = { runs: 1, perSeconds: 60 }
const PER_DAY = { runs: 1, perSeconds: 86_400 }
const textOf = (block: Block) => render(block, { width: 400, systemFlags: '' })

/** Returns the status and its rendered text. It drops the `no-sweeper` warning, because these tests run no sweeper. */
async function statusOf(shop: WiredShop) {
  const status = await readInternalStatus(shop.system)
  const concerns = status.concerns.filter(({ kind }) => kind !== 'no-sweeper')
  return { ...status, concerns, text: textOf(describeStatus({ ...status, concerns }, undefined)) }
}

const limited = (rateLimit: NonNullable<Options['handler']>['rateLimit'] & object, options: Options = {}) =>
  openWiredShop({ handler: { rateLimit, maxAttempts: 10 }, ...options })

describe('`status` for a failing, rate-limited handler', () => {
  test('reports a problem once five calls have failed', async () => {
    const shop = limited(PER_MINUTE)
    const [id] = await shop.order(upTo(30))
    await shop.run(2.5 * MINUTE)
    expect(await statusOf(shop)).toMatchObject({
      concerns: [],
      text: expect.stringMatching(/None is overdue yet.\n[^!]*\nc\/pay: 3 events have failed, .*: Error: refused/),
    })
    await shop.run(2 * MINUTE)
    for (const _ of upTo(5)) {
      expect((await statusOf(shop)).concerns).toMatchObject([
        { kind: 'retrying', text: expect.stringMatching(/^most calls of c\/pay fail.*Error: refused/) },
      ])
      await shop.run(4.1 * MINUTE)
    }
    expect(findRootCauses(await statusOf(shop))).toMatchObject([
      { mood: 'bad', failure: { text: expect.stringMatching(/^Error: refused/) } },
    ])
    const { items } = await listRetries(shop.system)
    expect(foldRetries(items)[0]?.first.reason).toMatch(/^Error: refused/)
    expect(items.find((one) => one.id === id)).toMatchObject({ turn: PER_MINUTE, reason: 'Error: refused "secret-1!"' })
    expect(items.filter(({ planned }) => planned === 'turn')).toHaveLength(30 - shop.runs.length)
    const view = await showEvent(shop.system, { id })
    expect(view && textOf(describeEvent(view))).toMatch(/c\/pay\n +failed +Error: refused.*\n +status +waiting/)
  })

  test('reports a problem only if most of the recent calls have failed', async () => {
    const shop = limited(PER_MINUTE)
    shop.handle = (run) => Number(run.event.key) % 5 === 0 && fail(run)
    await shop.order(upTo(60))
    for (const _ of upTo(8)) {
      await shop.run(5 * MINUTE)
      expect((await statusOf(shop)).concerns).toEqual([])
    }
    expect((await statusOf(shop)).planned).toMatchObject([{ failed: { count: 7, isMost: false } }])

    // Changing the rate limit reschedules every waiting event. That must not make old failures look recent.
    shop.deploy({ handler: { rateLimit: { runs: 1, perSeconds: 61 }, maxAttempts: 10 } })
    await shop.run(7 * MINUTE)
    expect((await statusOf(shop)).concerns).toEqual([])

    shop.handle = fail
    await shop.run(6 * MINUTE)
    expect((await statusOf(shop)).concerns).toMatchObject([{ kind: 'retrying' }])
    await pause(shop.system, { ...WHY, name: 'c/pay' })
    expect(await statusOf(shop)).toMatchObject({
      concerns: [{ kind: 'paused' }],
      text: expect.stringMatching(/Error: refused/),
    })
  })

  test('adds up the failures of all keys of a per-key rate limit', async () => {
    const shop = limited({ ...PER_MINUTE, key: ({ key }) => Number(key) % 10 })
    shop.handle = (run) => Number(run.event.key) % 7 === 0 && fail(run)
    await shop.order(upTo(100))
    await shop.run(5 * MINUTE)
    expect(await statusOf(shop)).toMatchObject({ concerns: [], planned: [{ failed: { count: 7 } }] })
    shop.handle = fail
    await shop.run(2 * MINUTE)
    expect((await statusOf(shop)).concerns).toMatchObject([{ kind: 'retrying' }])
  })

  test('adds up the failures of handlers that share one rate limit', async () => {
    const shop = limited({ ...PER_MINUTE, name: 'provider' }, { names: ['a', 'b', 'c'] })
    await shop.order(upTo(10))
    await shop.run(8 * MINUTE)
    expect((await statusOf(shop)).concerns.map(({ kind }) => kind)).toContain('retrying')
  })

  test("still shows the error message after an event's third attempt", async () => {
    const shop = limited(PER_MINUTE)
    await shop.order(upTo(3))
    await shop.run(11 * MINUTE)
    expect((await statusOf(shop)).handlers).toMatchObject([
      { waiting: 2, failure: expect.stringMatching(/^Error: ref/) },
    ])
  })

  test('counts process crashes as failures', async () => {
    const shop = limited({ runs: 1, perSeconds: 600 })
    shop.fix()
    await shop.order(upTo(30))
    shop.handle = () => shop.crash()
    await shop.run(2 * HOUR)
    expect((await statusOf(shop)).concerns.map(({ text }) => text).join()).toMatch(/most calls.*the process crashed/)
  })

  test('reports a problem once `retryLater` is thrown three times for the same event', async () => {
    const shop = limited(PER_MINUTE)
    shop.handle = () => Promise.reject(retryLater())
    await shop.order(upTo(20))
    await shop.run(10 * MINUTE)
    expect((await statusOf(shop)).text).toMatch(/None is overdue yet.\n[^!]*\nc\/pay has put off 10 events/)
    await shop.run(29 * MINUTE)
    expect((await statusOf(shop)).concerns).toEqual([])
    while (shop.runs.length <= 40) await shop.run(MINUTE)
    expect((await statusOf(shop)).concerns).toContainEqual(expect.objectContaining({ kind: 'retrying' }))
  })
})

describe('the `status` warning that a backlog will outlast SQS retention', () => {
  const TOO_LATE = [{ kind: 'queue', text: expect.stringMatching(/at least 2 events become dead letters/) }]

  test('is not shown if the handler has a `when` filter that might skip the queued events', async () => {
    const when = ({ key }: { key?: string | undefined }): boolean => Number(key) < 3
    const handler = { rateLimit: { runs: 1, perSeconds: 3600 }, when }
    const shop = openWiredShop({ handler, retentionSeconds: 14 * 3600 })
    shop.fix()
    await shop.order(upTo(15), 'g')
    expect((await statusOf(shop)).concerns).toEqual([])
  })

  test.each([
    ['without groups', undefined, true],
    ['in a standard queue', undefined, false],
    ['in a group', 'g', true],
  ])('is shown for events %s', async (_, group, fifo) => {
    // Use a retention of 14 hours instead of 14 days, which would need 24 times as many simulated deliveries.
    const shop = limited({ runs: 1, perSeconds: 3600 }, { fifo, retentionSeconds: 14 * 3600 })
    shop.fix()
    await shop.order(upTo(15), group)
    expect((await statusOf(shop)).concerns).toMatchObject(TOO_LATE)
    await shop.run(5 * HOUR)
    expect((await statusOf(shop)).concerns).toMatchObject(TOO_LATE)
    await shop.run(8.9 * HOUR)
    expect(await shop.listed()).toEqual(['14 dead', group === undefined ? '15 dead' : '15 parked'])
  })

  test.each([
    ['ungrouped', undefined],
    ['grouped', 'g'],
  ])('is shown only once the %s events need more than 14 days at the allowed rate', async (_, group) => {
    const shop = limited(PER_DAY)
    shop.fix()
    await shop.order(upTo(13), group)
    expect((await statusOf(shop)).concerns).toEqual([])
    await shop.order([14, 15], group)
    expect((await statusOf(shop)).concerns).toMatchObject(TOO_LATE)
  })

  test("measures a message's age from when it was sent, not from when it was first received", async () => {
    const shop = limited(PER_DAY)
    shop.fix()
    for (const key of upTo(5)) await shop.write({ key: String(key) })
    await shop.relayPending()
    shop.skip(11 * DAY)
    await shop.run()
    expect((await statusOf(shop)).concerns).toMatchObject(TOO_LATE)
  })

  test("measures a redriven message's age from the redrive, not from the original send", async () => {
    const shop = openWiredShop()
    const ids = await shop.order(upTo(5))
    shop.skip(12 * DAY)
    shop.deploy({ handler: { rateLimit: PER_DAY } })
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { ids } })
    await shop.run()
    expect(await statusOf(shop)).toMatchObject({ concerns: [], limits: [{ backlog: 4 }] })
  })

  test('ignores event types that the rate-limited handler does not subscribe to', async () => {
    const handlers = [on('order.placed', 'pay', () => {}, { rateLimit: PER_DAY }), on('order.seen', 'log', () => {})]
    const shop = openWiredShop({ handlers })
    await shop.order(upTo(3), 'g')
    for (const _ of upTo(20)) await shop.write({ type: 'order.seen', group: 'g' })
    await shop.run()
    expect(await statusOf(shop)).toMatchObject({ concerns: [], limits: [{ backlog: 2, bound: 'at most' }] })
    await shop.order(upTo(15).slice(3), 'g')
    expect((await statusOf(shop)).concerns).toMatchObject(TOO_LATE)
  })

  test('is downgraded to a note if a per-key rate limit may let the events run sooner', async () => {
    const shop = limited({ ...PER_DAY, key: ({ key }) => Math.floor(Number(key) / 2) })
    shop.fix()
    await shop.order(upTo(30), 'g')
    expect(await statusOf(shop)).toMatchObject({ concerns: [], text: expect.stringMatching(/would then become dead/) })
  })

  test('is not predicted from the messages of a paused handler', async () => {
    const pay = on('order.placed', 'pay', () => {}, { rateLimit: { runs: 1, perSeconds: 3600 } })
    const shop = openWiredShop({ handlers: [pay, on('order.seen', 'log', () => {})] })
    await pause(shop.system, { name: 'c/log', ...WHY })
    for (const _ of upTo(400)) await shop.write({ type: 'order.seen', group: 'g' })
    await shop.order(upTo(3))

    const { text } = await statusOf(shop)
    expect(text).toMatch(/c\/pay has 2 events waiting .* Its queue has 402 messages/)
    expect(text).not.toMatch(/become dead letters/)
  })
})

describe('the table of rate limits that `status` prints', () => {
  test('shows the size and estimated end time of a four-hour backlog', async () => {
    const shop = limited({ runs: 1, perSeconds: 600 })
    shop.fix()
    for (const group of ['a', 'b'])
      await shop.order(
        upTo(15).map((n) => `${group}${n}`),
        group,
      )
    await shop.run(HOUR)
    const { concerns, text, limits } = await statusOf(shop)
    expect(concerns).toEqual([])
    expect(text).toMatch(/c\/pay +│ 1 run in 10 min +│ 24 +│ in 4 h \d+ min/)
    expect(text.match(/\d\d:\d\d:\d\dZ/g)).toHaveLength(2)
    await shop.run((limits?.[0]?.endAt ?? 0) - MINUTE - shop.clock.now())
    expect(shop.done).toHaveLength(29)
    await shop.run(2 * MINUTE)
    expect((await statusOf(shop)).limits).toEqual([{ name: 'c/pay', limit: expect.anything(), backlog: 0 }])
  })

  test("counts the handler's unsent outbox events as part of the backlog", async () => {
    const shop = limited(PER_MINUTE)
    shop.fix()
    await shop.order(upTo(5))
    for (const n of upTo(12)) await shop.write({ type: n % 2 ? 'order.placed' : 'order.seen' })
    const { limits, text } = await statusOf(shop)
    expect(limits).toMatchObject([{ backlog: 10, pending: 6, bound: 'at most' }])
    expect(text).toMatch(/at most 10 +│ in at most 10 min [23]\d s/)
  })

  test('counts queued events that the consumer has not received yet as part of the backlog', async () => {
    const shop = limited(PER_MINUTE)
    shop.fix()
    await shop.order([0])
    for (const _ of upTo(10)) await shop.write({})
    await shop.relayPending()
    expect((await statusOf(shop)).text).toMatch(/1 run in 1 min +│ 10 +│ in 10 min 30 s/)
    shop.deploy({ handler: {} })
    shop.skip(1000)
    await shop.run()
    expect((await statusOf(shop)).limits).toBeUndefined()
  })
})

test('`status` reports unsent events that match no route', async () => {
  const shop = openWiredShop()
  const { dynamo, outboxTable } = shop.direct
  const routes = [{ source: ['shop'], type: ['order.placed'], to: [] }]
  const beat = { at: shop.clock.now() + HOUR, pending: 0, oldestPendingMs: 0, routesHash: routesHash(routes) }
  for (const input of [routesUpdate(outboxTable, routes), heartbeatUpdate(outboxTable, 'us-east-1', beat)])
    await dynamo.send(new UpdateItemCommand(input))
  await shop.write({})
  expect((await statusOf(shop)).text).not.toContain('No route')
  await shop.write({ type: 'order.lost', group: 'g' })
  await shop.write({ source: 'a/b' })
  expect(await statusOf(shop)).toMatchObject({ concerns: [], notes: [{ kind: 'no-route' }, { kind: 'no-route' }] })
  shop.skip(5 * MINUTE)
  const [overdue] = (await statusOf(shop)).concerns
  expect(overdue?.text).toMatch(/overdue.*No route takes.* order.lost of shop/)
  expect(overdue?.text).toContain('order.placed of a/b')
})

test('after a queue purge, the `verify` command that `status` suggests recovers every event', async () => {
  const shop = limited(PER_MINUTE)
  shop.fix()
  await shop.order(upTo(5))
  shop.queue.purge()
  shop.skip(10 * MINUTE)
  const [late] = (await statusOf(shop)).concerns
  const [, seconds] = /`verify` with --after-seconds (\d+) --repair/.exec(late?.text ?? '') ?? []
  await verify(shop.system, { afterSeconds: Number(seconds), repair: ANN, onEstimate: () => true })
  await shop.run(HOUR)
  expect(shop.done).toHaveLength(5)
})

test.each([
  ['does not warn about a FIFO queue of fewer than 60,000 messages', 'q.fifo', 59_000, 999, 0],
  ['warns about a FIFO queue of 60,000 messages, half the SQS limit', 'q.fifo', 59_000, 1000, 1],
  ['does not warn about a FIFO queue whose 60,000 messages are all in flight', 'q.fifo', 0, 60_000, 0],
  ['does not warn about a long standard queue', 'q', 200_000, 1000, 0],
])('the queue-length check of `status` %s', (_, queueUrl, visible, inFlight, notes) => {
  expect([...longQueueNotices({ consumers: [{ name: 'c', queue: { queueUrl, visible, inFlight } }] })]).toHaveLength(
    notes,
  )
})

test('`status` names `doctor` for a queue of unknown age only while nothing is in flight', async () => {
  const shop = openWiredShop()
  for (const body of ['a', 'b']) shop.send(body)
  expect((await statusOf(shop)).text).toContain('None is in flight. If that lasts, run `doctor`')
  shop.queue.receive(1)
  expect((await statusOf(shop)).text).not.toContain('doctor')
})
