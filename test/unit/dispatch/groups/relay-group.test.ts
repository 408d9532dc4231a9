import { describe, expect, it } from 'vitest'
import type { StreamRecord } from '../../../../src/relay/stream-record.ts'
import type { RowImage } from '../../../../src/table/read-row.ts'
import { deadRow, orderedRow, relayedRow, sk, stateOf, unorderedRow } from '../../../support/outbox-rows.ts'
import { proves } from '../../../support/project/cases.ts'
import { arrivals, createFakeQueue, type FakeQueue } from '../../../support/services/fake-queue.ts'
import { createRelayWorld, numbered, type RelayWorld, records } from '../../../support/setups/relay-world.ts'

const key = (sequence: number, group = 'g') => ({ pk: `G#shop/${group}`, sk: sk(sequence) })
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)
const states = (world: RelayWorld, sequences: readonly number[]) =>
  sequences.map((n) => stateOf(world.store.get(key(n))))

describe('for events in an ordered group, the relay', () => {
  it('sends in sequence order, even if the stream records are shuffled', proves('records-shuffled'), async () => {
    const world = createRelayWorld()
    const rows = range(1, 60).map((n) => orderedRow('g', n))
    const shuffled = [...records(rows)].sort((a, b) => hash(a) - hash(b))
    for (const row of rows) world.store.put(row)
    expect(await world.relayRecords(shuffled)).toEqual([])
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 60))
    expect(new Set(states(world, range(1, 60)))).toEqual(new Set(['relayed']))
  })

  it('fills every SQS batch when sending 100 groups of ten rows', async () => {
    const world = createRelayWorld()
    const rows = range(1, 100).flatMap((group) => range(1, 10).map((n) => orderedRow(`g${group}`, n)))
    expect(await world.relay(rows)).toEqual([])
    expect(world.queue.requests.map((request) => request.length)).toEqual(Array(100).fill(10))
    expect(world.store.calls.get('markRelayed')).toBe(40)
    expect(world.store.calls.get('readRows')).toEqual(2)
    expect(world.store.calls.get('readGroup')).toEqual(undefined)
    for (const group of range(1, 100)) expect(arrivals(world.queue, `shop/g${group}`)).toEqual(range(1, 10))
  })

  it("first sends the group's earlier events if their stream records are lost or late", async () => {
    const world = createRelayWorld()
    for (const n of range(1, 5)) world.store.put(relayedRow(orderedRow('g', n)))
    const rows = range(6, 9).map((n) => orderedRow('g', n))
    for (const row of rows) world.store.put(row)
    await world.relayRecords(records(rows.slice(3)))
    expect(arrivals(world.queue, 'shop/g')).toEqual([6, 7, 8, 9])
    expect(world.store.calls.get('readGroup')).toBe(3)
    expect(world.store.calls.get('readBefore')).toBeUndefined()
  })

  it('leaves the group to the sweeper if too many of its earlier events are still unsent', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 150)) world.store.put(orderedRow('g', n))
    expect(await world.relayRecords(records([orderedRow('g', 150)]))).toEqual([])
    expect(world.queue.requests).toEqual([])
    expect(world.store.rowsRead.get('readGroup')).toBeLessThanOrEqual(2 + 100)
    expect(world.counts.get('leftToSweeper')).toBe(1)
  })

  it.each([
    { title: 'in an existing group', first: 2, step: 1 },
    { title: 'in a new group', first: 1, step: 1 },
    { title: 'with gaps in their sequence numbers', first: 20, step: 10 },
  ])('needs no help from the sweeper to send a large burst of events $title', async ({ first, step }) => {
    const world = createRelayWorld()
    const numbers = range(0, 399).map((n) => first + n * step)
    if (first > 1) world.store.put(relayedRow(orderedRow('g', first - step)))
    const rows = numbers.map((n) => orderedRow('g', n))
    for (const row of rows) world.store.put(row)
    for (let at = 0; at < 400; at += 100)
      expect(await world.relayRecords(records(rows.slice(at, at + 100)))).toEqual([])
    expect(arrivals(world.queue, 'shop/g')).toEqual(numbers)
    expect(world.counts.get('leftToSweeper')).toBeUndefined()
    expect(world.store.rowsRead.get('readGroup') ?? 0).toBeLessThanOrEqual(4 * 150)
  })

  it('reads only two outbox rows per stream batch, even if the group has 500 earlier events', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 500)) world.store.put(relayedRow(orderedRow('g', n)))
    await world.relay([orderedRow('g', 501)])
    await world.relay([orderedRow('g', 502), orderedRow('g', 503)])
    expect(Object.fromEntries(world.store.rowsRead)).toEqual({ readRows: 4 })
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(501, 503))
  })

  it('still sends the new events of a stream batch that starts with a duplicate record', async () => {
    const world = createRelayWorld()
    for (const n of range(1, 2)) world.store.put(relayedRow(orderedRow('g', n)))
    for (const n of range(3, 300)) world.store.put(orderedRow('g', n))
    await world.relayRecords(records(range(2, 50).map((n) => orderedRow('g', n))))
    expect(arrivals(world.queue, 'shop/g').slice(0, 48)).toEqual(range(3, 50))
  })

  it('stops soon after finishing its stream batch, even if new events keep arriving', async () => {
    const world: RelayWorld = createRelayWorld({
      routes: (queue) => [{ to: { ...queue, publish: (messages, signal) => fasterThan(queue, messages, signal) } }],
    })
    let written = 60
    const fasterThan = (queue: FakeQueue, ...sent: Parameters<FakeQueue['publish']>) => {
      world.store.put(orderedRow('g', ++written))
      world.store.put(orderedRow('g', ++written))
      return queue.publish(...sent)
    }
    const rows = range(1, 60).map((n) => orderedRow('g', n))
    expect(await world.relay(rows)).toEqual([])
    const sent = arrivals(world.queue, 'shop/g')
    expect(sent).toEqual(range(1, sent.length))
    expect(sent.length).toBeGreaterThanOrEqual(60)
    expect(sent.length).toBeLessThan(60 + 25)
  })

  it('sends a backlog of large events in order, with a bounded number of queries', async () => {
    const world = createRelayWorld()
    const body = (n: number, length: number) => JSON.stringify({ of: `G#shop/g ${n}`, data: 'x'.repeat(length) })
    world.store.put(relayedRow(orderedRow('g', 1)))
    const rows = range(2, 25).map((n) => orderedRow('g', n, { body: body(n, n === 9 ? 390_000 : 100_000) }))
    for (const row of rows) world.store.put(row)
    await world.clock.advance(121_000)
    await world.sweep()
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(2, 25))
    // Each query returns up to 1 MB. The relay keeps at least two of those rows in memory, or just one if it exceeds
    // 256 KB.
    expect(world.store.calls.get('readGroup')).toBeLessThanOrEqual(16)
  })

  it('sends a new event even though the previous one is a dead letter', async () => {
    const world = createRelayWorld()
    world.store.put(orderedRow('g', 1))
    world.store.put(deadRow(orderedRow('g', 2)))
    await world.relay([orderedRow('g', 3)])
    // A pending row that precedes a dead or relayed row counts as redriven, so the relay leaves row 1 to the sweeper.
    expect(arrivals(world.queue, 'shop/g')).toEqual([3])
    expect(states(world, [1, 2, 3])).toEqual(['pending', 'dead', 'relayed'])
  })

  it(
    'ignores duplicate stream records of events that it has already sent',
    proves('records-dropped-or-doubled'),
    async () => {
      const world = createRelayWorld()
      const rows = range(1, 3).map((n) => orderedRow('g', n))
      await world.relay(rows)
      expect(await world.relayRecords(records(rows))).toEqual([])
      expect(world.queue.accepted).toHaveLength(3)
    },
  )

  it(
    'leaves an event to the sweeper if its stream record arrives before its outbox row is readable',
    proves('hint-before-row'),
    async () => {
      const world = createRelayWorld()
      world.store.put(relayedRow(orderedRow('g', 1)))
      await world.relayRecords(records([orderedRow('g', 2)]))
      expect(world.queue.requests).toEqual([])
      world.store.put(orderedRow('g', 2))
      await world.clock.advance(121_000)
      await world.sweep()
      expect(arrivals(world.queue, 'shop/g')).toEqual([2])
    },
  )
})

describe("a gap in a group's sequence numbers", () => {
  it("makes the relay wait if the missing event's transaction is still committing", proves('torn-query'), async () => {
    const world = createRelayWorld()
    world.store.put(relayedRow(orderedRow('g', 1)))
    const rows = [orderedRow('g', 2), orderedRow('g', 3)]
    for (const row of rows) world.store.put(row)
    world.store.tear(key(2), 100)
    expect(await world.relayRecords(records(rows))).toEqual([])
    expect(world.store.calls.get('readBefore')).toBeGreaterThan(0)
    expect(arrivals(world.queue, 'shop/g')).toEqual([2, 3])
  })

  it('does not stop Lambda from retrying the stream record when the destination is down', async () => {
    const world = createRelayWorld()
    world.queue.outage = 'AccessDenied'
    const rows = [orderedRow('g', 1), orderedRow('g', 2)]
    for (const row of rows) world.store.put(row)
    world.store.tear(key(1), 100)
    expect(await world.relayRecords(records(rows.slice(0, 1)))).toEqual([numbered(1)])
    expect(states(world, [1, 2])).toEqual(['pending', 'pending'])
  })

  it('does not break the order if the gap is between unsent events', proves('torn-query'), async () => {
    const world = createRelayWorld()
    for (const n of range(1, 6)) world.store.put(orderedRow('g', n))
    world.store.tear(key(4), 50)
    await world.relayRecords(records([orderedRow('g', 6)]))
    expect(arrivals(world.queue, 'shop/g')).toEqual([1, 2, 3, 4, 5, 6])
  })

  it('does not break the order if two consecutive events are not visible yet', async () => {
    const world = createRelayWorld()
    world.store.put(relayedRow(orderedRow('g', 1)))
    for (const n of range(2, 4)) world.store.put(orderedRow('g', n))
    world.store.tear(key(2), 100)
    world.store.tear(key(3), 100)
    await world.relayRecords(records([orderedRow('g', 4)]))
    expect(arrivals(world.queue, 'shop/g')).toEqual([2, 3, 4])
  })

  it("makes the relay leave the group to the sweeper if the missing event's transaction hangs", async () => {
    const world = createRelayWorld()
    world.store.put(relayedRow(orderedRow('g', 1)))
    for (const n of range(2, 3)) world.store.put(orderedRow('g', n))
    world.store.tear(key(2), 600_000)
    expect(await world.relayRecords(records([orderedRow('g', 3)]))).toEqual([])
    expect(world.queue.requests).toEqual([])
    expect(world.counts.get('leftToSweeper')).toBe(1)
  })

  it('is skipped if the missing number was never used', async () => {
    const world = createRelayWorld()
    await world.relay([orderedRow('g', 3), orderedRow('g', 7), orderedRow('g', 8)])
    expect(arrivals(world.queue, 'shop/g')).toEqual([3, 7, 8])
    expect(world.store.calls.get('readBefore')).toBe(2)
  })
})

describe('unsendable events in an ordered group', () => {
  it(
    'an event that fails to send blocks only the later events of its own group',
    proves('group-never-overtaken'),
    async () => {
      const world = createRelayWorld()
      world.queue.fails = ({ body }) => (body.includes('shop/g 0000000000000003') ? 'InternalError' : undefined)
      const rows = [...range(1, 6).map((n) => orderedRow('g', n)), ...range(1, 6).map((n) => orderedRow('h', n))]
      expect(await world.relay(rows)).toEqual([])
      expect(arrivals(world.queue, 'shop/g')).toEqual([1, 2])
      expect(arrivals(world.queue, 'shop/h')).toEqual(range(1, 6))
      expect(states(world, range(1, 6))).toEqual(['relayed', 'relayed', 'pending', 'pending', 'pending', 'pending'])
      world.queue.fails = () => undefined
      await world.clock.advance(121_000)
      await world.sweep()
      expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 6))
    },
  )

  it(
    'an event that SQS rejects as invalid is dead-lettered before the next event is sent',
    proves('refused-for-content'),
    async () => {
      const world = createRelayWorld()
      const buriedAfter: string[][] = []
      world.queue.refuses = ({ body }) => (body.includes('0000000000000003') ? 'InvalidMessageContents' : undefined)
      world.queue.before = async (messages) => {
        if (messages.some(({ body }) => body.includes('0000000000000004'))) buriedAfter.push(states(world, [1, 2, 3]))
      }
      await world.relay(range(1, 6).map((n) => orderedRow('g', n)))
      expect(arrivals(world.queue, 'shop/g')).toEqual([1, 2, 4, 5, 6])
      expect(buriedAfter).toEqual([['relayed', 'relayed', 'dead']])
      expect(states(world, [3, 6])).toEqual(['dead', 'relayed'])
    },
  )

  it('a rejected event is dead-lettered only after the previous event is marked as relayed', async () => {
    const world = createRelayWorld()
    world.queue.refuses = ({ body }) => (body.includes('0000000000000002') ? 'InvalidMessageContents' : undefined)
    // The read of row 1 consumes the 'ok', so the write that marks the row as relayed fails.
    world.store.disturbMarks('ok', 'failed')
    await world.relay(range(1, 3).map((n) => orderedRow('g', n)))
    expect(states(world, [1, 2, 3])).toEqual(['pending', 'pending', 'pending'])
    expect(arrivals(world.queue, 'shop/g')).toEqual([1])
  })

  it('a rejected event keeps blocking its group if the dead-letter write fails', async () => {
    const world = createRelayWorld()
    world.queue.refuses = ({ body }) => (body.includes('0000000000000002') ? 'InvalidMessageContents' : undefined)
    world.store.fail('deadLetter')
    await world.relay(range(1, 3).map((n) => orderedRow('g', n)))
    expect(arrivals(world.queue, 'shop/g')).toEqual([1])
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'pending', 'pending'])
  })

  it(
    'an event without a body is dead-lettered, and the rest of the group is sent',
    proves('undecodable-row'),
    async () => {
      const world = createRelayWorld()
      await world.relay([orderedRow('g', 1), orderedRow('g', 2, { extra: { body: undefined } }), orderedRow('g', 3)])
      expect(arrivals(world.queue, 'shop/g')).toEqual([1, 3])
      expect(states(world, [1, 2, 3])).toEqual(['relayed', 'dead', 'relayed'])
    },
  )

  it.each([
    ['has no route yet', { type: 'order.unknown' }],
    ['was written by a newer release', { extra: { v: { N: '2' } } }],
    ['belongs to another Region', { region: 'eu-west-1' }],
  ])('an event blocks its group if the event %s', async (_, options) => {
    const world = createRelayWorld({ routes: (queue) => [{ type: 'order.placed', to: queue }] })
    for (const row of [orderedRow('g', 1), orderedRow('g', 2, options), orderedRow('g', 3)]) world.store.put(row)
    expect(await world.relayRecords(records([orderedRow('g', 3)]))).toEqual([])
    expect(arrivals(world.queue, 'shop/g')).toEqual([1])
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'pending', 'pending'])
  })

  it('an event that matches no route is dead-lettered after an hour', async () => {
    const world = createRelayWorld({ routes: (queue) => [{ type: 'order.placed', to: queue }] })
    await world.relay([orderedRow('g', 1), orderedRow('g', 2, { type: 'order.unknown' }), orderedRow('g', 3)])
    await world.clock.advance(3_600_000 + 110_000)
    await world.sweep()
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'pending', 'pending'])
    await world.clock.advance(20_000)
    await world.sweep()
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'dead', 'relayed'])
    expect(world.store.get(key(2))?.['failure']?.S).toBe('no route takes this source and type')
    expect(arrivals(world.queue, 'shop/g')).toEqual([1, 3])
  })

  it('an event that matches no route is dead-lettered immediately if dated far in the future', async () => {
    const world = createRelayWorld({ routes: (queue) => [{ type: 'order.placed', to: queue }] })
    const due = world.clock.now() + 365 * 86_400_000
    await world.relay([orderedRow('g', 1, { type: 'order.unknown', due }), orderedRow('g', 2)])
    expect(states(world, [1, 2])).toEqual(['dead', 'relayed'])
  })

  it('an event is marked as relayed without being sent if its route has no destination', async () => {
    const world = createRelayWorld({
      routes: (queue) => [
        { type: 'unwanted', to: [] },
        { type: 'order.placed', to: queue },
      ],
    })
    await world.relay([orderedRow('g', 1), orderedRow('g', 2, { type: 'unwanted' }), orderedRow('g', 3)])
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'relayed', 'relayed'])
    expect(arrivals(world.queue, 'shop/g')).toEqual([1, 3])
    const nowhere = createRelayWorld({ routes: () => [{ to: [] }] })
    await nowhere.relay(range(1, 60).map((n) => orderedRow('g', n)))
    expect(new Set(states(nowhere, range(1, 60)))).toEqual(new Set(['relayed']))
  })

  it('an event erased by `forget` stays pending until the earlier events are sent', async () => {
    const world = createRelayWorld()
    world.queue.fails = ({ body }) => (body.includes('0000000000000001') ? 'InternalError' : undefined)
    const forgotten = orderedRow('g', 2, { extra: { body: undefined, forgotten: { N: '1' } } })
    for (const row of [orderedRow('g', 1), forgotten, orderedRow('g', 3)]) world.store.put(row)
    await world.clock.advance(121_000)
    await world.sweep()
    expect(states(world, [1, 2, 3])).toEqual(['pending', 'pending', 'pending'])
    world.queue.fails = () => undefined
    await world.sweep()
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'relayed', 'relayed'])
    expect(arrivals(world.queue, 'shop/g')).toEqual([1, 3])
  })

  it('the relay does not send an event whose outbox row it read more than a minute ago', async () => {
    // Another process may have sent the event since that read.
    const world = createRelayWorld()
    world.queue.before = (messages) => world.clock.sleep(messages.length > 0 ? 4_000 : 0)
    await world.relay(range(1, 25).map((n) => orderedRow('g', n)))
    const sent = arrivals(world.queue, 'shop/g')
    expect(sent.length).toBeGreaterThan(10)
    expect(sent.length).toBeLessThanOrEqual(16)
    expect(states(world, [sent.length, sent.length + 1])).toEqual(['relayed', 'pending'])
  })
})

describe('with several destinations, the relay', () => {
  const crossed = () => {
    const made: { two?: FakeQueue } = {}
    const world = createRelayWorld({
      routes: (one, clock) => {
        made.two = createFakeQueue('two', clock)
        return [
          { type: 'to.one', to: one },
          { type: 'to.two', to: made.two },
          { type: 'to.both', to: [one, made.two] },
        ]
      },
    })
    if (made.two === undefined) throw new Error('no routes')
    return { world, two: made.two }
  }

  it(
    'keeps a sent event pending while an earlier event waits for another destination',
    proves('crossed-destinations'),
    async () => {
      const { world, two } = crossed()
      two.outage = 'QueueDoesNotExist'
      const rows: RowImage[] = [orderedRow('g', 4, { type: 'to.two' }), orderedRow('g', 5, { type: 'to.one' })]
      expect(await world.relay(rows)).toEqual([])
      expect(arrivals(world.queue, 'shop/g')).toEqual([5])
      expect(states(world, [4, 5])).toEqual(['pending', 'pending'])
      expect(world.store.get(key(5))?.['accepted']?.SS).toEqual(['queue'])

      // Row 6 is routed to both queues, and must not overtake an earlier row on either of them.
      expect(await world.relay([orderedRow('g', 6, { type: 'to.both' })])).toEqual([])
      expect(arrivals(two, 'shop/g')).toEqual([])
      two.outage = undefined
      await world.clock.advance(600_000)
      await world.sweep()
      expect(arrivals(two, 'shop/g')).toEqual([4, 6])
      expect(world.queue.accepted.map(({ body }) => Number(JSON.parse(body).of.split(' ')[1]))).toEqual([5, 6])
      expect(states(world, [4, 5, 6])).toEqual(['relayed', 'relayed', 'relayed'])
    },
  )

  it(
    'does not resend events to a healthy destination when another destination recovers from an outage',
    proves('crossed-destinations'),
    async () => {
      const { world, two } = crossed()
      two.outage = 'QueueDoesNotExist'
      const rest = range(2, 60)
      world.store.put(orderedRow('g', 1, { type: 'to.two' }))
      for (const n of rest) world.store.put(orderedRow('g', n, { type: 'to.one' }))
      await world.clock.advance(121_000)
      expect(await world.sweep()).toMatchObject({ relayed: 0 })
      expect(arrivals(world.queue, 'shop/g')).toEqual(rest)
      expect(new Set(states(world, range(1, 60)))).toEqual(new Set(['pending']))
      two.outage = undefined
      await world.clock.advance(600_000)
      expect(await world.sweep()).toMatchObject({ relayed: 60 })
      expect(world.queue.accepted).toHaveLength(59)
    },
  )

  it("delays dead-lettering a rejected event until the event's other destination has received it", async () => {
    const { world, two } = crossed()
    two.outage = 'AccessDenied'
    world.queue.refuses = ({ body }) => (body.includes('0000000000000002') ? 'InvalidMessageContents' : undefined)
    await world.relay([
      orderedRow('g', 1, { type: 'to.two' }),
      orderedRow('g', 2, { type: 'to.both' }),
      orderedRow('g', 3, { type: 'to.one' }),
    ])
    expect(states(world, [1, 2, 3])).toEqual(['pending', 'pending', 'pending'])
    expect(arrivals(world.queue, 'shop/g')).toEqual([3])
    two.outage = undefined
    await world.clock.advance(600_000)
    await world.sweep()
    expect(arrivals(two, 'shop/g')).toEqual([1, 2])
    expect(arrivals(world.queue, 'shop/g')).toEqual([3])
    expect(states(world, [1, 2, 3])).toEqual(['relayed', 'dead', 'relayed'])
  })

  it('stops waiting for an unresponsive destination, and probes it every 30 seconds', async () => {
    const { world, two } = crossed()
    two.before = () => new Promise(() => {})
    const took: number[] = []
    for (const n of range(1, 20)) {
      const begun = world.clock.now()
      const rows = range(1, 99).map((m) => orderedRow(`g${n}-${m}`, 1, { type: 'to.one', created: begun }))
      await world.relay([orderedRow(`silent${n}`, 1, { type: 'to.two', created: begun }), ...rows])
      took.push(world.clock.now() - begun)
      await world.clock.advance(2_000)
    }
    expect(took.filter((ms) => ms > 1_000)).toHaveLength(2)
    expect(two.requests).toHaveLength(3)
    expect(world.queue.delivered).toHaveLength(20 * 99)
  })

  it('avoids reading the whole backlog of a destination that is down', async () => {
    const { world, two } = crossed()
    two.outage = 'AccessDenied'
    for (const n of range(1, 1000)) world.store.put(unorderedRow(`k${n}`, { type: 'to.two' }))
    for (const n of range(1, 1000)) world.store.put(orderedRow(`h${n}`, 1, { type: 'to.two' }))
    for (const n of range(1, 100)) world.store.put(unorderedRow(`k${n}`, { source: 'late', type: 'to.one' }))
    await world.clock.advance(121_000)
    expect(await world.sweep()).toMatchObject({ relayed: 100, paused: ['two'] })
    const rowsRead = (world.store.rowsRead.get('readRows') ?? 0) + (world.store.rowsRead.get('readGroup') ?? 0)
    expect(rowsRead).toBeLessThan(700)
    two.outage = undefined
    await world.clock.advance(30_000)
    expect(await world.sweep()).toMatchObject({ relayed: 2000 })
  })

  it('lets Lambda retry a stream batch only if every destination in the batch is down', async () => {
    const { world, two } = crossed()
    two.outage = 'ServiceUnavailable'
    expect(await world.relay([orderedRow('g', 1, { type: 'to.two' })])).toEqual([numbered(1)])
    expect(await world.relay([orderedRow('h', 1, { type: 'to.one' }), orderedRow('g', 2, { type: 'to.two' })])).toEqual(
      [],
    )
  })
})

function hash({ dynamodb }: StreamRecord): number {
  return (Number(dynamodb?.SequenceNumber) * 7919) % 61
}
