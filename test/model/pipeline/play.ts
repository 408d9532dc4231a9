import { rowState } from '../../../src/table/row.ts'
import { startHints } from '../simulator/hints.ts'
import type { Simulator } from '../simulator/simulator.ts'
import { startConsumers } from './consumers.ts'
import { checkEnd, unfinished } from './end-rules.ts'
import { redriveByHand, redriveLetters, redriveRows, sendAgain } from './operator.ts'
import type { Phase, Plan, Step } from './plan.ts'
import { relayOptions } from './relay-options.ts'
import { openStream, type Stream } from './stream.ts'
import { startSweepers } from './sweepers.ts'
import { createWorld, type World } from './world.ts'
import { write } from './writers.ts'

/** How long fault injection continues after the last step of a phase, by default. */
const FAULTS_MS = 240_000
/** How long recovery may take after faults stop. A message can be invisible for 15 minutes several times in a row. */
const DRAIN_MS = 4 * 3_600_000
/** Recovery counts as stuck after this many scheduler callbacks. */
const MAX_STEPS = 60_000
const LOOK_EVERY = 20

/** Runs the phases of a plan, and stops at the first violation. The result has the violations and the transcript. */
export async function play(plan: Plan): Promise<Simulator> {
  const world = createWorld(plan)
  const stream = openStream(world)
  startSweepers(world)
  startHints(world, plan.hints ?? 'none', (process) => relayOptions(world, process))
  startConsumers(world)
  for (const [n, phase] of plan.phases.entries()) {
    if (world.observations.violations.length > 0) break
    await playPhase(world, { stream, phase, number: n, isLast: n === plan.phases.length - 1 })
  }
  return world
}

type PhasePlay = {
  readonly stream: Stream
  readonly phase: Phase
  readonly number: number
  readonly isLast: boolean
}

async function playPhase(world: World, { stream, phase, number, isLast }: PhasePlay): Promise<void> {
  const { scheduler, observations, transcript } = world
  const isBroken = (): boolean => observations.violations.length > 0
  transcript.tell('—', `phase ${number + 1}`)
  world.beginPhase(number)
  const begun = scheduler.now()
  for (const [n, step] of phase.steps.entries())
    scheduler.at(begun + step.at * 1000, () => void perform(world, { step, stream, number: `${number}.${n}` }))
  const last = phase.steps.reduce((latest, { at }) => Math.max(latest, at), 0)
  await scheduler.run(isBroken, begun + last * 1000 + (phase.faultsMs ?? FAULTS_MS))
  if (isBroken()) return
  world.stopFaults()
  const keepsDead = phase.keepsDead && !isLast
  await drain(world, stream, keepsDead)
  if (isBroken()) return
  checkEnd(world)
  if (phase.rest > 0) await rest(world, phase.rest)
}

async function drain(world: World, stream: Stream, keepsDead: boolean): Promise<void> {
  const { scheduler, observations, outbox } = world
  const limit = scheduler.now() + DRAIN_MS
  const first = scheduler.steps()
  const isStuck = (): boolean => scheduler.steps() - first > MAX_STEPS
  // `unfinished` scans both tables, so call it only every `LOOK_EVERY` steps.
  const isDone = (): boolean =>
    scheduler.steps() % LOOK_EVERY === 0 && stream.isIdle() && unfinished(world, keepsDead).length === 0
  const isOver = (): boolean => observations.violations.length > 0 || isStuck() || isDone()
  let ended = false
  const operate = (): void => {
    if (ended) return
    const dead = !keepsDead && outbox.items().some(({ shard }) => rowState(shard?.S) === 'dead')
    void (dead ? redriveRows(world) : Promise.resolve())
      .then(() => redriveLetters(world, false))
      .then(() => redriveLetters(world))
    scheduler.in(300_000, operate)
  }
  operate()
  await scheduler.run(isOver, limit)
  ended = true
  if (observations.violations.length > 0) return
  const left = unfinished(world, keepsDead)
  if (left.length > 0) observations.violation(`work is still unfinished long after faults stopped: ${left.join('; ')}`)
  // Run for three more minutes, so that the invariants also see delayed requests and processes that were frozen.
  await scheduler.run(() => observations.violations.length > 0, scheduler.now() + 180_000)
}

async function rest({ scheduler, outbox, transcript, observations }: World, seconds: number): Promise<void> {
  transcript.tell('—', `nothing happens for ${seconds} s`)
  await scheduler.run(() => observations.violations.length > 0, scheduler.now() + seconds * 1000)
  for (const { expires, pk, sk } of outbox.items())
    if (expires !== undefined && Number(expires.N) * 1000 <= scheduler.now()) outbox.delete(pk?.S ?? '', sk?.S)
}

type Performance = { readonly step: Step; readonly stream: Stream; readonly number: string }

function perform(world: World, { step, stream, number }: Performance): Promise<void> | void {
  switch (step.do) {
    case 'redrive-rows':
      return redriveRows(world)
    case 'redrive-messages':
      return redriveLetters(world)
    case 'redrive-by-hand':
      return redriveByHand(world)
    case 'replay-stream':
      return stream.replay()
    case 'send-again':
      return sendAgain(world)
    default:
      return write(world, step, number).catch((error: unknown) => {
        world.transcript.tell('writer', `gave up: ${String(error)}`)
      })
  }
}
