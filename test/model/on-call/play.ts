import { type RedriveOutcome, redrive, resume } from '../../../src/ops/index.ts'
import { runCommand } from './commands.ts'
import { LANES, type Plan, type Step } from './plan.ts'
import { checkEnd, checkListing, watch } from './rules.ts'
import { openWorld, type World } from './world.ts'

/** Plays the steps, then fixes every cause and redrives. `cuts`: how many commands came as far as their cut. */
export async function play(plan: Plan): Promise<World & { readonly cuts: number }> {
  const world = openWorld(plan)
  watch(world)
  let cuts = 0
  const acts = [
    ...plan.steps.map((step) => async () => {
      if (await take(world, step)) cuts += 1
    }),
    () => finishAll(world),
    () => checkListing(world),
    () => {
      world.stopFaults()
      world.deployed.hasLoose = true
    },
    () => moveAll(world),
    () => redriveAll(world),
    world.settle,
    () => checkEnd(world),
  ]
  for (const act of acts) if (world.violations.length === 0) await act()
  return { ...world, cuts }
}

/**
 * A rename in the deployment that removes `loose` looks like a merge, so `--as` keeps the events that `loose` has
 * finished. The operator knows that it did other work, and adds `--force`, as the note says. The note ends once the
 * consumer has run with `loose` again, which can happen at any time, so the operator looks before and after the move.
 */
async function moveAll(world: World): Promise<void> {
  const ids = new Set<string>()
  const onOutcome = ({ id, note }: RedriveOutcome): void => {
    if (note?.startsWith('c/loose has finished it')) ids.add(id)
  }
  const options = { as: world.handlerOf('strict'), by: 'me', outOfOrder: true }
  const handler = 'c/strict'
  const look = () =>
    world.operate((system) => redrive(system, { ...options, select: { handler }, dryRun: true, onOutcome }))

  await look()
  await runCommand(world, { do: 'redrive --as' })
  if (world.violations.length > 0) return
  await look()
  if (ids.size > 0)
    await world.operate((system) => redrive(system, { ...options, select: { handler, ids: [...ids] }, force: true }))
}

/** `redrive` cannot know that a handler is back until its consumer has run. Its note says to give the ids then. */
async function redriveAll(world: World): Promise<void> {
  const kept: RedriveOutcome[] = []
  const onOutcome = (one: RedriveOutcome): void => {
    if (one.outcome === 'kept' && one.note?.endsWith("since the consumer's last message, redrive by id")) kept.push(one)
  }
  const select = { handler: world.handlerOf('loose') }
  await world.operate((system) => redrive(system, { select, by: 'me', dryRun: true, onOutcome }))
  await runCommand(world, { do: 'redrive', target: { all: true } })
  for (const { id } of kept) {
    const event = world.record.written.findIndex((one) => one.id === id)
    await runCommand(world, { do: 'redrive', target: { event, lane: 'loose' } })
  }
}

/** Ends all pauses, and lets the consumer empty its queue. */
async function finishAll(world: World): Promise<void> {
  for (const lane of LANES) await world.operate((system) => resume(system, { name: world.handlerOf(lane) }))
  await world.settle()
}

/** Returns whether a command was cut. Handlers change while the queue is empty, so the record knows who owes what. */
async function take(world: World, step: Step): Promise<boolean> {
  const { deployed, record } = world
  switch (step.do) {
    case 'write':
      world.writeScripted(step.group, step)
      break
    case 'wait':
      deployed.isStalled = false
      await world.pass(step.seconds * 1000)
      break
    case 'backlog':
      await world.stall()
      break
    case 'purge dead letters':
      world.deadLetters.purge()
      break
    case 'rename':
      await finishAll(world)
      if (deployed.strict === 'strict') record.beforeRename = new Set(record.written.map(({ name }) => name))
      deployed.strict = 'renamed'
      break
    case 'remove or restore':
      await finishAll(world)
      deployed.hasLoose = !deployed.hasLoose
      break
    case 'age':
      await finishAll(world)
      await world.age(step.days)
      break
    default:
      return runCommand(world, step, step.cut)
  }
  world.transcript.tell('—', JSON.stringify(step))
  return false
}
