import { describe, expect, it } from 'vitest'
import { beginRun } from '../../../../src/relay/run.ts'
import { sweep } from '../../../../src/relay/sweep/sweeper.ts'
import { HEARTBEAT_PK } from '../../../../src/table/heartbeat.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import {
  deadRow,
  keyOfRow,
  orderedRow,
  REGION,
  relayedRow,
  stateOf,
  unorderedRow,
} from '../../../support/outbox-rows.ts'
import { proves } from '../../../support/project/cases.ts'
import { arrivals } from '../../../support/services/fake-queue.ts'
import { createRelayWorld, driven, type RelayWorld, records } from '../../../support/setups/relay-world.ts'

const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)
const events = (world: RelayWorld) => world.store.all().filter((row) => !row['pk']?.S?.startsWith('H#'))
const pending = (world: RelayWorld) => events(world).filter((row) => stateOf(row) === 'pending').length
const dayAgo = 1_700_000_000_000 - 24 * HOUR

describe('the sweeper', () => {
  it('leaves a new event to the relay for the first two minutes', proves('grace-period'), async () => {
    const world = createRelayWorld()
    world.store.put(unorderedRow('a'))
    world.store.put(orderedRow('g', 1))
    expect(await world.sweep()).toMatchObject({ pending: 2, relayed: 0 })
    expect(world.queue.requests).toEqual([])
    await world.clock.advance(2 * MINUTE)
    expect(await world.sweep()).toMatchObject({ pending: 2, relayed: 2, timeIsUp: false, paused: [] })
    expect(pending(world)).toBe(0)
    expect(world.counts.get('swept')).toBe(2)
  })

  it(
    'resends an event that the relay sent but failed to mark as relayed',
    proves('relay-dies-before-marking'),
    async () => {
      const world = createRelayWorld()
      world.store.fail('markRelayed')
      await world.relay([unorderedRow('a'), orderedRow('g', 1)])
      expect(pending(world)).toBe(2)
      world.store.fix()
      await world.clock.advance(2 * MINUTE)
      await world.sweep()
      expect(pending(world)).toBe(0)
      expect(world.queue.accepted).toHaveLength(4)
      expect(world.queue.delivered).toHaveLength(2)
    },
  )

  it("sends an event immediately if the producer's clock was hours ahead", async () => {
    const world = createRelayWorld()
    const far = world.clock.now() + 9 * HOUR
    const one = unorderedRow('far', { due: far, shard: 'p#07' })
    world.store.put(one)
    for (const n of range(1, 600))
      world.store.put(unorderedRow(`k${n}`, { due: world.clock.now() + MINUTE, shard: 'p#07' }))
    await world.sweep()
    expect(stateOf(world.store.get(keyOfRow(one)))).toBe('relayed')
    expect(world.queue.accepted).toHaveLength(1)
  })

  it('leaves an event pending until a route matches it', async () => {
    const world = createRelayWorld({ routes: (queue) => [{ source: 'other', to: queue }] })
    world.store.put(unorderedRow('a', { created: world.clock.now() - 10 * MINUTE }))
    await world.sweep()
    expect(pending(world)).toBe(1)
    expect(world.counts.get('unroutedRows')).toBe(1)
    const routed = createRelayWorld()
    routed.store.put(unorderedRow('a', { created: dayAgo }))
    await routed.sweep()
    expect(pending(routed)).toBe(0)
  })
})

describe('scheduled events (`deliverAt`)', () => {
  const waiting = (key: string, due: number, extra = {}) => unorderedRow(key, { due, shard: 't#3', ...extra })

  it('are sent on time by the sweeper if they become due while it is running', async () => {
    const world = createRelayWorld()
    const now = world.clock.now()
    const rows = [waiting('missed', now - HOUR), waiting('soon', now + 40_000), waiting('later', now + 2 * MINUTE)]
    for (const row of rows) world.store.put(row)
    world.store.put(waiting('elsewhere', now, { region: 'eu-west-1' }))
    const times: number[] = []
    world.queue.before = async () => void times.push(world.clock.now() - now)
    expect(await world.sweep()).toMatchObject({ pending: 0, oldestPendingMs: 0, relayed: 2 })
    expect(times).toEqual([expect.closeTo(0, -2), expect.closeTo(40_000, -2)])
    expect(Math.min(...times.slice(1))).toBeGreaterThanOrEqual(40_000)
    expect(rows.map((row) => stateOf(world.store.get(keyOfRow(row))))).toEqual(['relayed', 'relayed', 'pending'])
  })

  it('change from scheduled to pending when they are due, even if the destination queue is down', async () => {
    const world = createRelayWorld()
    world.queue.outage = 'ServiceUnavailable'
    for (const n of range(1, 20)) world.store.put(waiting(`k${n}`, world.clock.now() + n))
    await world.sweep()
    expect(events(world).every((row) => row['shard']?.S?.startsWith('p#'))).toBe(true)
    world.queue.outage = undefined
    await world.clock.advance(2 * MINUTE)
    expect(await world.sweep()).toMatchObject({ pending: 20, relayed: 20 })
  })
})

describe('for an ordered group, the sweeper', () => {
  it('starts at the lowest pending sequence number, regardless of GSI order', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 4)) world.store.put(relayedRow(orderedRow('g', n)))
    // The producer of rows 5 to 7 had a clock that was ahead, so they are due later than row 9. Sequence number 8 was
    // never used.
    for (const n of range(5, 7)) world.store.put(orderedRow('g', n, { created: world.clock.now() + HOUR }))
    world.store.put(orderedRow('g', 9, { created: dayAgo }))
    await world.sweep()
    expect(arrivals(world.queue, 'shop/g')).toEqual([5, 6, 7, 9])
  })

  it('sends an old, redriven event without reading the whole group', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 3000)) world.store.put(relayedRow(orderedRow('g', n)))
    world.store.put(orderedRow('g', 40, { created: dayAgo, redrives: 1 }))
    for (const n of range(3001, 3003)) world.store.put(orderedRow('g', n, { created: dayAgo }))
    await world.sweep()
    expect(arrivals(world.queue, 'shop/g')).toEqual([40, 3001, 3002, 3003])
    expect(world.queue.delivered[0]?.deduplicationId).toMatch(/-r1$/)
    expect(world.store.rowsRead.get('readGroup')).toBeLessThan(100)
  })
})

describe('with a backlog, the sweeper', () => {
  it('sends a backlog of 5,000 events in one run, without duplicates', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 5000)) world.store.put(unorderedRow(`k${n}`, { created: dayAgo, shard: `p#0${n % 3}` }))
    expect(await world.sweep()).toMatchObject({ relayed: 5000, timeIsUp: false, pending: 1500 })
    expect(world.queue.accepted).toHaveLength(5000)
  })

  it(
    'delivers every event after SQS was down for an hour',
    proves('sqs-down-for-an-hour', 'outage-of-permission'),
    async () => {
      const world = createRelayWorld()
      world.queue.outage = 'ServiceUnavailable'
      await world.relay([
        ...range(1, 200).map((n) => unorderedRow(`k${n}`)),
        ...range(1, 50).map((n) => orderedRow('g', n)),
      ])
      const before = JSON.stringify(events(world))
      for (const outage of [
        'ServiceUnavailable',
        'AccessDenied',
        'KmsDisabled',
        'QueueDoesNotExist',
        'TimeoutError',
        'RequestThrottled',
      ]) {
        await world.clock.advance(10 * MINUTE)
        world.queue.outage = outage
        const requests = world.queue.requests.length
        expect(await world.sweep()).toMatchObject({ paused: ['queue'], relayed: 0 })
        expect(world.queue.requests.length - requests).toBeLessThanOrEqual(20)
      }
      expect(JSON.stringify(events(world))).toBe(before)
      world.queue.outage = undefined
      await world.sweep()
      expect(pending(world)).toBe(0)
      expect(world.queue.delivered).toHaveLength(250)
      expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 50))
    },
  )

  it('delivers the events that a killed sweeper invocation left unsent', proves('sweeper-killed'), async () => {
    const world = createRelayWorld()
    for (const n of range(1, 300)) world.store.put(unorderedRow(`k${n}`, { created: dayAgo }))
    for (const n of range(1, 40)) world.store.put(orderedRow('g', n, { created: dayAgo }))
    const killed = Promise.withResolvers<void>()
    let requests = 0
    world.queue.before = async () => {
      if (++requests < 12) return
      killed.resolve()
      await new Promise(() => {})
    }
    void sweep(beginRun(world.deps, MINUTE), REGION, world.store).catch(() => {})
    await killed.promise
    const untouched = events(world).filter((row) => stateOf(row) === 'pending')
    expect(untouched.length).toBeGreaterThan(100)
    expect(untouched.every((row) => row['redrives'] === undefined && row['accepted'] === undefined)).toBe(true)
    world.queue.before = async () => {}
    await world.sweep()
    expect(pending(world)).toBe(0)
    expect(new Set(world.queue.delivered.map(({ deduplicationId }) => deduplicationId)).size).toBe(340)
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 40))
  })

  it('stops before the Lambda timeout, leaving the remaining events to its next run', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 2000)) world.store.put(unorderedRow(`k${n}`, { created: dayAgo }))
    world.queue.before = () => world.clock.sleep(2000)
    const start = world.clock.now()
    expect(await world.sweep({ remainingMs: 20_000 })).toMatchObject({ timeIsUp: true })
    expect(world.clock.now() - start).toBeLessThan(20_000)
    world.queue.before = async () => {}
    expect(await world.sweep()).toMatchObject({ timeIsUp: false })
    expect(pending(world)).toBe(0)
  })

  it('does not let failing events in one GSI shard starve the other shards', async () => {
    const world = createRelayWorld()
    const poison = range(1, 30).map((n) => unorderedRow(`bad${n}`, { created: dayAgo, shard: 'p#00', type: 'bad' }))
    for (const row of [
      ...poison,
      ...range(1, 30).map((n) => unorderedRow(`k${n}`, { created: dayAgo, shard: 'p#30' })),
    ])
      world.store.put(row)
    world.queue.fails = ({ type }) => (type === 'bad' ? 'SomethingNew' : undefined)
    for (let run = 0; run < 64; run += 1) {
      await world.sweep()
      await world.clock.advance(MINUTE)
    }
    expect(pending(world)).toBe(30)
  })

  it(
    'preserves the order when several relays and sweepers run concurrently',
    proves('many-relays-at-once'),
    async () => {
      const world = createRelayWorld()
      const rows = range(1, 120).flatMap((n) =>
        ['a', 'b', 'c'].map((group) => orderedRow(group, n, { created: dayAgo })),
      )
      for (const row of rows) world.store.put(row)
      const started = records(rows.slice(0, 200))
      let ticks = 0
      world.queue.before = () => world.clock.sleep((++ticks * 7) % 40)
      await Promise.all([
        driven(world.clock, sweep(beginRun(world.deps, MINUTE), REGION, world.store)),
        driven(world.clock, sweep(beginRun(world.deps, MINUTE), REGION, world.store)),
        world.relayRecords(started),
        world.relayRecords([...started].reverse()),
      ])
      for (const group of ['a', 'b', 'c']) expect(arrivals(world.queue, `shop/${group}`)).toEqual(range(1, 120))
      expect(pending(world)).toBe(0)
    },
  )
})

describe("the sweeper's report", () => {
  it('includes the number of unsent events and the age of the oldest', proves('oldest-pending-age'), async () => {
    const world = createRelayWorld()
    world.queue.outage = 'ServiceUnavailable'
    const now = world.clock.now()
    world.store.put(unorderedRow('redriven', { created: dayAgo, redrives: 1, due: now }))
    world.store.put(unorderedRow('old', { created: now - 5 * MINUTE }))
    world.store.put(unorderedRow('new'))
    expect(await world.sweep()).toMatchObject({ pending: 3 })
    expect(world.counts.get('pendingRows')).toBe(3)
    expect(world.counts.get('oldestPendingMs')).toBeGreaterThanOrEqual(5 * MINUTE)
    expect(world.counts.get('oldestPendingMs')).toBeLessThan(5 * MINUTE + 1000)
  })

  it('includes the number of dead letters only every 15 minutes', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 3)) world.store.put(deadRow(unorderedRow(`k${n}`)))
    expect(await world.sweep()).toMatchObject({ deadTotal: 3 })
    for (const _ of range(1, 14)) {
      await world.clock.advance(MINUTE)
      expect(await world.sweep()).not.toHaveProperty('deadTotal')
    }
    await world.clock.advance(MINUTE)
    expect(await world.sweep()).toMatchObject({ deadTotal: 3 })
  })

  it('is stored as a heartbeat item without GSI keys or a TTL', async () => {
    const world = createRelayWorld()
    await world.sweep()
    const beat = world.store.get({ pk: HEARTBEAT_PK, sk: REGION })
    expect(Number(beat?.['at']?.N)).toBeLessThanOrEqual(world.clock.now())
    expect(beat?.['keepSeconds']).toEqual({ N: '604800' })
    expect(Object.keys(beat ?? {}).sort()).toEqual([
      'at',
      'dead',
      'deadCountedAt',
      'keepSeconds',
      'oldestPendingMs',
      'package',
      'pending',
      'pk',
      'routes',
      'sk',
    ])
  })
})
