import { expect } from 'vitest'
import {
  discard,
  listDeadLetters,
  pause,
  redrive,
  replay,
  resume,
  type VerifyResult,
  verify,
} from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { EVERY_HANDLER, HANDLERS, type Plan, type Step, VERSIONS } from './plan.ts'
import { checkNoFalseReport, checkNoMissedLoss, type Letters } from './rules.ts'
import { openWorld, type World } from './world.ts'

const WHO = { by: 'ann', reason: 'test' }
const AGREE = { onEstimate: () => true }

/** Plays the steps, empties the queue, and compares `verify` with the record. Returns the number of losses. */
export async function play({ first, steps }: Plan): Promise<number> {
  const world = openWorld(first)
  for (const step of steps) await take(world, step)
  for (const { handlerFaults } of world.record.values())
    for (const [name, handlerFault] of handlerFaults) if (handlerFault === 'waits') handlerFaults.delete(name)
  await take(world, { do: 'resume' })
  await settle(world)
  const [found, letters] = [await verify(world.system, AGREE), await lettersOf(world)]
  expect(found).toMatchObject({ waiting: 0, unknown: 0 })
  // The letter of an event that only a backfill has brought counts if it is lost.
  expect(found.checked).toBe(new Set([...world.record.keys(), ...found.events.map(({ id }) => id)]).size)
  checkNoFalseReport(world, found, letters)
  checkNoMissedLoss(world, found, letters)

  await take(world, { do: 'fix' })
  world.deploy([EVERY_HANDLER])
  // As "Roll back" in docs/guides/changes.md says. The handler is awaited until the consumer has run with it again.
  const force = [...world.record.values()].some((entry) => HANDLERS.some((name) => world.wasRolledBack(name, entry)))
  if (force) {
    world.route(['a'])
    await world.write({ type: 'a', group: undefined, handler: 'ship', handlerFault: undefined })
    await run(world)
  }
  const ended = [...world.record.values()].flatMap((entry) =>
    [...entry.outcomes]
      .filter(([name, outcome]) => outcome !== 'waits' && !letters.get(entry.id)?.has(name))
      .map(([name]) => ({ entry, name, runs: entry.runs.filter((one) => one === name).length })),
  )
  // The default repair comes first. An event that only a backfill has brought is owed to the newest version, which the
  // first repair that sends anything changes.
  const insisting = { force, outOfOrder: true }
  const repair = async (flags: object) => {
    const result = await verify(world.system, { ...AGREE, repair: WHO, ...flags, perSecond: 1000 })
    await settle(world)
    return result
  }
  await repair({})
  await repair(insisting)
  // A repair asks if another name has taken an event in a handler's place. Here, each handler has work of its own.
  const { unrepaired, events } = await repair(insisting)
  if (unrepaired?.replaced !== undefined)
    await repair({ ...insisting, force: true, also: await replacedIn(world, events) })
  for (const { entry, name, runs } of ended)
    expect(entry.runs.filter((one) => one === name).length, `the repair ran ${name} of ${entry.id} again`).toBe(runs)
  const repaired = await verify(world.system, AGREE)
  expect(repaired.ok, JSON.stringify(repaired)).toBe(true)
  checkNoMissedLoss(world, repaired, await lettersOf(world))
  return found.unaccounted
}

/** The handlers for which a name that no step deploys beside them has run or stored the event. No other needs `also`. */
async function replacedIn(world: World, events: VerifyResult['events']): Promise<string[]> {
  const letters = await lettersOf(world)
  const areRivals = (...names: string[]): boolean =>
    !VERSIONS.slice(0, EVERY_HANDLER).some((version) => names.every((name) => name in version))

  return events.flatMap(({ id, handlers }) => {
    const takers = [...world.entryOf(id).outcomes.keys(), ...(letters.get(id)?.keys() ?? [])]
    const known = HANDLERS.filter((name) => takers.includes(name))
    return handlers.filter((handler) => known.some((other) => areRivals(handler.slice('c/'.length), other)))
  })
}

async function take(world: World, step: Step): Promise<unknown> {
  const { system, record } = world
  world.skip(60_000)
  switch (step.do) {
    case 'write':
      return world.write(step)
    case 'run':
      return run(world)
    case 'deploy':
      return world.deploy(step.versions)
    case 'route':
      return world.route(step.types)
    case 'purge':
      return world.purge()
    case 'pause':
      return pause(system, { name: `c/${step.handler}`, ...WHO })
    case 'resume':
      return Promise.all(HANDLERS.map((name) => resume(system, { name: `c/${name}` })))
    case 'fix':
      for (const { handlerFaults } of record.values()) handlerFaults.clear()
      return undefined
    case 'redrive':
      return redrive(system, { outOfOrder: true, select: { all: true }, ...WHO })
    case 'discard':
      return discard(system, {
        select: { all: true },
        ...WHO,
        onOutcome: ({ id, handler, outcome }) =>
          outcome === 'done' && record.get(id)?.outcomes.set(handler.slice('c/'.length), 'discarded'),
      })
    case 'backfill':
      return replay(system, {
        force: true,
        source: 'shop',
        handlers: [`c/${step.handler}`],
        again: true,
        ...AGREE,
        ...WHO,
      }).catch((error) => expect(String(error)).toContain('so a replay would run old events after newer ones'))
    case 'verify':
      await runFor(world, 7)
      return checkNoFalseReport(world, await verify(system, AGREE), await lettersOf(world))
  }
}

export async function run(world: World): Promise<void> {
  for (let turns = 0; await world.deliver(); turns += 1) expect(turns, 'deliveries without a wait').toBeLessThan(1000)
}

/** The consumer gets each message within three and a half hours of its time. */
export async function runFor(world: World, hours: number): Promise<void> {
  await run(world)
  for (let passed = 0; passed < hours; passed += 3.5) {
    world.skip(3.5 * HOUR)
    await run(world)
  }
}

export async function settle(world: World): Promise<void> {
  const isEmpty = (): boolean => world.queue.depth().visible + world.queue.depth().invisible === 0
  for (let hours = 0; !isEmpty(); hours += 3.5) {
    expect(hours, 'hours until the queue is empty').toBeLessThan(48)
    await runFor(world, 3.5)
  }
  world.skip(11 * HOUR)
}

async function lettersOf({ system }: World): Promise<Letters> {
  const { items } = await listDeadLetters(system)
  return new Map(
    [...Map.groupBy(items, ({ id }) => id)].map(([id, own]) => [
      id,
      new Map(
        own.map(({ handler, state, redriven, behind }) => {
          const rests = state === 'dead' ? !redriven : behind !== undefined
          return [handler.slice('c/'.length), rests ? 'rests' : 'expects a message'] as const
        }),
      ),
    ]),
  )
}
