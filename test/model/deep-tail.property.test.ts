import fc from 'fast-check'
import { expect, it } from 'vitest'
import type { RowImage } from '../../src/table/read-row.ts'
import { arrivals } from '../support/fake-queue.ts'
import { orderedRow, relayedRow } from '../support/outbox-rows.ts'
import { createRelayWorld, records } from '../support/relay-world.ts'
import { runs } from './runs.ts'

/** A group whose lower part was sent once: most of it is relayed, some of it waits again. */
const plan = fc.record({
  sent: fc.array(fc.constantFrom('relayed', 'relayed', 'redriven'), {
    minLength: 1,
    maxLength: 40,
    size: 'max',
  }),
  /** Rows above that wait for the first time; many, so that the tail begins deep. */
  fresh: fc.integer({ min: 90, max: 160 }),
  /** Where the batch begins: records may come again. */
  from: fc.nat({ max: 80 }),
  length: fc.integer({ min: 1, max: 40 }),
})

function rowOf(sequence: number, state: string): RowImage {
  if (state === 'relayed') return relayedRow(orderedRow('g', sequence))
  return orderedRow('g', sequence, state === 'redriven' ? { redrives: 1 } : {})
}

it('in a group with many rows, no new event is sent before an older new one', async () => {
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
