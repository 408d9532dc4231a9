import { describe, expect, it } from 'vitest'
import { keyOfRow, orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld, type RelayWorld } from '../../support/setups/relay-world.ts'

const rows = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => orderedRow('g', from + n))

describe('a group that is partly sent, and then found behind,', () => {
  /** Rows 1 and 2 can be sent at once. Row 41 has a backlog, which begins after a whole chunk of relayed rows. */
  function relayAroundBacklog({ store, relay }: RelayWorld) {
    for (const row of [...rows(3, 27).map(relayedRow), ...rows(28, 40)]) store.put(row)
    return relay([...rows(1, 2), orderedRow('g', 41)])
  }

  it('has its sent rows marked before it is handed over', async () => {
    const states: string[] = []
    const handOver = async () => states.push(...rows(1, 2).map((row) => stateOf(world.store.get(keyOfRow(row)))))
    const world: RelayWorld = createRelayWorld({ hints: { handOver } })
    await relayAroundBacklog(world)
    expect(states).toEqual(['relayed', 'relayed'])
  })

  it('is reread if the hand-over fails, so that no row is sent twice', async () => {
    const world = createRelayWorld({ hints: { handOver: () => Promise.reject(new Error('refused')) } })
    await relayAroundBacklog(world)
    expect(world.counts.get('hintFailed')).toBe(1)
    const bodies = [...rows(1, 2), ...rows(28, 41)].map((row) => row['body']?.S)
    expect(world.queue.accepted.map(({ body }) => body)).toEqual(bodies)
  })
})

describe.each([
  ['without a group', (options: object) => unorderedRow('a', options)],
  ['in a group', (options: object) => orderedRow('g', 1, options)],
])('after a brief fault, a row %s that is not due', (_, rowWith) => {
  it.each([
    ['gets wake-ups if its stream record is new', 0, 5],
    ['gets no wake-up if its stream record is old', 180_000, 0],
  ])('%s', async (_, ageMs, expected) => {
    const wakeUps: unknown[] = []
    const { relay, queue, clock, counts } = createRelayWorld({
      hints: { wakeUp: async (message) => wakeUps.push(message), handOver: async () => {} },
      routes: (queue, clock) => [{ to: queue }, { type: 'idle', to: createFakeQueue('idle', clock) }],
    })
    queue.outage = 'RequestThrottled'
    await relay([rowWith({ created: clock.now() - ageMs, due: clock.now() + 120_000 })])
    expect(counts.get('sendFailed')).toEqual(1)
    expect(wakeUps.length).toEqual(expected)
  })
})
