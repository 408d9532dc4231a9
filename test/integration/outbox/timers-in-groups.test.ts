import { randomBytes } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { listDeadLetters, redrive } from '../../../src/ops/index.ts'
import { createSweeper } from '../../../src/relay/index.ts'
import { MAX_BODY_BYTES } from '../../../src/table/row.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, atEachRequest, followedBy, precededBy, refused, unanswered } from '../../support/faults/wire.ts'
import { REGION } from '../../support/outbox-rows.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { ANN, fail } from '../../support/setups/wired-shop.ts'
import { GROUP, openWiredTimers, UNPAID, type WiredTimers } from '../../support/setups/wired-timers.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const JOIN = asks('TransactWriteItems')
const { group } = GROUP

async function openWithDueTimer(): Promise<WiredTimers> {
  const shop = openWiredTimers()
  await shop.order(['placed'], group)
  await shop.setTimer()
  shop.skip(30 * MINUTE)
  return shop
}

async function setMany(shop: WiredTimers, count: number, data?: () => unknown): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, n) => `t${n}`)
  const first = shop.clock.now() + MINUTE
  for (const [n, key] of keys.entries())
    await shop.setTimer({ key, timer: undefined, deliverAt: first + n, ...(data && { data: data() }) })
  shop.skip(2 * MINUTE)
  return keys.map((key) => `pay ${key}`)
}

describe('a timer waits in line with its group', () => {
  it('behind a dead letter and the event that is parked there', async () => {
    const shop = openWiredTimers()
    const order = { state: 'open' }
    shop.handle = fail
    await shop.order(['placed'], group)
    await shop.setTimer()
    await shop.order(['paid'], group)
    await shop.fire()
    expect(await shop.listed()).toEqual(['paid parked', 'placed dead', 'timer parked'])
    expect((await shop.outbox.transact({ cancels: [UNPAID] })).cancels).toMatchObject([{ status: 'too-late' }])

    shop.handle = ({ event }) => {
      if (event.key === 'paid') order.state = 'paid'
      if (event.timer !== undefined && order.state === 'open') order.state = 'expired'
    }
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(MINUTE)
    expect([shop.done, order.state]).toEqual([['pay placed', 'pay paid', 'pay timer'], 'paid'])
  })

  it('behind an event that is retrying, and one that is still in the outbox', async () => {
    const shop = openWiredTimers({ handler: { maxAttempts: 5 } })
    await shop.setTimer()
    shop.skip(30 * MINUTE - 1000)
    shop.failOnly('pay retrying')
    await shop.order(['retrying'], group)
    await shop.write({ key: 'unsent', group })
    shop.skip(1000)
    await shop.wake()
    await shop.run()
    expect(shop.done).toEqual([])

    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay retrying', 'pay unsent', 'pay timer'])
  })

  it('and arrives as it was written, with its group and a sequence number', async () => {
    const shop = openWiredTimers()
    const tricky = '"datacontenttype":"application/json" $& \uFFFD 注'
    const given = {
      group: `g ${tricky}`,
      key: tricky,
      data: { tricky, long: 'x'.repeat(5000) },
      headers: { a: tricky },
    }
    const events: unknown[] = []
    shop.handle = ({ event }) => void events.push(event)
    const id = await shop.setTimer(given)
    await shop.fire()
    expect(events).toMatchObject([{ ...given, ...UNPAID, id, sequence: expect.any(Number) }])
  })

  it('and joins it no earlier than its time, even if the wake-up is early', async () => {
    const shop = openWiredTimers()
    const deliverAt = shop.clock.now() + MINUTE
    await shop.setTimer({ deliverAt })
    shop.skip(MINUTE - 900)
    await shop.wake()
    expect(Number(shop.groupRows()[0]?.['created']?.N)).toBeGreaterThanOrEqual(deliverAt)
  })

  it('again each time that its handler sets it', async () => {
    const shop = openWiredTimers()
    const sequences: number[] = []
    shop.handle = ({ event: { source, type, timer, group, sequence = 0 }, ctx }) => {
      sequences.push(sequence)
      const deliverAt = shop.clock.now() + 30 * MINUTE
      return ctx.commit([], { events: [{ source, type, timer, group, data: null, deliverAt }] })
    }
    await shop.setTimer()
    for (let n = 0; n < 3; n++) await shop.fire()
    expect(sequences.map((sequence) => sequence - (sequences[0] ?? 0))).toEqual([0, 1, 2])
    expect(shop.scheduled()).toHaveLength(1)
  })
})

describe('a timer whose time has passed', () => {
  it('takes its place at once, and replaces the scheduled one', async () => {
    const shop = openWiredTimers()
    await shop.setTimer()
    const event = { ...GROUP, type: 'order.placed', data: null }
    const past = { ...event, ...UNPAID, key: 'past', deliverAt: shop.clock.now() - DAY }
    const { events } = await shop.outbox.transact({ events: [past, { ...event, key: 'next' }] })
    expect(events[0]).toMatchObject({ state: 'pending', sequence: expect.any(Number), previous: 'canceled' })
    expect((await shop.outbox.transact({ cancels: [UNPAID] })).cancels).toMatchObject([{ status: 'too-late' }])
    await shop.fire()
    expect(shop.done).toEqual(['pay past', 'pay next'])
  })

  it('leaves no gap in its group if a cancel has overtaken it', async () => {
    const shop = openWiredTimers()
    await shop.outbox.transact({ cancels: [{ source: 'shop', key: 'past' }] })
    const event = { ...GROUP, type: 'order.placed', data: null }
    const past = { ...event, key: 'past', deliverAt: shop.clock.now() - DAY }
    const { events } = await shop.outbox.transact({ events: [past, { ...event, key: 'next' }] })
    expect(events.map(({ state }) => state)).toEqual(['canceled', 'pending'])
    expect(shop.groupRows()).toMatchObject([{ prev: { N: '0' } }])
  })
})

it('a repeated call is a duplicate before and after the timer has fired, and another group is a conflict', async () => {
  const shop = openWiredTimers()
  const event = { ...GROUP, type: 'order.placed', key: 'k', data: null, deliverAt: shop.clock.now() + MINUTE }
  const { id } = (await shop.outbox.transact({ events: [event] })).events[0] ?? {}
  for (const state of ['scheduled', 'stored']) {
    expect(await shop.outbox.transact({ events: [event] })).toMatchObject({ duplicate: true, events: [{ id, state }] })
    const other = shop.outbox.transact({ events: [{ ...event, group: 'other' }] })
    await expect(other).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await shop.fire()
  }
  expect(shop.done).toEqual(['pay k'])
})

describe('a timer is in its group once', () => {
  const race = (shop: WiredTimers) => Promise.allSettled([shop.wake(), shop.sweep(), shop.sweep()])
  const expectOnce = async (shop: WiredTimers, where?: string) => {
    await shop.fire()
    expect([shop.groupRows().length, shop.done], where).toEqual([2, ['pay placed', 'pay timer']])
  }

  it.each([
    ['is refused', refused()],
    ['loses its answer', unanswered],
  ])('if a wake-up and two sweepers fire it, and any request %s', (_, fault) =>
    atEachRequest(
      openWithDueTimer,
      ({ relay }) => relay,
      race,
      async (shop, match, where) => {
        shop.relay.once(match, fault)
        await race(shop)
        await expectOnce(shop, where)
      },
      asks('Query', '"IndexName"'),
    ),
  )

  it.each([
    ['before', precededBy],
    ['after', followedBy],
  ])('if the process dies %s its transaction', async (_, when) => {
    const shop = await openWithDueTimer()
    const died = Promise.withResolvers<void>()
    const die = (): Promise<never> => new Promise(() => died.resolve())
    shop.relay.once(JOIN, when(die))
    void shop.wake()
    await died.promise
    await expectOnce(shop)
  })
})

describe('a race with the firing', () => {
  const changes = {
    cancel: async (shop: WiredTimers) => (await shop.outbox.transact({ cancels: [UNPAID] })).cancels?.[0]?.status,
    'cancel by key': async (shop: WiredTimers) =>
      (await shop.outbox.transact({ cancels: [{ source: 'shop', key: 'timer' }] })).cancels?.[0]?.status,
    move: async ({ outbox, clock }: WiredTimers) => {
      const event = { ...GROUP, ...UNPAID, type: 'order.placed', data: null, deliverAt: clock.now() + DAY }
      return (await outbox.transact({ events: [event] })).events[0]?.previous
    },
  }

  describe.each(Object.entries(changes))('has one outcome for a %s', (_, change) => {
    it.each([
      ['canceled', precededBy, ['pay placed']],
      ['too-late', followedBy, ['pay placed', 'pay timer']],
    ])('%s', async (status, when, done) => {
      const shop = await openWithDueTimer()
      const results: unknown[] = []
      shop.relay.once(
        JOIN,
        when(async () => results.push(await change(shop))),
      )
      await shop.wake()
      await shop.fire()
      expect([results, shop.done]).toEqual([[status], done])
    })
  })

  it('does not stop the other timers of its transaction', async () => {
    const shop = openWiredTimers()
    await setMany(shop, 3)
    const cancel = () => shop.outbox.transact({ cancels: [{ source: 'shop', key: 't1' }] })
    shop.relay.once(JOIN, precededBy(cancel))
    await shop.wake()
    await shop.run()
    expect(shop.done).toEqual(['pay t0', 'pay t2'])
  })

  it.each([
    ['on the same day', 0],
    ['whose clock is already past midnight', 2 * MINUTE],
  ])('puts the timer behind the event of a producer %s', async (_, aheadMs) => {
    const shop = await openWithDueTimer()
    const { dynamo: client, outboxTable: tableName, clock } = shop.direct
    shop.skip(DAY - (clock.now() % DAY) - MINUTE)
    const outbox = createOutbox({ client, tableName, clock: { ...clock, now: () => clock.now() + aheadMs } })
    const write = () => outbox.transact({ events: [{ ...GROUP, type: 'order.placed', key: 'paid', data: null }] })
    shop.relay.once(JOIN, precededBy(write))
    await shop.wake()
    await shop.run()
    const [, paid, timer] = shop.groupRows()
    expect(shop.done).toEqual(['pay placed', 'pay paid', 'pay timer'])
    expect(Number(timer?.['prev']?.N)).toBe(Number(paid?.['sk']?.S))
  })

  it('leaves the timer scheduled, with a warning, while the role lacks a permission', async () => {
    const shop = await openWithDueTimer()
    const allow = shop.relay.always(JOIN, refused('AccessDeniedException'))
    await shop.wake()
    expect(shop.logs).toMatchObject([{ rows: 1, reason: 'AccessDeniedException' }])
    allow()
    await shop.fire()
    expect(shop.done).toEqual(['pay placed', 'pay timer'])
  })
})

describe('many timers of one group', () => {
  const collecting = () => {
    const messages: { readonly body: string; readonly groupId: string }[] = []
    return { messages, hints: { handOver: async (message: (typeof messages)[number]) => void messages.push(message) } }
  }

  it('join it in the order of their times, even if the earliest are read last', async () => {
    const shop = openWiredTimers()
    const expected = await setMany(shop, 260)
    shop.relay.once(
      asks('BatchGetItem'),
      precededBy(() => new Promise(setImmediate)),
    )
    await shop.sweep()
    await shop.run()
    expect(shop.done).toEqual(expected)
  })

  it('fit into their transactions around midnight, which need one more action', async () => {
    const shop = openWiredTimers()
    shop.skip(DAY - (shop.clock.now() % DAY) - 3 * MINUTE)
    await setMany(shop, 130)
    await shop.sweep()
    expect([shop.groupRows().length, shop.logs]).toEqual([130, []])
  })

  it('are split so that large ones fit into a transaction', async () => {
    const shop = openWiredTimers()
    await setMany(shop, 6, () => randomBytes(380_000).toString('base64'))
    await shop.sweep()
    expect([shop.groupRows().length, shop.logs]).toEqual([6, []])
  })

  it('are handed over by a wake-up, all to one message group', async () => {
    const shop = openWiredTimers()
    const { messages, hints } = collecting()
    await setMany(shop, 65)
    await shop.wake({ hints })
    expect([shop.groupRows().length, new Set(messages.map(({ groupId }) => groupId)).size]).toEqual([0, 1])

    for (const { body } of messages.splice(0)) await shop.receive(body, { hints })
    expect([shop.groupRows().length, messages]).toEqual([65, []])
  })

  it('are handed over after one lost race, even if they are few', async () => {
    const shop = await openWithDueTimer()
    const { messages, hints } = collecting()
    shop.relay.once(
      JOIN,
      precededBy(() => shop.write({ group })),
    )
    await shop.wake({ hints })
    expect([shop.relay.requests.filter(JOIN).length, messages.length]).toEqual([1, 1])
  })

  it('are fired by the wake-up if the hand-over fails', async () => {
    const shop = openWiredTimers()
    await setMany(shop, 65)
    await shop.wake({ hints: { handOver: () => Promise.reject(new Error('down')) } })
    expect(shop.groupRows()).toHaveLength(65)
  })

  it('are fired by the sweeper itself, even if a producer wins a race, because the relay may be down', async () => {
    const shop = openWiredTimers()
    const { messages, hints } = collecting()
    await setMany(shop, 65)
    shop.relay.once(
      JOIN,
      precededBy(() => shop.write({ group })),
    )
    await shop.sweep({ hints })
    expect([shop.groupRows().length, messages]).toEqual([66, []])
  })
})

describe.each([
  ['has numbers of its own', /sequence numbers of your own/, { sequence: 1 }, 'relay'],
  ['waits for workers', /workers handle/, {}, 'worker'],
] as const)('a group that %s', (_, reason, numbering, delivery) => {
  const writeFirst = ({ direct: { dynamo: client, outboxTable: tableName, clock } }: WiredTimers) =>
    createOutbox({ client, tableName, clock, delivery }).transact({
      events: [{ ...GROUP, ...numbering, type: 'order.placed', key: 'first', data: null }],
    })

  it.each([MINUTE, -MINUTE])('refuses a timer for %i ms from now', async (ms) => {
    const shop = openWiredTimers()
    await writeFirst(shop)
    await expect(shop.setTimer({ deliverAt: shop.clock.now() + ms })).rejects.toMatchObject({
      code: 'INVALID_EVENT',
      message: expect.stringMatching(reason),
      details: { path: 'events[0].group' },
    })
    expect([shop.scheduled().length, shop.groupRows().length]).toEqual([0, 1])
  })

  it('makes an earlier timer a dead letter, which a redrive sends without the group', async () => {
    const shop = openWiredTimers()
    const id = await shop.setTimer({ deliverAt: shop.clock.now() + 30 * DAY })
    shop.skip(30 * DAY)
    await writeFirst(shop)
    await shop.fire()
    const { items } = await listDeadLetters(shop.system, { select: { group } })
    expect(items).toMatchObject([{ id, group, handler: 'relay', reason: expect.stringMatching(reason) }])
    expect(shop.logs).toContainEqual(expect.objectContaining({ message: 'event became a dead letter', id }))
    expect(shop.done).not.toContain('pay timer')

    await redrive(shop.system, { select: { ids: [id] }, ...ANN })
    await shop.fire()
    expect([shop.done.at(-1), shop.groupRows().length]).toEqual(['pay timer', 1])
  })
})

it.each([
  ['of another program', {}],
  ['in an unknown format', { v: { N: '99' } }],
])('a scheduled row %s joins no group, even if it has the attribute `group`', async (_, version) => {
  const shop = openWiredTimers()
  await shop.setTimer()
  const { v: _v, ...row } = shop.scheduled()[0] ?? {}
  shop.outboxRows.put({ ...row, ...version })
  await shop.fire()
  expect([shop.scheduled(), shop.groupRows()]).toEqual([[], []])
})

it("a timer does not end the hold of a worker's group", async () => {
  const world = openWiredWorkers()
  const { client, tableName, clock, logger } = world.shared
  const timer = { ...GROUP, type: 'order.placed', data: 'timer', deliverAt: clock.now() + MINUTE }
  const outbox = createOutbox({ client, tableName, clock, region: REGION })
  await outbox.transact({ events: [timer] })
  await world.write({ group, data: 'dies' })
  const worker = world.start([world.handler('pay', () => Promise.reject(new Error('no')), { maxAttempts: 1 })])
  await world.until(() => world.isDead('dies'))
  await expect(outbox.transact({ events: [timer] })).rejects.toThrow(/workers handle/)

  await world.pass(MINUTE)
  const routes = [{ to: createFakeQueue('queue', clock) }]
  const sweeper = createSweeper({ client, tableName, clock, logger, routes, region: REGION })
  await world.answered(sweeper(undefined, { getRemainingTimeInMillis: () => 20_000 }))
  await world.write({ group, data: 'held' })
  await world.pass(10 * MINUTE)
  expect([world.isDead('timer'), world.runs]).toEqual([true, ['pay dies']])
  await worker.stop()
})

it("a timer is refused while a claimer has its group's event, and accepted once that is acknowledged", async () => {
  const world = openWiredWorkers()
  const { client, tableName, clock } = world.shared
  const outbox = createOutbox({ client, tableName, clock, region: REGION })
  const events = [{ ...GROUP, type: 'order.placed', data: 'timer', deliverAt: clock.now() + HOUR }]
  await world.write({ group })
  const claimer = createClaimer({ ...world.wired(), consumer: 'export', handler: 'write' })
  const [claimed] = await world.answered(claimer.claim({ limit: 1 }))
  await expect(outbox.transact({ events })).rejects.toThrow(/workers handle/)

  await world.answered(Promise.resolve(claimed?.acknowledge()))
  await world.drain()
  expect((await outbox.transact({ events })).events).toMatchObject([{ state: 'scheduled' }])
})

it('a timer is refused if its message would be too large with the group', async () => {
  const shop = openWiredTimers()
  const large = { data: 'x'.repeat(MAX_BODY_BYTES - 500), timer: undefined }
  await shop.setTimer({ ...large, key: 'fits' })
  await expect(shop.setTimer({ ...large, group: 'g'.repeat(500) })).rejects.toThrow(/A message can have at most/)
})

it('one call cannot give a group both a timer and numbers of its own', async () => {
  const { outbox, clock } = openWiredTimers()
  const event = { ...GROUP, type: 'order.placed', data: null }
  const events = [
    { ...event, sequence: 1 },
    { ...event, deliverAt: clock.now() + MINUTE },
  ]
  await expect(outbox.transact({ events })).rejects.toMatchObject({ details: { path: 'events[1].group' } })
})
