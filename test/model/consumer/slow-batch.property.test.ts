import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { type HandleFunction, on } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { faultsOf } from '../simulator/fault-arbitraries.ts'
import { holds } from '../simulator/holds.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite, type Site } from '../simulator/site.ts'

/**
 * The duration and outcome of each successive handler run for one event. Once the list is used up, the handler commits
 * immediately.
 */
const script = fc.array(
  fc.record({ ms: fc.constantFrom(0, 0, 1500, 8000), ends: fc.constantFrom('ok', 'ok', 'ok', 'throw', 'die') }),
  { maxLength: 2 },
)

const plans = fc.record({
  seed: fc.nat(),
  faults: faultsOf({ consumer: ['DeleteMessageBatch', 'ChangeMessageVisibilityBatch', 'any'] }, [4, 12, 40]),
  onDeadLetter: fc.constantFrom('continue', 'hold'),
  events: fc.array(
    fc.record({ group: fc.constantFrom('a', 'b', 'c'), at: fc.constantFrom(0, 0, 3000, 9000), script }),
    {
      minLength: 4,
      maxLength: 14,
    },
  ),
})

it('slow handlers in a batch never cause lost, duplicated or reordered events', { timeout: 600_000 }, () =>
  holds(plans, 80, async ({ events, onDeadLetter, ...faultPlan }) => {
    const scripts = new Map<string, (typeof events)[number]['script'][number][]>()
    const handleIn =
      (process: Process): HandleFunction =>
      async (event, context) => {
        const { ms = 0, ends = 'ok' } = scripts.get(nameOf(event))?.shift() ?? {}
        site.transcript.tell(process.name, `runs ${nameOf(event)} for ${ms} ms: ${ends}`)
        await process.clock.sleep(ms)
        if (ends === 'throw') throw new Error('no')
        if (ends === 'die') await new Promise(() => process.kill('by its handler'))
        await count('h', event, context)
      }
    const site: Site = openSite({
      ...faultPlan,
      runner: 'Lambda consumer',
      handlers: (process) => [on('t', 'h', handleIn(process), { onDeadLetter, maxAttempts: 100 })],
    })
    const { scheduler, effects, queue } = site
    for (const { group, at, script } of events) scheduler.in(at, () => scripts.set(site.write(group).name, [...script]))
    await site.pass(5 * MINUTE)
    site.stopFaults()
    expect(await site.until(() => queue.depth().visible + queue.depth().invisible === 0, 60 * MINUTE)).toBe(true)

    for (const group of ['a', 'b', 'c']) {
      const written = [...scripts.keys()].filter((name) => name.startsWith(group)).map((name) => `h ${name}`)
      const handled = effects.filter((effect) => effect.startsWith(`h ${group}`))
      if (handled.join() !== written.join()) site.violation(`lost, doubled or reordered: ${handled} of ${written}`)
    }
    return site
  }),
)
