import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { orderedRow } from '../../support/outbox-rows.ts'
import { arrivals, createFakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld, type RelayWorld } from '../../support/setups/relay-world.ts'
import { runs } from '../runs.ts'

/**
 * Each letter of an event type is a queue that receives it. For example, type `ab` is routed to the queues `a` and `b`.
 */
const TYPES = ['a', 'b', 'c', 'ab', 'bc', 'abc']

const step = fc.record({
  down: fc.constantFrom('', 'a', 'a', 'a', 'ab', 'ac', 'b'),
  types: fc.array(fc.constantFrom(...TYPES), { minLength: 1, maxLength: 3 }),
  count: fc.constantFrom(1, 2, 7, 30, 110),
  hasRecords: fc.constantFrom(true, true, false),
  sweeps: fc.boolean(),
})

it('the sweeper delivers every event to the healthy queues while other queues are down', async () => {
  const property = fc.asyncProperty(
    fc.array(step, { minLength: 3, maxLength: 7 }),
    fc.constantFrom(1, 1, 10),
    async (steps, stride) => {
      const queues = ['a', 'b', 'c'].map((name) => createFakeQueue(name, { now: () => world.clock.now() }))
      const world: RelayWorld = createRelayWorld({
        routes: () => queues.map((to) => ({ type: TYPES.filter((type) => type.includes(to.name)), to })),
      })
      for (const queue of queues)
        queue.refuses = ({ body }) => (queue.name === 'b' && body.includes('30"') ? 'too large' : undefined)
      const written: string[] = []
      const owed = (name: string) =>
        written
          .flatMap((type, n) => (type.includes(name) ? (n + 1) * stride : []))
          .filter((sequence) => name !== 'b' || sequence % 100 !== 30)
      const play = async ({ down, types, count, hasRecords, sweeps }: (typeof steps)[number]) => {
        for (const queue of queues) queue.outage = down.includes(queue.name) ? 'AccessDenied' : undefined
        const rows = Array.from({ length: count }, (_, n) => {
          const type = types[n % types.length] ?? ''
          return orderedRow('g', written.push(type) * stride, { type, created: world.clock.now() })
        })
        for (const row of rows) world.store.put(row)
        if (hasRecords) await world.relay(rows)
        if (!sweeps) return
        await world.clock.advance(121_000)
        await world.sweep()
        for (const queue of queues.filter(({ outage }) => outage === undefined)) {
          expect(arrivals(queue, 'shop/g')).toEqual(owed(queue.name))
          expect(queue.accepted).toHaveLength(queue.delivered.length)
        }
      }
      for (const one of steps) await play(one)
      await play({ down: '', types: ['abc'], count: 1, hasRecords: true, sweeps: true })
      expect(await world.sweep()).toMatchObject({ pending: 0 })
    },
  )
  await fc.assert(property, runs(40))
}, 300_000)
