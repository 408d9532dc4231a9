import { describe, expect, it } from 'vitest'
import { beginRun } from '../../../../src/relay/run.ts'
import { sweep } from '../../../../src/relay/sweep/sweeper.ts'
import { runs, TRIES_ALL } from '../../../model/runs.ts'
import { MINUTE } from '../../../support/durations.ts'
import { orderedRow, REGION, relayedRow, stateOf, unorderedRow } from '../../../support/outbox-rows.ts'
import { proves } from '../../../support/project/cases.ts'
import { arrivals } from '../../../support/services/fake-queue.ts'
import { createRelayWorld, driven, type RelayWorld } from '../../../support/setups/relay-world.ts'

const LONG = TRIES_ALL ? 20_000 : 4000
const dayAgo = 1_700_000_000_000 - 24 * 60 * MINUTE
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)
const pending = (world: RelayWorld) => world.store.all().filter((row) => stateOf(row) === 'pending')

describe('with a very large outbox table, the sweeper', () => {
  it('reads only the unsent events', proves('sweep-reads-pending-only'), async () => {
    const world = createRelayWorld()
    for (const n of range(1, runs(100_000).numRuns)) world.store.put(relayedRow(unorderedRow(`relayed${n}`)))
    for (const n of range(1, 10)) world.store.put(unorderedRow(`k${n}`, { created: dayAgo }))
    expect(await world.sweep()).toMatchObject({ pending: 10, relayed: 10 })
    expect(Object.fromEntries(world.store.rowsRead)).toEqual({ readIndex: 10, readRows: 10 })
    expect(world.store.calls.get('readIndex')).toBe(64 + 8)
    expect(world.store.calls.get('readRows')).toBe(1)
  })

  it('sends a long group in order, reading at most 500 rows at a time', proves('long-group'), async () => {
    const world = createRelayWorld()
    for (const n of range(1, LONG)) world.store.put(orderedRow('g', n, { created: dayAgo + n }))
    let sweeps = 0
    for (; pending(world).length > 0 && sweeps < 20; sweeps += 1) {
      // Set the queue's latency so that a one-minute sweep can send a little more than half of the group.
      const ms = 100_000 / LONG
      world.queue.before = () => world.clock.sleep(ms)
      expect(await driven(world.clock, sweep(beginRun(world.deps, MINUTE), REGION, world.store), ms)).toMatchObject({
        paused: [],
      })
    }
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, LONG))
    expect(world.queue.accepted).toHaveLength(LONG)
    expect(sweeps).toBeLessThanOrEqual(4)
    expect(world.store.largestRead()).toBeLessThanOrEqual(500)
    expect(world.store.rowsRead.get('readGroup')).toBeLessThanOrEqual(LONG + sweeps * 100)
  })

  it('fires 4,500 timers that are due together, although each shard has more than one page of them', async () => {
    const world = createRelayWorld()
    const due = world.clock.now() - MINUTE
    for (const n of range(1, 4500)) world.store.put(unorderedRow(`k${n}`, { due, shard: `t#${n % 8}` }))

    await world.sweep()

    expect(world.queue.accepted.length).toBe(4500)
    expect(new Set(world.store.all().map(stateOf))).toEqual(new Set(['relayed']))
  })

  it("does not let one group's long backlog starve other events", async () => {
    const world = createRelayWorld()
    for (const n of range(1, 2000)) world.store.put(orderedRow('long', n, { created: dayAgo }))
    for (const n of range(1, 3000)) world.store.put(unorderedRow(`k${n}`, { created: dayAgo + 1 }))
    world.queue.before = () => world.clock.sleep(100)
    await world.sweep()
    expect(pending(world).filter((row) => row['sk']?.S === '-')).toEqual([])
    expect(arrivals(world.queue, 'shop/long').length).toBeLessThan(2000)
  })
})
