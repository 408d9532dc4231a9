import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import type { RowImage } from '../../../src/table/read-row.ts'
import { orderedRow, relayedRow } from '../../support/outbox-rows.ts'
import { arrivals } from '../../support/services/fake-queue.ts'
import { createRelayWorld, records } from '../../support/setups/relay-world.ts'
import { runs } from '../runs.ts'

/**
 * A random group whose oldest rows were already sent. Most of those are marked as relayed, and some are pending again
 * after a redrive.
 */
const plan = fc.record({
  sent: fc.array(fc.constantFrom('relayed', 'relayed', 'redriven'), {
    minLength: 1,
    maxLength: 40,
    size: 'max',
  }),
  /**
   * The number of newer rows that were never sent. It is large, so that the oldest pending row is far from the end of
   * the group.
   */
  fresh: fc.integer({ min: 90, max: 160 }),
  /**
   * The index of the first row in the stream batch. It can be a row that was already sent, because the stream can
   * redeliver records.
   */
  from: fc.nat({ max: 80 }),
  length: fc.integer({ min: 1, max: 40 }),
})

function rowOf(sequence: number, state: string): RowImage {
  if (state === 'relayed') return relayedRow(orderedRow('g', sequence))
  return orderedRow('g', sequence, state === 'redriven' ? { redrives: 1 } : {})
}

it('the relay never skips an unsent event in a group with a long backlog', async () => {
  const property = fc.asyncProperty(plan, async ({ sent, fresh, from, length }) => {
    const world = createRelayWorld()
    const states = [...sent, ...Array.from({ length: fresh }, () => 'fresh')]
    for (const [index, state] of states.entries()) world.store.put(rowOf(index + 1, state))
    const batch = states.map((_, index) => orderedRow('g', index + 1)).slice(from, from + length)
    await world.relayRecords(records(batch))
    const arrived = arrivals(world.queue, 'shop/g')
    expect(arrived).toEqual(arrived.toSorted((a, b) => a - b))
    const neverSent = states.flatMap((state, index) => (state === 'fresh' ? [index + 1] : []))
    const first = arrived.filter((sequence) => neverSent.includes(sequence))
    expect(first).toEqual(neverSent.slice(0, first.length))
  })
  await fc.assert(property, runs(150))
})
