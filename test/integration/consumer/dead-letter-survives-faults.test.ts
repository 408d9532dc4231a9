import { describe, expect, it } from 'vitest'
import { createLedger, retryLater } from '../../../src/consumer/index.ts'
import { discard, listRetries, pause, redrive, replay, resume } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, atEachRequest, followedBy, refused, unanswered, type WireFault } from '../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, type Run, type WiredShop } from '../../support/setups/wired-shop.ts'

const ALL = { ...ANN, select: { all: true } } as const
const followUp = ({ event, ctx }: Run) =>
  event.key === undefined || ctx.commit([], { events: [{ source: 'shop', type: 'order.placed', data: 'effect' }] })
const effects = ({ outboxRows }: WiredShop) =>
  outboxRows.items().filter(({ body }) => body?.S?.includes('effect')).length
const expiresInDays = (shop: WiredShop, id: string) =>
  Math.round((Number(shop.rows.get(id, 'c/pay')?.['expires']?.N) * 1000 - shop.clock.now()) / DAY)

describe.each<[string, (shop: WiredShop) => WireFault]>([
  ['fails', () => refused()],
  ['is throttled', () => refused('ThrottlingException')],
  ['loses its response', () => unanswered],
  ['is followed by a crash', (shop) => followedBy(shop.crash)],
])('even if any one AWS request %s,', (_, fault) => {
  const story = (open: () => Promise<WiredShop>, check: (shop: WiredShop, where: string) => Promise<void>) =>
    atEachRequest(
      open,
      (shop) => shop.consumer,
      (shop) => shop.run(HOUR),
      async (shop, match, where) => {
        shop.consumer.once(match, fault(shop))
        await shop.run(2 * HOUR)
        expect(shop.queue.depth(), where).toMatchObject({ visible: 0, invisible: 0 })
        await check(shop, where)
      },
    )

  it('an event that keeps failing is dead-lettered', () =>
    story(
      async () => {
        const shop = openWiredShop({ handler: { maxAttempts: 2 } })
        shop.handle = (run) => run.event.key === '1' && fail(run)
        for (const key of ['1', '2']) await shop.write({ key, group: 'g' })
        return shop
      },
      async (shop, where) => {
        expect(shop.runs, where).toEqual(shop.runs.toSorted())
        expect(shop.done, where).toEqual([])
        expect(shop.deadLetters.depth().visible, where).toBeGreaterThan(0)
        shop.deadLetters.purge()
        expect(await shop.listed(), where).toEqual(['1 dead', '2 parked'])
        expect(
          shop.rows.items().filter(({ status }) => status?.S === 'dead'),
          where,
        ).toHaveLength(1)
      },
    ))

  it('a redriven event commits its writes exactly once', () =>
    story(
      async () => {
        const shop = openWiredShop()
        await shop.order([1])
        shop.handle = followUp
        await redrive(shop.system, ALL)
        return shop
      },
      async (shop, where) => {
        expect(effects(shop), where).toEqual(1)
        expect(await shop.listed(), where).toEqual([])
        // The ledger still contains the error message from before the redrive. Only `forget` erases it.
        expect(shop.search('secret-1'), where).toEqual(['outbox', 'ledger-c'])
        expect(
          shop.rows.items().filter(({ data, openShard }) => data ?? openShard),
          where,
        ).toEqual([])
        const own = shop.rows.items().filter(({ sk }) => sk?.S?.includes('c/pay'))
        expect(Math.max(...own.map(({ expires }) => Number(expires?.N ?? 0))) * 1000, where).toBeLessThan(
          shop.clock.now() + 40 * DAY,
        )
      },
    ))

  it('a DLQ redrive clears the dead letter of a newly ignored event type', () =>
    story(
      async () => {
        const shop = openWiredShop()
        await shop.write({ key: '1', type: 'order.paid' })
        await shop.run(HOUR)
        shop.deploy({ ignore: ['order.paid'] })
        shop.moveCopies()
        return shop
      },
      async (shop, where) => expect(await shop.listed(), where).toEqual([]),
    ))

  it('`retryLater` does not count as a failed attempt', () =>
    story(
      async () => {
        const shop = openWiredShop()
        shop.handle = () => shop.runs.length > 2 || Promise.reject(retryLater({ seconds: 30, all: true }))
        await shop.write({ key: '1' })
        return shop
      },
      async (shop, where) => {
        expect(shop.done.at(-1), where).toEqual('pay 1')
        expect(await shop.listed(), where).toEqual([])
      },
    ))
})

const keepingOneDay = ({ direct, clock }: WiredShop) =>
  createLedger({ client: direct.dynamo, tableName: 'ledger-c', clock, keepDays: 1 })

it("an event's ledger row does not expire during a long `retryLater` delay", async () => {
  const shop = openWiredShop()
  shop.deploy({ ledger: keepingOneDay(shop) })
  shop.handle = () => Promise.reject(retryLater({ seconds: 10 * 86_400 }))
  const [id] = await shop.order([1])
  expect(expiresInDays(shop, id)).toBe(11)
})

describe('the ledger row of a dead letter', () => {
  it.each([
    ['fails again and is retried', fail],
    ['is postponed by `retryLater`', () => Promise.reject(retryLater({ seconds: 10 * 86_400 }))],
    ['crashes the process', undefined],
  ])('does not expire if the redriven event %s', async (_, handle) => {
    const shop = openWiredShop()
    const [id] = await shop.order([1])
    shop.deploy({ handler: { maxAttempts: 8 }, ledger: keepingOneDay(shop) })
    shop.handle = handle ?? shop.crash
    await redrive(shop.system, ALL)
    await shop.run()
    expect(shop.runs.length).toEqual(2)
    expect(expiresInDays(shop, id) > 3650).toEqual(true)
  })
})

it('an event is listed as retrying after its handler has crashed the process twice', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 8 } })
  shop.handle = shop.crash
  await shop.order([1])
  await shop.run(70_000)
  expect(shop.runs.length).toEqual(2)
  expect((await listRetries(shop.system)).items.length).toEqual(1)
})

describe('follow-up events during a replay', () => {
  const REPLAY = { ...ANN, source: 'shop', group: 'g', consumer: 'c', handlers: ['c/pay'], again: true }

  it('are not written again, even if the replay fails and is redriven', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 2 } })
    shop.handle = followUp
    await shop.order([1], 'g')
    shop.handle = fail
    await replay(shop.system, REPLAY)
    await shop.run(HOUR)
    shop.handle = followUp
    await redrive(shop.system, ALL)
    await shop.run(HOUR)
    expect(shop.done.filter((run) => run === 'pay 1').length).toEqual(2)
    expect(effects(shop)).toEqual(1)
  })

  it('are written again with the `withEvents` option, even if the replay fails and is redriven', async () => {
    const shop = openWiredShop()
    shop.handle = followUp
    await shop.order([1], 'g')
    shop.handle = fail
    await replay(shop.system, { ...REPLAY, withEvents: true })
    await shop.run(HOUR)
    shop.handle = followUp
    await redrive(shop.system, ALL)
    await shop.run(HOUR)
    expect(effects(shop)).toBe(2)
  })

  it('are written when the `withDiscarded` option replays a discarded event', async () => {
    const shop = openWiredShop()
    await shop.order([1], 'g')
    await discard(shop.system, { ...ALL, reason: 'a test' })
    shop.handle = followUp
    await replay(shop.system, { ...REPLAY, withDiscarded: true })
    await shop.run(HOUR)
    expect(effects(shop)).toBe(1)
  })

  it('are written if the handler had never succeeded for that event', async () => {
    const shop = openWiredShop({ handler: { onDeadLetter: 'continue' } })
    await shop.order([1], 'g')
    shop.handle = followUp
    await replay(shop.system, REPLAY)
    await shop.run(HOUR)
    expect(effects(shop)).toBe(1)
  })
})

it('each handler keeps its own idempotency key across retries, redrives and replays', async () => {
  const shop = openWiredShop({ names: ['mail', 'pay'], handler: { maxAttempts: 2 } })
  const keys = new Set<string>()
  shop.handle = (run) => keys.add(run.ctx.idempotencyKey) && (run.ctx.redriven || fail(run))
  await shop.order([1], 'g')
  await shop.run(HOUR)
  await redrive(shop.system, ALL)
  await shop.run(HOUR)
  await replay(shop.system, { ...ANN, source: 'shop', group: 'g', consumer: 'c', handlers: ['c/pay'] })
  await shop.run(HOUR)
  expect(shop.runs.length).toEqual(7)
  expect(keys.size).toEqual(2)
})

describe('pausing a handler', () => {
  const PAY = { ...ANN, name: 'c/pay' }
  const readsPauses = asks('BatchGetItem', '"pause"')
  const waitOnce = (shop: WiredShop, seconds: number) => {
    shop.handle = () => shop.runs.length > 1 || Promise.reject(retryLater({ seconds, all: true }))
  }

  it('a pause takes effect in a running process within 10 seconds', async () => {
    const shop = openWiredShop()
    shop.fix()
    await shop.order([1])
    await pause(shop.system, PAY)
    shop.skip(10_000)
    await shop.order([2])
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1'])
    await resume(shop.system, { name: PAY.name })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 2'])
  })

  it('a pause takes effect between two events of a long-running batch', async () => {
    const shop = openWiredShop()
    shop.handle = () => shop.runs.length > 1 || pause(shop.direct, PAY).then(() => shop.skip(11_000))
    await shop.order([1, 2], 'g')
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1'])
    expect(await shop.listed()).toEqual([])
    await resume(shop.system, { name: PAY.name })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 2'])
  })

  it('`retryLater({ all: true })` pauses the handler no longer than the requested delay', async () => {
    const shop = openWiredShop()
    waitOnce(shop, 2)
    await shop.order([1])
    await shop.run(5000)
    expect(shop.done).toEqual(['pay 1'])
  })

  it("an operator's pause outlasts a short `retryLater` pause", async () => {
    const shop = openWiredShop()
    waitOnce(shop, 4)
    await shop.order([1])
    await pause(shop.system, PAY)
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1'])
  })

  it('a `retryLater` pause still applies in memory if the ledger cannot store it', async () => {
    const shop = openWiredShop()
    waitOnce(shop, 600)
    shop.consumer.once(asks('UpdateItem', '"pause"'), refused())
    await shop.order([1])
    await shop.order([2])
    expect(shop.runs).toEqual(['pay 1'])
    await shop.run(HOUR)
    expect(shop.done.sort()).toEqual(['pay 1', 'pay 2'])
  })

  it('a long `retryLater` pause is not shortened by a later, shorter one', async () => {
    const shop = openWiredShop()
    shop.handle = async ({ event }) => {
      if (event.key === 'short') await new Promise((resolve) => setImmediate(resolve))
      throw retryLater({ seconds: event.key === 'long' ? 3600 : 1, all: true })
    }
    await shop.order(['long', 'short'])
    shop.deploy()
    await shop.run(30 * MINUTE)
    expect(shop.runs).toHaveLength(2)
  })

  it('the handler stays paused while the ledger cannot be read', async () => {
    const shop = openWiredShop()
    await pause(shop.system, PAY)
    await shop.order([1])
    shop.consumer.always(readsPauses, refused())
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
  })
})

it('a stale ledger read does not undo a newer pause', async () => {
  const { clock, consumer, direct } = openWiredShop()
  const { pauses } = createLedger({ client: consumer.tap(direct.dynamo), tableName: 'ledger-c', clock })
  const until = clock.now() + HOUR
  consumer.once(
    asks('BatchGetItem'),
    followedBy(() => pauses?.extend('c/pay', until, 'an-event')),
  )
  await pauses?.refresh(['c/pay'])
  expect(pauses?.until('c/pay')).toBe(until)
})

it("when a second source reuses an event id, the TTL of the first event's ledger row is extended", () => {
  const body = (source: string) =>
    JSON.stringify({ specversion: '1.0', id: '9d1c4f0e-6a3b-4c57-8e21-0b7f5a2d9c34', source, type: 'order.placed' })
  return atEachRequest(
    async () => {
      const shop = openWiredShop()
      shop.fix()
      shop.send(body('crm'))
      await shop.run(20 * DAY)
      shop.send(body('billing'))
      return shop
    },
    (shop) => shop.consumer,
    (shop) => shop.run(),
    async (shop, match, where) => {
      shop.consumer.once(match, refused())
      await shop.run(HOUR)
      const rows = shop.rows.items().filter(({ sk }) => sk?.S === 'c/pay')
      const days = rows.map(({ expires }) => Math.round((Number(expires?.N) * 1000 - shop.clock.now()) / DAY))
      expect(days, where).toEqual([30, 30])
    },
  )
})

describe('the list of retrying events', () => {
  it.each([
    ['with', true],
    ['without', false],
  ])('omits an event after its handler succeeds %s `ctx.commit`', async (_, commits) => {
    const shop = openWiredShop({ handler: { maxAttempts: 2 } })
    await shop.order([1])
    shop.handle = ({ ctx }) => commits && ctx.commit([])
    await shop.run(HOUR)
    expect(shop.rows.items().filter(({ openShard }) => openShard !== undefined)).toEqual([])
  })

  it('omits a handled event even if its GSI entry is stale', async () => {
    const shop = openWiredShop({ handler: { maxAttempts: 2 } })
    const [id] = await shop.order([1])
    expect((await listRetries(shop.system)).items).toHaveLength(1)
    shop.rows.put({ ...shop.rows.get(id, 'c/pay'), status: { S: 'done' } })
    expect((await listRetries(shop.system)).items).toEqual([])
  })
})

it("redriving an outdated DLQ message does not clear the event's newer dead letter", async () => {
  const shop = openWiredShop()
  await shop.write({ key: '1', type: 'order.paid' })
  await shop.run(HOUR)
  const [{ body = '', groupId = '', attributes = {} } = {}] = shop.deadLetters.receive(1, 0)
  shop.moveCopies()
  await shop.run(HOUR)
  shop.deploy({ ignore: ['order.paid'] })
  const ids = { MessageGroupId: groupId, MessageDeduplicationId: 'late' }
  shop.queue.accept({ MessageBody: body, MessageAttributes: attributes, ...ids })
  await shop.run(HOUR)
  expect(await shop.listed()).toEqual(['1 dead'])
})
