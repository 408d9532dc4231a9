import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { listDeadLetters, pause, redrive, resume, verify } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { runs } from '../runs.ts'
import { followAdvice } from './operator.ts'
import { type AdviceStep, advicePlans, EVERY_HANDLER, VERSIONS } from './plan.ts'
import { run, runFor, settle } from './play.ts'
import { type Entry, openWorld, type World } from './world.ts'

/* Each handler adds: an event that it finishes twice is counted twice. */

const WHO = { by: 'ann', reason: 'test' }
const PAUSED = ['c', 'c/ship', 'c/mail', 'c/track']

type RunState = {
  readonly world: World
  readonly warned: Set<string>
  /** When the simulation started, in epoch milliseconds. */
  readonly began: number
}

async function take({ world, warned, began }: RunState, step: AdviceStep): Promise<unknown> {
  const { system, record } = world
  world.skip(60_000)
  switch (step.do) {
    case 'write':
      return world.write(step)
    case 'run':
      return run(world)
    case 'receive':
      return world.deliver()
    case 'purge':
      return world.purge()
    case 'pause':
      return pause(system, { name: step.name, ...WHO })
    case 'resume':
      return Promise.all(PAUSED.map((name) => resume(system, { name })))
    case 'fix':
      for (const { handlerFaults } of record.values()) handlerFaults.clear()
      return undefined
    case 'redrive':
      return redrive(system, { outOfOrder: true, select: { all: true }, ...WHO })
    case 'wait': {
      // Skips further waits after 72 hours. `verify` reports any unfinished event whose outbox row expires within two
      // days, even if it is not lost.
      if (world.now() - began > 72 * HOUR) return undefined
      await runFor(world, 7)
      if ([...record.values()].some(({ wasPurged }) => wasPurged)) return undefined
      const found = await verify(system, { onEstimate: () => true })
      return expect(found.ok, `nothing was lost, but ${JSON.stringify(found)}`).toBe(true)
    }
    case 'advice':
      for (const group of await followAdvice(system, step.line)) warned.add(group)
      return undefined
  }
}

/**
 * Redrives only the dead letters that were not redriven before. Redriving the others again could hide a lost event that
 * the repair has missed. Returns whether there were any.
 */
async function redriveDead({ system }: World): Promise<boolean> {
  const { items } = await listDeadLetters(system)
  const dead = items.filter(({ state, redriven }) => state === 'dead' && !redriven)
  for (const { id, handler } of dead)
    await redrive(system, { outOfOrder: true, select: { ids: [id], handler }, ...WHO })
  return dead.length > 0
}

/**
 * Returns the groups whose events finished out of order, except where an event was allowed to overtake a dead letter.
 */
function reordered({ finished, record }: World): readonly string[] {
  const entries = [...record.values()]
  const hasDied = (name: string, one: Entry): boolean =>
    name === 'ship' ? entries.some(({ group, died }) => group === one.group && died.has(name)) : one.died.has(name)
  return finished.flatMap(({ name, entry }, n) => {
    const isLater = (other: Entry) => other.group === entry.group && entries.indexOf(other) > entries.indexOf(entry)
    const before = finished.slice(0, n).filter((one) => isLater(one.entry))
    // The handler `ship` has `onDeadLetter: 'hold'`, so its events must stay in order even after a dead letter.
    const counted = hasDied(name, entry) ? before.filter((one) => name === 'ship' && one.name === name) : before
    return entry.group !== undefined && counted.length > 0 ? [entry.group] : []
  })
}

/**
 * Runs one scenario and checks its outcome. Returns whether a queue purge dropped an event, and whether a group was
 * reordered.
 */
async function play(steps: readonly AdviceStep[], isSlow: boolean): Promise<readonly [boolean, boolean]> {
  const world = openWorld(EVERY_HANDLER, { isSlow })
  const runState = { world, warned: new Set<string>(), began: world.now() }
  // Handles one event first, because `verify` does not report `ok` for a consumer that has never run.
  await world.write({ type: 'a', group: undefined, handler: 'ship', handlerFault: undefined })
  await run(world)
  const ending = [{ do: 'advice', line: 'verify' }, { do: 'fix' }, { do: 'resume' }] as const
  for (const step of [...steps, ...ending]) await take(runState, step)
  do await settle(world)
  while (await redriveDead(world))

  for (const entry of world.record.values())
    for (const [name, type] of Object.entries(VERSIONS[EVERY_HANDLER] ?? {})) {
      const { length } = world.finished.filter((one) => one.entry === entry && one.name === name)
      expect(length, `how often ${name} has counted ${entry.id}`).toBe(Number(type === entry.type))
    }
  for (const { type, firstPages } of world.record.values()) expect(firstPages).toBe(Number(isSlow && type === 'a'))
  const groups = reordered(world)
  expect([...runState.warned], 'the warnings').toEqual(expect.arrayContaining([...groups]))
  return [[...world.record.values()].some(({ wasPurged }) => wasPurged), groups.length > 0]
}

it('running the recovery commands that the CLI suggests gets every event handled exactly once', {
  timeout: 600_000,
}, async () => {
  const played: (readonly [boolean, boolean])[] = []
  await fc.assert(
    fc.asyncProperty(advicePlans, fc.boolean(), async (steps, isSlow) => void played.push(await play(steps, isSlow))),
    runs(40),
  )
  // In a full run, checks that enough random scenarios had no loss, and enough had a reordering. Otherwise some
  // assertions would pass vacuously.
  if (played.length < 40) return
  expect(played.filter(([wasLost]) => !wasLost).length).toBeGreaterThan(played.length / 10)
  expect(played.filter(([, wasReordered]) => wasReordered).length).toBeGreaterThan(played.length / 20)
})
