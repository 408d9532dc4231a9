import { MINUTE } from '../../support/durations.ts'
import type { Simulator } from '../simulator/simulator.ts'
import { checkResult, finishChange, setAside, tidyUp } from './guide.ts'
import { add, type Tally } from './oracle.ts'
import type { Arrival, Plan, Release, Runner } from './plan.ts'
import { createEditor, type Editor, isSwap, type Version, worksOf } from './versions.ts'
import { openWorld, Violated, type World } from './world.ts'

const HEALTHY: Arrival = { group: undefined, type: 't', trouble: undefined, nth: 0 }
const MAX_PARTS = 3

/** Plays one history, and counts in `tally` what it was made of. */
export async function play(runner: Runner, plan: Plan, tally: Tally): Promise<Simulator> {
  const world = openWorld(runner, plan, tally)
  const editor = createEditor()
  add(tally, 'histories')
  try {
    let version = editor.first(plan.first)
    await world.deploy(version)
    await warmUp(world)
    for (const release of plan.releases) version = await playRelease(world, editor, version, release)
  } catch (error) {
    if (!(error instanceof Violated)) throw error
  }
  return { ...world.simulator, transcript: world.story }
}

/** The guarantees do not cover a version that the ledger has no record of, so each one handles an event of each type. */
async function warmUp(world: World): Promise<void> {
  await world.traffic([HEALTHY, { ...HEALTHY, type: 'u' }], [], 0)
  await world.calm()
}

/** Returns the version that is deployed at the end. */
async function playRelease(world: World, editor: Editor, old: Version, planned: Release): Promise<Version> {
  const { oracle, runner, now } = world
  if (planned.idleMs > 0) await world.idle(planned.idleMs)
  const begunAt = now()
  await world.traffic(planned.traffic.before, worksOf(old), MINUTE)
  const { next, release } = await prepare(world, editor, old, planned)

  const deployedAt = now()
  await rollOut(world, old, next, release)

  const rollback = release.rollback && (release.rollback.returns ? 'returned' : 'stays')
  const [last, other] = rollback === 'stays' ? [old, next] : [next, old]
  const backfills = release.backfills && runner === 'consumer'
  const from = backfills || rollback === 'stays' ? begunAt : deployedAt
  // A worker has no replay, so its new work is owed from its first run.
  for (const work of worksOf(last).filter((one) => !worksOf(old).includes(one)))
    oracle.owe(work, runner === 'worker' ? (oracle.firstRunOf(work) ?? now()) : from)
  const sendsMissed = backfills || release.overlapMs > 0 || rollback === 'stays'
  await finishChange(world, { last, other, from, sendsMissed, rollback })

  await warmUp(world)
  await audit(world, last)
  return last
}

/** Writes the next version, and does the steps before its deployment. `release` is what is possible of `planned`. */
async function prepare(world: World, editor: Editor, old: Version, planned: Release) {
  const { runner, tally } = world
  const part = planned.part % old.parts.length
  const moved = await prepareMove(world, old, part, planned)
  const renamesConsumer = planned.also === 'rename the consumer' && runner === 'consumer' && old.parts.length === 1
  const base = moved ?? (renamesConsumer ? editor.renameConsumer(old) : old)
  const { version: next, made } = editor.edit(base, part, moved && planned.moves.isAlone ? [] : planned.edits)
  for (const kind of ['releases', ...made, ...(renamesConsumer ? ['rename the consumer'] : [])]) add(tally, kind)

  const needsTidying = renamesConsumer || made.includes('split') || made.includes('merge')
  if (needsTidying && planned.isTidy && moved === undefined) await tidyUp(world, old)

  // An exception of the guarantees: a worker cannot send the events that a handler has missed in the place of another.
  const isWorkerSwap = (from: Version, to: Version): boolean => runner === 'worker' && isSwap(from, to)
  const swapsBack = planned.rollback?.returns === false && isWorkerSwap(next, old)
  const mayRollBack = moved === undefined && !isWorkerSwap(old, next) && !swapsBack
  const overlapMs = isWorkerSwap(old, next) ? 0 : planned.overlapMs
  return { next, release: { ...planned, overlapMs, rollback: mayRollBack ? planned.rollback : undefined } }
}

/** The deployment, with its canary, its rollback and its return. */
async function rollOut(world: World, old: Version, next: Version, release: Release): Promise<void> {
  const { overlapMs, rollback, traffic } = release
  const deploy = async (version: Version, after: readonly Arrival[], meanwhile?: () => Promise<void>) => {
    await world.deploy(version, meanwhile)
    if (release.fixes) world.fix()
    await world.pass(MINUTE / 2)
    await world.traffic([HEALTHY, ...after], worksOf(version), 3 * MINUTE)
  }

  if (overlapMs > 0) add(world.tally, 'canary')
  const canary = () => world.traffic(traffic.during, [...worksOf(old), ...worksOf(next)], overlapMs)
  await deploy(next, traffic.after, overlapMs > 0 ? canary : undefined)
  if (rollback === undefined) return

  add(world.tally, 'roll back')
  await deploy(old, [])
  if (rollback.lastsMs > 0) await world.idle(rollback.lastsMs)
  if (rollback.returns) await setAside(world, next, old)
  await world.traffic([HEALTHY, ...traffic.rolledBack], worksOf(old), 5 * MINUTE)
  if (!rollback.returns) return

  add(world.tally, 'roll forward')
  await deploy(next, traffic.returned)
}

/** At the end of a release, all work that is owed is done, and the commands have nothing to report. */
async function audit(world: World, version: Version): Promise<void> {
  const { oracle, simulator, story } = world
  const objections = await checkResult(world, version)
  const missing = oracle.missing(worksOf(version))
  if (missing.length > 0) simulator.violation(`never done: ${missing.join(', ')}. ${objections.join(' ')}`)
  else if (objections.length > 0) simulator.violation(`all work is done, but ${objections.join(' ')}`)
  await world.pass(0)
  story.tell('—', 'the release is over')
}

/** Steps 1 and 2 of a move, if the release has one. Returns the version of step 3. */
async function prepareMove(world: World, old: Version, part: number, release: Release): Promise<Version | undefined> {
  const { doers = [] } = old.parts[part] ?? {}
  const isPossible = world.runner === 'consumer' && doers.length > 1 && old.parts.length < MAX_PARTS
  if (release.also !== 'move' || !isPossible) return undefined

  const { nth, count } = release.moves
  const moving = doers.filter((_, n) => (n + nth) % doers.length < Math.min(count, doers.length - 1))
  add(world.tally, 'move')
  await world.deploy({ ...old, parts: [...old.parts, { doers: moving, isEnabled: false }] })
  await world.traffic(release.traffic.returned, worksOf(old), 3 * MINUTE)
  await tidyUp(world, old)

  const staying = { doers: doers.filter((doer) => !moving.includes(doer)), isEnabled: true }
  return { ...old, parts: [...old.parts.with(part, staying), { doers: moving, isEnabled: true }] }
}
