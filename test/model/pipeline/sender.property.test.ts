import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { silentTelemetry } from '../../../src/base/telemetry.ts'
import { createTimeBudget } from '../../../src/base/time-budget.ts'
import { createBreaker } from '../../../src/destination/breaker.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createSender } from '../../../src/destination/sender.ts'
import { bodyFor } from '../../support/identity.ts'
import { runs } from '../runs.ts'
import { silent } from '../simulator/simulator.ts'
import { faultsOf } from './arbitraries.ts'
import type { Plan } from './plan.ts'
import { createWorld } from './world.ts'

/**
 * Random messages, each submitted to the sender after `at` ms. Several messages of one group can overlap, which is
 * harsher than what the real relay does.
 */
const entries = fc.array(fc.record({ group: fc.constantFrom('g', 'h', 'i'), at: fc.nat({ max: 500 }) }), {
  maxLength: 15,
})

describe("the relay's message sender", () => {
  it('never sends two events of a group concurrently, even if requests fail', async () => {
    const property = fc.asyncProperty(
      entries,
      fc.array(faultsOf('relay'), { maxLength: 4 }),
      fc.nat(),
      async (all, faults, seed) => {
        const world = createWorld(planOf(faults, seed))
        world.beginPhase(0)
        const process = world.spawn('relay')
        const { clock } = process
        const queue = world.queue('q1.fifo')
        const publisher = createSqsPublisher({ client: world.sqs.clientFor(process), queueUrl: queue.url })
        const budget = createTimeBudget(clock, 60_000)
        const sender = createSender({
          publisher,
          breaker: createBreaker(clock),
          clock,
          budget,
          telemetry: silentTelemetry,
          logger: silent,
        })
        let settled = 0
        for (const [n, { group, at }] of all.entries()) {
          const body = bodyFor({ source: 'shop', group, sequence: n + 1 })
          const send = (): void => {
            const message = { deduplicationId: `d${n}`, groupId: `shop/${group}`, body }
            void sender.send(message, clock.now() + 60_000).then(() => {
              settled += 1
            })
          }
          world.scheduler.in(at, send)
        }
        await world.scheduler.run(() => false)
        const twice = world.violations.filter((violation) => violation.startsWith('two entries'))
        expect(twice, world.transcript.text()).toEqual([])
        if (process.isAlive()) expect(settled).toBe(all.length)
      },
    )
    await fc.assert(property, runs(150))
  })
})

function planOf(faults: Plan['faults'], seed: number): Plan {
  const stream = { shards: 1, drops: 0, doubles: 0, shuffled: false }
  const phases = [{ steps: [], outages: [], rest: 0, keepsDead: false }]
  return {
    seed,
    faults,
    phases,
    skews: {},
    stream,
    scripts: [['ok']],
    refusesFor: 0,
    visibility: 900,
    concurrency: 1,
    batch: 10,
  }
}
