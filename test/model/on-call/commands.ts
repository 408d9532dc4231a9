import * as ops from '../../../src/ops/index.ts'
import { placesOf } from '../simulator/places.ts'
import { runCut } from './interrupt.ts'
import type { Command, Cut, Target } from './plan.ts'
import { mayDiscard } from './rules.ts'
import { type Job, jobOf, type World, type Written } from './world.ts'

const by = 'me'

type Run = (system: ops.OutboxSystem) => Promise<unknown>
type Only<Name> = Extract<Command, { do: Name }>

/**
 * Runs a command as a person does: first its dry run, then with `--yes`, and both again if it was cut. Returns whether
 * it came as far as the cut.
 */
export async function runCommand(world: World, command: Command, cut?: Cut): Promise<boolean> {
  const { isStalled } = world.deployed
  const once = async (cutAt?: Cut) => {
    await world.stall()
    world.transcript.tell('operator', JSON.stringify(command))
    const ended = await runCut(world, await prepare(world, command, cutAt !== undefined), cutAt)
    world.record.mayDiscard.clear()
    world.deployed.isStalled = isStalled
    return ended
  }
  const { wasCut } = await once(cut)
  if (cut === undefined || !wasCut) return false
  await world.pass(cut.againAfterSeconds * 1000)
  await once()
  return true
}

/** The ids as they arrive from a Windows-1252 file, each followed by a no-break space. */
const fromFile = ({ ids, ...select }: ops.Selection): ops.Selection => ({
  ...select,
  ...(ids && { ids: ids.map((id) => Buffer.from(`${id}\u00A0\r`, 'latin1').toString()) }),
})

async function prepare(world: World, command: Command, mayBeCut: boolean): Promise<Run> {
  switch (command.do) {
    case 'pause':
      return (system) => ops.pause(system, { name: world.handlerOf(command.lane), by })
    case 'resume':
      return (system) => ops.resume(system, { name: world.handlerOf(command.lane) })
    case 'redrive':
      return prepareRedrive(world, { select: selectionOf(world, command.target) }, mayBeCut)
    case 'redrive --as':
      return prepareRedrive(world, { select: { handler: 'c/strict' }, as: world.handlerOf('strict') }, mayBeCut)
    case 'discard':
      return prepareDiscard(world, command, mayBeCut)
    case 'forget':
      return prepareForget(world, eventAt(world, command.event))
    case 'replay':
      return prepareReplay(world, command)
  }
}

const eventAt = ({ record: { written } }: World, n: number): Written => written[n % written.length] as Written

function selectionOf(world: World, target: Target): ops.Selection {
  if ('all' in target) return target
  if ('group' in target) return { source: 'shop', group: target.group }
  return {
    ...('event' in target && { ids: [eventAt(world, target.event).id] }),
    ...(target.lane && { handler: world.handlerOf(target.lane) }),
  }
}

/** Collects the jobs that a command reports with this outcome. */
function collect({ record }: World, wanted: ops.RedriveOutcome['outcome']) {
  const jobs: Job[] = []
  const onOutcome = ({ id, handler, outcome }: ops.RedriveOutcome): void => {
    const event = record.written.find((one) => one.id === id)
    if (event !== undefined && outcome === wanted) jobs.push(jobOf(handler, event))
  }
  return {
    jobs,
    onOutcome,
    names: () =>
      jobs
        .map(({ name }) => name)
        .sort()
        .join(),
  }
}

type Collected = ReturnType<typeof collect>

function compare(world: World, planned: Collected, done: Collected): void {
  if (planned.names() !== done.names())
    world.violation(`untrue: the dry run has [${planned.names()}], the run [${done.names()}]`)
}

async function prepareRedrive(
  world: World,
  options: { select: ops.Selection; as?: string },
  mayBeCut: boolean,
): Promise<Run> {
  const [planned, done] = [collect(world, 'planned'), collect(world, 'done')]
  await world.operate((system) =>
    ops.redrive(system, { outOfOrder: true, ...options, by, dryRun: true, onOutcome: planned.onOutcome }),
  )
  const dead = new Set(planned.jobs.filter((job) => world.stateOf(job) === 'dead').map(({ name }) => name))
  return async (system) => {
    await ops.redrive(system, {
      outOfOrder: true,
      ...options,
      select: fromFile(options.select),
      by,
      onOutcome: done.onOutcome,
    })
    for (const { name } of done.jobs) if (dead.has(name)) world.record.redriven.add(name)
    if (!mayBeCut) compare(world, planned, done)
  }
}

async function prepareDiscard(world: World, command: Only<'discard'>, mayBeCut: boolean): Promise<Run> {
  const { target, retrying = false, parked = false } = command
  const options = { select: selectionOf(world, target), retrying, parked, by, reason: 'not needed' }
  const [planned, done] = [collect(world, 'planned'), collect(world, 'done')]
  await world.operate((system) => ops.discard(system, { ...options, dryRun: true, onOutcome: planned.onOutcome }))
  for (const job of planned.jobs) {
    if (!mayDiscard(world, options, job))
      world.violation(`unasked: discard plans to take ${job.name}, which is ${world.stateOf(job)}`)
    world.record.mayDiscard.add(job.name)
  }
  return async (system) => {
    await ops.discard(system, { ...options, onOutcome: done.onOutcome })
    if (!mayBeCut) compare(world, planned, done)
    for (const job of done.jobs)
      if (!['discarded', 'parked'].includes(world.stateOf(job)))
        world.violation(`untrue: ${job.name} is ${world.stateOf(job)} after its discard`)
  }
}

async function prepareForget(world: World, event: Written): Promise<Run> {
  const options = { by, undelivered: true }
  const names = event.names as ops.EventRef
  const { events = [] } = await world.operate((system) => ops.forget(system, names, { ...options, dryRun: true }))
  if (events.some(({ id }) => id === event.id)) world.record.forgetting.add(event)
  return async (system) => {
    const { unchecked, remains } = await ops.forget(system, names, options)
    if (unchecked !== undefined || remains !== undefined) return
    for (const place of placesOf(world, event.secret))
      world.violation(`untrue: ${event.name} is forgotten, and still in ${place}`)
  }
}

function prepareReplay(world: World, { lane, group, missing = false }: Only<'replay'>): Run {
  const { replays } = world.record
  replays.set(`${lane} ${group}`, (replays.get(`${lane} ${group}`) ?? 0) + 1)
  const options = { source: 'shop', group, handlers: [world.handlerOf(lane)], missing, by, again: true, force: true }
  // A replay of a handler that is not deployed makes dead letters that no one is owed.
  if (lane === 'loose' && !world.deployed.hasLoose) return async () => {}
  return (system) =>
    ops.replay(system, options).catch((error) => /holds group/.test(error.message) || Promise.reject(error))
}
