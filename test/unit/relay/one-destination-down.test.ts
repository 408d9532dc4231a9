import { describe, expect, it } from 'vitest'
import type { HintQueues } from '../../../src/relay/index.ts'
import type { RowImage } from '../../../src/table/read-row.ts'
import { volume } from '../../model/runs.ts'
import { keyOfRow, orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { arrivals, createFakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)

function oneDown(hints: HintQueues = {}) {
  const down = createFakeQueue('down', { now: () => world.clock.now() })
  const third = createFakeQueue('third', { now: () => world.clock.now() })
  const world: ReturnType<typeof createRelayWorld> = createRelayWorld({
    hints,
    routes: (queue) => [
      { type: ['healthy', 'both', 'all'], to: queue },
      { type: ['down', 'both', 'all'], to: down },
      { type: 'all', to: third },
    ],
  })
  down.outage = 'AccessDenied'
  const { rowsRead } = world.store
  return {
    ...world,
    down,
    third,
    row: (n: number, type = 'both', more = {}) => orderedRow('g', n, { type, created: world.clock.now(), ...more }),
    reads: () => (rowsRead.get('readRows') ?? 0) + (rowsRead.get('readGroup') ?? 0),
    sweepLater: () => world.clock.advance(600_000).then(() => world.sweep()),
  }
}

describe('while one destination queue is down,', () => {
  it.each([
    ["all 150 of a group's events", 150, () => 'both'],
    ["many hundreds of a group's events", volume(1500, 300), () => 'both'],
    ["its small share of a group's events", 260, (n: number) => (n % 130 === 0 ? 'healthy' : 'down')],
    ["its half of a group's events", 150, (n: number) => (n % 2 === 0 ? 'healthy' : 'down')],
  ])('a healthy queue receives %s in order', async (_, count, typeOf) => {
    const world = oneDown()
    for (const n of range(1, count)) await world.relay([world.row(n, typeOf(n))])
    const healthy = range(1, count).filter((n) => typeOf(n) !== 'down')
    expect(arrivals(world.queue, 'shop/g')).toEqual(healthy)
    expect(world.reads() / count).toBeLessThan(14)

    const before = world.reads()
    await world.sweepLater()
    expect(world.reads() - before).toBeLessThan(40)

    world.down.outage = undefined
    expect(await world.sweepLater()).toMatchObject({ relayed: count })
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, count).filter((n) => typeOf(n) !== 'healthy'))
    expect(world.queue.accepted).toHaveLength(healthy.length)
  })

  it('another queue that fails briefly catches up without the sweeper', async () => {
    const world = oneDown()
    await world.relay(range(1, 120).map((n) => world.row(n, 'all')))
    world.third.outage = 'InternalError'
    await world.relay(range(121, 135).map((n) => world.row(n, 'all')))
    world.third.outage = undefined
    for (const n of range(136, 160)) await world.relay([world.row(n, 'all')])
    expect(arrivals(world.third, 'shop/g')).toEqual(range(1, 160))
  })

  it('a malformed or rejected event does not block its group for the healthy queue', async () => {
    const world = oneDown()
    world.queue.refuses = ({ body }) => (/000[14]"/.test(body) ? 'InvalidMessageContents' : undefined)
    const rows = range(1, 6).map((n) => world.row(n, 'both', n === 3 ? { body: '' } : {}))
    await world.relay(rows.slice(0, 4))
    world.queue.refuses = () => undefined
    await world.relay(rows.slice(4))
    expect(arrivals(world.queue, 'shop/g')).toEqual([2, 5, 6])

    world.down.outage = undefined
    await world.sweepLater()
    expect(arrivals(world.queue, 'shop/g')).toEqual([2, 5, 6])
    expect(arrivals(world.down, 'shop/g')).toEqual([1, 2, 4, 5, 6])
    const stored = rows.map((row) => world.store.get(keyOfRow(row)))
    expect(stored.map(stateOf)).toEqual(['dead', 'relayed', 'dead', 'dead', 'relayed', 'relayed'])
    expect(stored[0]).toMatchObject({ failure: { S: 'InvalidMessageContents' }, accepted: { SS: ['down'] } })
    expect(stored[0]).not.toHaveProperty('refused')
  })

  it('the relay stops sending a group if it cannot record that an event was rejected', async () => {
    const world = oneDown()
    world.queue.refuses = ({ body }) => (body.includes('0001"') ? 'InvalidMessageContents' : undefined)
    world.store.fail('addProgress')
    await world.relay([world.row(1), world.row(2)])
    expect(world.queue.accepted).toEqual([])
  })

  it('the sweeper needs few reads to find the deliverable events among thousands of blocked ones', async () => {
    const world = oneDown()
    for (const n of range(1, 3050)) world.store.put(unorderedRow(`k${n}`, { type: n <= 50 ? 'healthy' : 'down' }))
    expect(await world.sweepLater()).toMatchObject({ relayed: 50, paused: ['down'] })
    expect(world.store.calls.get('readRows')).toBeLessThanOrEqual(6)
  })

  it('the sweeper sends a deliverable event that is behind 600 blocked events of its group', async () => {
    const world = oneDown()
    for (const n of range(1, 30)) world.store.put(unorderedRow(`k${n}`, { type: 'down', due: n }))
    await world.sweep()
    for (const n of range(1, 601)) world.store.put(world.row(n, n === 601 ? 'healthy' : 'down', { due: n }))
    expect(await world.sweep()).toMatchObject({ paused: ['down'] })
    expect(arrivals(world.queue, 'shop/g')).toEqual([601])
  })

  it('the sweeper delivers an old, redriven event to a healthy queue', async () => {
    const world = oneDown()
    for (const n of range(1, 60)) world.store.put(relayedRow(world.row(n)))
    await world.relay(range(61, 120).map((n) => world.row(n)))
    for (const n of range(1, 30)) world.store.put(world.row(n, n === 30 ? 'healthy' : 'down', { redrives: 1 }))
    await world.sweepLater()
    expect(arrivals(world.queue, 'shop/g')).toEqual([...range(61, 120), 30])
  })
})

describe('when a queue has missed events in an outage, the relay', () => {
  function receiving() {
    const sent: { body: string }[] = []
    const world = oneDown({ handOver: async (message) => sent.push(message) })
    const writeRows = async (rows: RowImage[], beforeReceiver = () => {}) => {
      await world.relay(rows)
      beforeReceiver()
      await world.relayRecords(sent.splice(0))
    }
    const write = (...numbers: number[]) => writeRows(numbers.map((n) => world.row(n)))
    const fallBehind = async (count: number) => {
      for (let n = 1; n < count; n += 50) await write(...range(n, n + 49))
      await world.clock.advance(60_000)
    }
    return { ...world, writeRows, write, fallBehind }
  }

  it("sends each missed event once, as soon as the group's next event arrives", async () => {
    const world = receiving()
    await world.fallBehind(300)
    world.down.outage = undefined
    await world.write(301)
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, 301))
    expect(world.down.accepted.length).toEqual(301)
    expect(world.queue.accepted.length).toEqual(301)
  })

  it('leaves the missed events to the sweeper if there are more than 1,000', async () => {
    const world = receiving()
    await world.fallBehind(1050)
    world.down.outage = undefined
    await world.write(1051)
    expect(world.down.accepted.length).toEqual(0)
    expect(world.queue.accepted.length).toEqual(1051)
    expect(await world.sweepLater()).toMatchObject({ relayed: 1051 })
  })

  it('does not reread the backlog for each new event while the queue is still down', async () => {
    const world = receiving()
    await world.fallBehind(300)
    const before = world.reads()
    for (const n of range(301, 450)) await world.clock.advance(100).then(() => world.write(n))
    // Searching the whole backlog for every new event would read about 400 rows per event.
    expect((world.reads() - before) / 150).toBeLessThan(22)
    world.down.outage = undefined
    await world.clock.advance(25_000)
    await world.write(451)
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, 451))
  })

  it('retries the missed events even under a steady flow of new events', async () => {
    const world = receiving()
    await world.fallBehind(150)
    await world.write(151)
    world.down.outage = undefined
    for (const n of range(152, 270)) await world.clock.advance(100).then(() => world.write(n))
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, 270))
  })

  it('recovers within seconds from a second, short outage', async () => {
    const world = receiving()
    await world.fallBehind(300)
    world.down.outage = undefined
    await world.write(301)
    world.down.outage = 'AccessDenied'
    await world.write(...range(302, 320))
    world.down.outage = undefined
    await world.clock.advance(3000)
    await world.write(321)
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, 321))
  })

  it("sends one group's missed events right after failing to send another group's", async () => {
    const world = receiving()
    const other = (...numbers: number[]) => world.writeRows(numbers.map((n) => orderedRow('h', n, { type: 'both' })))
    await other(...range(1, 40))
    await world.fallBehind(300)
    await world.write(301)
    world.down.outage = undefined
    await other(41)
    expect(arrivals(world.down, 'shop/h')).toEqual(range(1, 41))
  })

  it("retries a failed query for the missed events when the group's next event arrives", async () => {
    const world = receiving()
    await world.fallBehind(50)
    world.down.outage = undefined
    world.counts.clear()
    await world.writeRows([world.row(51)], () => void world.store.fail('readGroup'))
    expect(world.counts.get('leftToSweeper')).toEqual(1)
    expect(world.down.accepted.length).toEqual(0)
    world.store.fix()
    await world.write(52)
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, 52))
  })

  it('sends the missed events to the recovered queue while another queue is still down', async () => {
    const world = receiving()
    world.third.outage = 'AccessDenied'
    await world.writeRows(range(1, 50).map((n) => world.row(n, 'all')))
    await world.clock.advance(60_000)
    world.down.outage = undefined
    await world.relay(range(1, 30).map((n) => unorderedRow(`k${n}`, { type: 'all' })))
    await world.writeRows([world.row(51, 'all')])
    expect(arrivals(world.down, 'shop/g')).toEqual(range(1, 51))
  })

  it("does not read the missed events while the queue's circuit breaker is open", async () => {
    const world = receiving()
    await world.fallBehind(300)
    await world.relay(range(1, 30).map((n) => unorderedRow(`k${n}`, { type: 'down' })))
    const before = world.reads()
    await world.write(301)
    expect(world.reads() - before).toBeLessThan(14)
  })
})
