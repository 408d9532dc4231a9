import { describe, expect, it } from 'vitest'
import { orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { arrivals } from '../../support/services/fake-queue.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)
const group = (from: number, to: number) => range(from, to).map((n) => orderedRow('g', n))
const singles = (count: number) => range(1, count).map((n) => unorderedRow(`k${n}`))
const named = (name: string) => Object.assign(new Error(name), { name })

function setUp() {
  const hints: { body: string }[] = []
  const world = createRelayWorld({ hints: { handOver: async (hint) => hints.push(hint) } })
  const { store, clock } = world
  return {
    ...world,
    hints,
    pending: () => store.all().filter((row) => stateOf(row) === 'pending').length,
    throttle: (ms: number) => {
      const until = clock.now() + ms
      store.answerMarks(() => (clock.now() < until ? 'throttled' : 'ok'))
    },
    backlog: async (rows: ReturnType<typeof singles>) => {
      for (const row of rows) store.put(row)
      await clock.advance(121_000)
    },
  }
}

describe('under DynamoDB write throttling,', () => {
  it('a stream-triggered relay sends its events without waiting for the throttling to end', async () => {
    const world = setUp()
    world.throttle(60_000)
    const begun = world.clock.now()
    await world.relay([...singles(2), ...group(1, 2)])
    expect(world.queue.accepted.length).toEqual(4)
    expect(world.pending()).toEqual(4)
    expect(world.clock.now() - begun).toBeLessThan(300)
  })

  /** Makes the relay observe throttling: its first attempt to mark a row as relayed is throttled. */
  const meetThrottling = async (world: ReturnType<typeof setUp>) => {
    let tries = 0
    world.store.answerMarks(() => (++tries === 1 ? 'throttled' : 'ok'))
    await world.relay(singles(1))
  }

  /**
   * After a throttled write, relays row `sequence` of group `g` in one batch with five busier groups that each have a
   * pending row. Returns the names of the groups that the relay handed over to another invocation.
   */
  const relayInCrowd = async (world: ReturnType<typeof setUp>, sequence: number, more = {}, calmMs = 0) => {
    await meetThrottling(world)
    await world.clock.advance(calmMs)
    const names = ['a', 'b', 'c', 'd', 'e']
    for (const [n, name] of names.entries()) {
      const earlier = (at: number) => orderedRow(name, at, { created: world.clock.now() + 1000 * (n + 1), ...more })
      for (const row of [...range(1, 8).map((at) => relayedRow(earlier(at))), earlier(9)]) world.store.put(row)
    }
    await world.relay([...names.map((name) => orderedRow(name, 10)), orderedRow('g', sequence)])
    return world.hints.map(({ body }) => JSON.parse(body).pk.slice(-1)).sort()
  }

  it.each([
    ['a new', 0],
    ['an existing', 3],
  ])('the relay prioritizes %s low-traffic group with a backlog of up to eight events', async (_, relayed) => {
    const world = setUp()
    for (const row of group(1, relayed)) world.store.put(relayedRow(row))
    for (const row of group(relayed + 1, relayed + 8)) world.store.put(row)
    expect(await relayInCrowd(world, relayed + 9)).toEqual(['d', 'e'])
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(relayed + 1, relayed + 9))
    expect(world.store.calls.get('readGroup')).toBe(4)
  })

  it('the relay treats a group with a burst of fewer than eight events as low-traffic', async () => {
    const world = setUp()
    for (const row of group(1, 12)) world.store.put(relayedRow(row))
    for (const n of range(13, 19)) world.store.put(orderedRow('g', n, { created: world.clock.now() + 9000 }))
    expect(await relayInCrowd(world, 20)).toEqual(['d', 'e'])
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(13, 20))
  })

  it('the relay leaves a group with a burst of eight events to another invocation', async () => {
    const world = setUp()
    for (const row of group(1, 11)) world.store.put(relayedRow(row))
    for (const n of range(12, 19)) world.store.put(orderedRow('g', n, { created: world.clock.now() + 9000 }))
    expect(await relayInCrowd(world, 20)).toEqual(['e', 'g'])
  })

  it('the relay leaves all backlogged groups to other invocations if it cannot measure their traffic', async () => {
    const world = setUp()
    const { readRows } = world.store
    let reads = 0
    Object.assign(world.store, {
      readRows: (...args: Parameters<typeof readRows>) =>
        ++reads === 1 ? readRows(...args) : Promise.reject(named('ThrottlingException')),
    })
    world.store.put(orderedRow('g', 1))
    expect(await relayInCrowd(world, 2)).toEqual(['a', 'b', 'c', 'd', 'e', 'g'])
    expect(reads).toEqual(2)
    expect(world.store.calls.get('readGroup')).toEqual(undefined)
    await world.relayRecords(world.hints)
    expect(arrivals(world.queue, 'shop/g')).toEqual([1, 2])
    expect(world.pending()).toEqual(0)
  })

  it('the relay prioritizes the new groups that have the fewest events', async () => {
    const world = setUp()
    await meetThrottling(world)
    const earlier = Object.entries({ a: 6, b: 5, c: 4, d: 3, e: 2, f: 1 })
    for (const [name, count] of earlier) for (const n of range(1, count)) world.store.put(orderedRow(name, n))
    await world.relay(earlier.map(([name, count]) => orderedRow(name, count + 1)))
    expect(world.hints.map(({ body }) => JSON.parse(body).pk.slice(-1)).sort()).toEqual(['a', 'b'])
    expect(arrivals(world.queue, 'shop/f')).toEqual([1, 2])
  })

  it.each([
    ['a backlog of more than eight events', range(1, 9), 10],
    ['unsent events with gaps in their sequence numbers', [5, 19], 20],
  ])('the relay does not prioritize a low-traffic group that has %s', async (_, pending, next) => {
    const world = setUp()
    for (const n of pending) world.store.put(orderedRow('g', n))
    expect(await relayInCrowd(world, next)).toEqual(['d', 'e', 'g'])
    expect(arrivals(world.queue, 'shop/g')).toEqual([])
  })

  it.each([
    ['keeps prioritizing low-traffic groups 59 seconds after the throttling', 59_000, 2],
    ['stops prioritizing low-traffic groups a minute after the throttling', 60_000, 6],
  ])('the relay %s', async (_, calmMs, count) => {
    const world = setUp()
    world.store.put(orderedRow('g', 1))
    expect(await relayInCrowd(world, 2, {}, calmMs)).toHaveLength(count)
  })

  it('a relay instance that has not been throttled itself leaves all backlogged groups to other invocations', async () => {
    const world = setUp()
    const names = ['a', 'b', 'c', 'd', 'e', 'f']
    await world.relay(singles(1))
    for (const name of names) world.store.put(orderedRow(name, 1))
    await world.relay(names.map((name) => orderedRow(name, 2)))
    expect(world.hints.length).toEqual(6)
    expect(world.store.calls.get('readGroup')).toEqual(undefined)
  })

  it('the relay prioritizes low-traffic groups for a minute after the latest throttled write', async () => {
    const world = setUp()
    world.throttle(1000)
    await world.relay([unorderedRow('earlier')])
    await world.clock.advance(30_000)
    world.store.put(orderedRow('g', 1))
    expect(await relayInCrowd(world, 2, {}, 59_000)).toHaveLength(2)
  })

  it('throttling in an SQS-triggered invocation also makes the relay prioritize low-traffic groups', async () => {
    const world = setUp()
    await world.relay(group(1, 30))
    world.throttle(1000)
    await world.relayRecords(world.hints.splice(0))
    const names = ['a', 'b', 'c', 'd', 'e', 'f']
    for (const name of names) world.store.put(orderedRow(name, 1))
    await world.relay(names.map((name) => orderedRow(name, 2)))
    expect(world.hints).toHaveLength(2)
  })

  it('the relay does not prioritize low-traffic groups while a destination is catching up after an outage', async () => {
    const world = setUp()
    world.store.put(orderedRow('g', 1))
    expect(await relayInCrowd(world, 2, { extra: { ahead: { SS: ['other'] } } })).toHaveLength(6)
  })

  it('the relay leaves a backlogged group to another invocation without querying the backlog', async () => {
    const world = setUp()
    world.throttle(60_000)
    await world.relay(group(1, 2))
    await world.relay(group(3, 3))
    expect(world.hints.length).toEqual(1)
    expect(world.store.calls.get('readGroup')).toEqual(undefined)
  })

  it('the invocation that takes over a busy group retries the writes without resending events', async () => {
    const world = setUp()
    await world.relay(group(1, 30))
    await world.relay(group(31, 32))
    world.throttle(10_000)
    for (const hint of world.hints) await world.relayRecords([hint])
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 32))
    expect(world.queue.accepted.length).toEqual(32)
    expect(world.pending()).toEqual(0)
    expect(world.counts.get('markFailed')).toEqual(undefined)
  })

  it('a retried write calculates the TTL from the time of the retry', async () => {
    const world = setUp()
    await world.relay(group(1, 30))
    world.throttle(10_000)
    const earliest = Math.floor(world.clock.now() / 1000) + 10 + world.deps.keepSeconds
    await world.relayRecords(world.hints)
    expect(Math.min(...world.store.all().map((row) => Number(row['expires']?.N)))).toBeGreaterThanOrEqual(earliest)
  })

  it.each([
    ['of one group', group(1, 200), 75],
    ['of many groups', range(1, 600).map((n) => orderedRow(`g${n}`, 1)), 300],
    ['of ungrouped events', singles(600), 300],
  ])('the sweeper sends only part of a backlog %s, and returns before its timeout', async (_, rows, most) => {
    const world = setUp()
    await world.backlog(rows)
    world.throttle(90_000)
    const begun = world.clock.now()
    expect(await world.sweep({ remainingMs: 12_000 })).toMatchObject({ relayed: 0, timeIsUp: true })
    expect(world.clock.now() - begun).toBeLessThan(12_000)
    const sent = world.queue.accepted.length
    expect(sent).toBeGreaterThan(0)
    expect(sent).toBeLessThanOrEqual(most)
    expect(world.counts.get('markFailed')).toBe(sent)
    world.throttle(0)
    await world.sweep()
    expect(world.queue.delivered.length).toEqual(rows.length)
    expect(world.pending()).toEqual(0)
  })

  it('the sweeper sends an event that was left pending between two relayed events of its group', async () => {
    const world = setUp()
    await world.backlog(group(1, 4).map((row, n) => (n % 2 === 0 ? relayedRow(row) : row)))
    await world.sweep()
    expect(arrivals(world.queue, 'shop/g')).toEqual([2, 4])
    expect(world.pending()).toEqual(0)
  })

  it('the sweeper fires every timer that becomes due during the sweep', async () => {
    const world = setUp()
    for (const n of range(1, 40))
      world.store.put(unorderedRow(`t${n}`, { due: world.clock.now() + 200 * n, shard: 't#3' }))
    world.throttle(90_000)
    await world.sweep({ remainingMs: 20_000 })
    expect(world.queue.accepted).toHaveLength(40)
  })

  it('the sweeper retries a batch request that is throttled as a whole', async () => {
    const world = setUp()
    await world.backlog(singles(3))
    world.store.fail('markRelayed', named('ThrottlingException'))
    void world.clock.sleep(5000).then(world.store.fix)
    expect(await world.sweep()).toMatchObject({ relayed: 3 })
    expect(world.log.map(({ fields }) => fields['reason'])).toEqual(['ThrottlingException'])
  })

  it('the sweeper starts no new work after 53 seconds, to avoid overlapping the next sweep', async () => {
    const world = setUp()
    await world.backlog(singles(600))
    world.throttle(54_000)
    expect(await world.sweep({ remainingMs: 75_000 })).toMatchObject({ timeIsUp: true })
    expect(world.pending()).toBeGreaterThanOrEqual(300)
    expect(world.pending()).toBe(600 - world.queue.accepted.length)
  })
})

it.each([
  ['AccessDeniedException', 'denied'],
  ['a transaction conflict', 'busy'],
] as const)('the sweeper sends all events even if marking them as relayed always fails with %s', async (_, kind) => {
  const world = setUp()
  await world.backlog([...singles(400), ...group(1, 100)])
  if (kind === 'denied') world.store.fail('markRelayed', named('AccessDeniedException'))
  else world.store.answerMarks(() => kind)
  expect(await world.sweep()).toMatchObject({ relayed: 0, timeIsUp: false })
  expect(world.queue.accepted).toHaveLength(500)
})
