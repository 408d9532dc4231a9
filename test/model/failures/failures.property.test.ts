import { it } from 'vitest'
import { redrive, resume } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { holds } from '../simulator/holds.ts'
import { RUNNERS } from '../simulator/site.ts'
import { repeatForgets, startActs } from './operator.ts'
import { type Plan, plansFor } from './plan.ts'
import { checkEnd, checkListing, watch } from './rules.ts'
import { openWorld, type World } from './world.ts'

it.for(RUNNERS)('random operator commands never make a %s lose or duplicate an event', { timeout: 600_000 }, (runner) =>
  holds(plansFor(runner), runner === 'worker' ? 40 : 160, play),
)

it('a group blocked by a dead letter keeps its order under random operator commands', {
  timeout: 600_000,
}, () => {
  const held = plansFor('Lambda consumer').map(
    (plan): Plan => ({
      ...plan,
      events: [
        { at: 0, group: 'g', strict: ['permanent'], loose: [] },
        ...plan.events.map((event) => ({ ...event, at: event.at % 10, group: 'g' as const, loose: [] })),
      ],
      acts: plan.acts.map((act) => ({ ...act, event: act.event % 2 })),
    }),
  )
  return holds(held, 120, play)
})

async function play(plan: Plan): Promise<World> {
  const world = openWorld(plan)
  watch(world)
  const unfinishedActs = startActs(world)
  const steps = [
    () => world.pass(5 * MINUTE),
    world.stopFaults,
    () => {
      world.told.pausedAt = undefined
      return world.pass(3 * MINUTE)
    },
    () => world.operate((system) => resume(system, { name: 'c/strict' })),
    () => settle(world),
    () => world.restart(plan.daysUntilRedrive * DAY),
    () => checkListing(world, unfinishedActs() === 0),
    () => repeatForgets(world),
    () => world.operate((system) => redrive(system, { outOfOrder: true, select: { all: true }, by: 'me' })),
    () => settle(world),
    () => checkEnd(world),
  ]
  for (const step of steps) if (world.violations.length === 0) await step()
  return world
}

/**
 * Waits until the queue and the workers' backlog are empty. Records a violation if that takes more than 20 simulated
 * minutes.
 */
async function settle({ until, pass, queue, outbox, violation }: World): Promise<void> {
  const isQuiet = (): boolean =>
    queue.depth().visible + queue.depth().invisible === 0 &&
    !outbox.items().some(({ shard }) => shard?.S?.startsWith('w#'))
  if (!(await until(isQuiet, 20 * MINUTE))) violation('stuck: events still wait after 20 minutes without faults')
  await pass(5000)
}
