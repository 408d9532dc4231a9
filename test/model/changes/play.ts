import type { VerifyResult } from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import type { Simulator } from '../simulator/simulator.ts'
import { checkResult, finishChange, setAside, tidyUp } from './guide.ts'
import { add, type Tally, type Written } from './oracle.ts'
import type { Arrival, Plan, Release, Runner } from './plan.ts'
import { ask } from './shell.ts'
import { createEditor, type Editor, type Version, worksOf } from './versions.ts'
import { openWorld, Violated, type World } from './world.ts'

/** A failing event is a dead letter by then. */
const RETRIES_MS = 20 * MINUTE
const HEALTHY: Arrival = { group: undefined, type: 't', trouble: undefined, nth: 0 }
const MAX_PARTS = 3
export const REPORTED = 'missed events that had to be reported'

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
    await idleWithoutAlarm(world, DAY)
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

/** Between releases, no event is lost. The verifier's first scan must show that, whatever it had stored. */
async function idleWithoutAlarm(world: World, ms: number): Promise<void> {
  const metrics = await world.idle(ms)
  if (ms >= DAY && metrics.some((unaccounted) => unaccounted !== 0))
    world.simulator.violation(`all work is done or stored, but the verifier reports ${metrics.join(', ')} events`)
  await world.pass(0)
}

/** Returns the version that is deployed at the end. */
async function playRelease(world: World, editor: Editor, old: Version, planned: Release): Promise<Version> {
  const { oracle, runner, now } = world
  if (planned.idleMs > 0) await idleWithoutAlarm(world, planned.idleMs)
  let begunAt = now()
  await world.traffic(planned.traffic.before, worksOf(old), MINUTE)
  if (planned.agedMs > 0) {
    await world.pass(RETRIES_MS)
    await idleWithoutAlarm(world, planned.agedMs)
    begunAt = now()
  }
  const { next, release } = await prepare(world, editor, old, planned)

  const deployedAt = now()
  const duringRollback = await rollOut(world, old, next, release)

  const rollback = release.rollback && (release.rollback.returns ? 'returned' : 'stays')
  const [last, other] = rollback === 'stays' ? [old, next] : [next, old]
  const backfills = release.backfills && runner === 'consumer'
  const from = backfills || rollback === 'stays' ? begunAt : deployedAt
  // A worker has no replay, so its new work is owed from its first run.
  for (const work of worksOf(last).filter((one) => !worksOf(old).includes(one)))
    oracle.owe(work, runner === 'worker' ? (oracle.firstRunOf(work) ?? now()) : from)
  const sendsMissed = backfills || release.overlapMs > 0 || rollback === 'stays'
  const beforeSending = () => expectReported(world, last, duringRollback)
  await finishChange(world, { last, other, from, sendsMissed, rollback, beforeSending })

  await warmUp(world)
  await audit(world, last, rollback !== undefined)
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

  return { next, release: { ...planned, rollback: moved === undefined ? planned.rollback : undefined } }
}

/** The deployment, with its canary, its rollback and its return. Returns the events from late in a long rollback. */
async function rollOut(world: World, old: Version, next: Version, release: Release): Promise<readonly Written[]> {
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
  if (rollback === undefined) return []

  add(world.tally, 'roll back')
  await deploy(old, [])
  if (rollback.lastsMs > 0) await world.idle(rollback.lastsMs)
  if (rollback.returns) await setAside(world, next, old)
  const { written } = world.oracle
  const earlier = written.length
  await world.traffic([HEALTHY, ...traffic.rolledBack], worksOf(old), 5 * MINUTE)
  if (!rollback.returns) return []
  const late = rollback.lastsMs > 0 ? written.slice(earlier) : []

  add(world.tally, 'roll forward')
  await deploy(next, traffic.returned)
  return late
}

/** Work that a rollback of hours has left out must fail `verify` and fire the alarm, whichever names came and went. */
async function expectReported(world: World, version: Version, events: readonly Written[]): Promise<void> {
  const { oracle, simulator, tally } = world
  const missed = events.filter((event) =>
    worksOf(version).some((work) => work.type === event.type && !oracle.isDone(work, event)),
  )
  if (missed.length === 0) return

  add(tally, REPORTED, missed.length)
  const [unverified = 0] = await world.idle(DAY)
  const { events: listed } = await ask<VerifyResult>(world, 'verify')
  const unlisted = missed.filter(({ id }) => !listed.some((one) => one.id === id)).map(({ name }) => name)
  if (unlisted.length > 0) simulator.violation(`verify does not list the missed ${unlisted.join(', ')}`)
  if (unverified < missed.length)
    simulator.violation(`the verifier reports ${unverified} of ${missed.length} missed events`)
  await world.pass(0)
}

/** At the end of a release, all work that is owed is done, and the commands have nothing to report. */
async function audit(world: World, version: Version, mayListDoneWork: boolean): Promise<void> {
  const { oracle, simulator, story } = world
  const objections = await checkResult(world, version, mayListDoneWork)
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
