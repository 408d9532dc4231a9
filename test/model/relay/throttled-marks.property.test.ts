import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { orderedRow, stateOf } from '../../support/outbox-rows.ts'
import { arrivals } from '../../support/services/fake-queue.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'
import { runs } from '../runs.ts'
import { chance } from '../simulator/chance.ts'

const GROUPS = ['a', 'b', 'c', 'd', 'e', 'f']

const plan = fc.record({
  seed: fc.nat(),
  /** The fraction of "mark as relayed" writes that DynamoDB throttles. */
  share: fc.constantFrom(0.3, 0.7, 0.9),
  hintsAtOnce: fc.constantFrom(1, 10),
  /**
   * The stream batches. `rows` is the number of new rows in each group, and `receives` is whether the relay then
   * processes its queue of handed-over groups.
   */
  batches: fc.array(
    fc.record({
      rows: fc.array(fc.constantFrom(0, 1, 2, 3, 30), { minLength: GROUPS.length, maxLength: GROUPS.length }),
      receives: fc.boolean(),
    }),
    { minLength: 2, maxLength: 6 },
  ),
})

it('under DynamoDB throttling, only events that could not be marked as relayed are sent twice', async () => {
  const property = fc.asyncProperty(plan, async ({ seed, share, hintsAtOnce, batches }) => {
    const hints: { body: string }[] = []
    const world = createRelayWorld({ hints: { handOver: async (hint) => hints.push(hint) } })
    let marks = 0
    world.store.answerMarks(() => (chance(seed + 1, ++marks) < share ? 'throttled' : 'ok'))
    const unmarked = (): number => world.counts.get('markFailed') ?? 0
    const receive = async (): Promise<void> => {
      const before = unmarked()
      while (hints.length > 0) await world.relayRecords(hints.splice(0, hintsAtOnce))
      expect(unmarked()).toBe(before)
    }
    const written = GROUPS.map((): number[] => [])
    for (const { rows, receives } of batches) {
      const rowsOf = (sequences: number[], n: number) =>
        Array.from({ length: rows[n] ?? 0 }, () => orderedRow(GROUPS[n] ?? '', sequences.push(sequences.length + 1)))
      await world.relay(written.flatMap(rowsOf))
      if (receives) await receive()
    }
    await receive()
    const leftByStream = unmarked()
    await world.clock.advance(121_000)
    await world.sweep()
    expect(world.store.all().filter((row) => stateOf(row) === 'pending')).toEqual([])
    expect(GROUPS.map((group) => arrivals(world.queue, `shop/${group}`))).toEqual(written)
    expect(world.queue.accepted.length - written.flat().length).toBe(leftByStream)
  })
  await fc.assert(property, runs(40))
})
