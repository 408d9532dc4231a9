import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { runs } from '../runs.ts'
import { faultsOf, outagesOf } from '../simulator/fault-arbitraries.ts'
import type { Fault, Outage } from '../simulator/faults.ts'
import type { Process } from '../simulator/process.ts'
import { nameOf, openSite, type Site } from '../simulator/site.ts'
import { CATCH_ALLS, type Habit, toolsFor, UNAWAITED } from './careless-writes.ts'

/*
 * Each handler sets its group's price at a provider, through a client that takes no signal, and then writes in one of
 * the careless ways. The oracle reads only the provider and the app's table: each group has its last event's price, each
 * write was applied once, and nothing was declined.
 */

const HABITS: Readonly<Record<string, Habit>> = { ...CATCH_ALLS, ...UNAWAITED }
const OPERATIONS = { consumer: ['TransactWriteItems', 'TransactWriteItems', 'BatchExecuteStatement', 'any'] }

const storm = fc.record<Outage>({
  target: fc.constant('dynamo'),
  op: fc.constant('TransactWriteItems'),
  mentions: fc.constantFrom('debit', 'mail'),
  kind: fc.constantFrom('throttled', 'denied', 'dropped', 'lost'),
  from: fc.constantFrom(0, 0, 20, 60),
  seconds: fc.constantFrom(3, 40, 100),
})

const plan = fc.record({
  seed: fc.nat(),
  faults: faultsOf(OPERATIONS, [1, 4, 12, 70]),
  outages: outagesOf('dynamo'),
  storms: fc.array(storm, { minLength: 1, maxLength: 3 }),
  events: fc.array(
    fc.record({
      group: fc.constantFrom('g', 'g', 'h'),
      habit: fc.constantFrom(...Object.keys(HABITS)),
      /** How long the provider takes in the event's first runs. A lease and an invocation last 30 s. */
      callSeconds: fc.array(fc.constantFrom(0, 0, 25, 45, 200), { maxLength: 2 }),
    }),
    { minLength: 2, maxLength: 6 },
  ),
})

/** A worker that is frozen, or cannot reach the ledger, loses its lease, and its call can then overlap another worker's. */
const keepsLeases = ({ op, kind }: Fault): boolean => op === 'TransactWriteItems' && kind !== 'freeze'

it.for([
  ['a consumer', { runner: 'Lambda consumer', workers: 0 }],
  ['one worker', { runner: 'worker', workers: 1 }],
  ['three workers', { runner: 'worker', workers: 3 }],
] as const)(
  'in %s, a catch-all, a slow call or an unawaited write leads to no wrong result',
  { timeout: 600_000 },
  async ([, runners]) => {
    const property = fc.asyncProperty(plan, async ({ seed, faults, outages, storms, events }) => {
      const prices = new Map<string | undefined, string>()
      const started = new Map<string, number>()

      const handlers = (process: Process) => [
        on(
          't',
          'h',
          async (event, ctx) => {
            const name = nameOf(event)
            const { habit, callSeconds } = event.data as (typeof events)[number]
            const before = started.get(name) ?? 0
            started.set(name, before + 1)

            await process.clock.sleep((callSeconds[before] ?? 0) * 1000)
            prices.set(event.group, name)
            return HABITS[habit]?.handle(toolsFor(site, process, name, ctx))
          },
          { maxAttempts: 100 },
        ),
      ]
      const troubles =
        runners.workers > 1
          ? { faults: faults.filter(keepsLeases), outages: storms }
          : { faults, outages: [...outages, ...storms] }
      const site: Site = openSite({ ...runners, ...troubles, seed, handlers, longPolls: true })
      const written = events.map((data) => ({ ...data, name: site.write(data.group, { data }).name }))
      const owed = written.flatMap(({ habit, name }) => HABITS[habit]?.writes.map((what) => `${what} ${name}`) ?? [])

      site.scheduler.in(5 * MINUTE, site.stopFaults)
      await site.until(() => site.effects.length >= owed.length, 2 * HOUR)
      // A call that was left running has then ended too.
      await site.pass(4 * MINUTE)

      const story = site.transcript.text()
      expect(site.violations, story).toEqual([])
      expect(site.effects.toSorted(), story).toEqual(owed.toSorted())
      expect(prices, story).toEqual(new Map(written.map(({ group, name }) => [group, name])))
    })
    await fc.assert(property, runs(10))
  },
)
