import { hasLetter } from '../../../src/ledger/format/state.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { readKeptIds, redriveIds, rename, runCommand } from './operator.ts'
import type { Plan, Step } from './plan.ts'
import { checkEnd, checkListed, watchCommits, watchProgress } from './rules.ts'
import { openWorld, otherName, RETENTION_MS, type World, write } from './world.ts'

/** After a faulty request, a message may stay hidden for the queue's own visibility timeout. */
const FAULT_DELAY_MS = 3 * MINUTE

/** Plays the steps, then ends all faults, and redrives what is left. */
export async function play(plan: Plan): Promise<World> {
  const world = openWorld(plan)
  watchCommits(world)
  watchProgress(world)
  const acts = [
    ...plan.steps.map((step) => () => take(world, step)),
    () => {
      world.stopFaults()
      world.deployed.isDecodeBroken = false
      return settle(world)
    },
    () => checkListed(world),
    () => redriveUnread(world),
    () => redriveAll(world),
    () => returnToOldName(world),
    () => checkEnd(world),
  ]
  for (const act of acts) if (world.violations.length === 0) await act()
  return world
}

async function take(world: World, step: Step): Promise<void> {
  world.transcript.tell('—', () => JSON.stringify(step))
  switch (step.do) {
    case 'write':
      return write(world, step)
    case 'wait':
      return world.restart(step.minutes * MINUTE)
    case 'stop':
      return stop(world, step.percent)
    case 'rename or roll back':
      return rename(world)
    case 'break or fix decode':
      world.deployed.isDecodeBroken = !world.deployed.isDecodeBroken
      return
    default:
      return runCommand(world, step)
  }
}

async function stop(world: World, percent: number): Promise<void> {
  const [oldest] = world.undeleted()
  if (oldest === undefined) return
  const age = Math.min((RETENTION_MS * percent) / 100, RETENTION_MS - timeForBacklog(world))
  world.queue.setOutage(true)
  await world.restart(Math.max(0, oldest.sentAt + age - world.scheduler.now()))
  world.queue.setOutage(false)
}

/**
 * A consumer that is stopped or too slow can lose messages, so it must come back this many ms before the oldest one
 * expires. Each message may take a whole invocation, and a second one if it has pages or two handlers. Two more are
 * spare.
 */
function timeForBacklog({ plan, undeleted, eventIn }: World): number {
  const queued = undeleted().map(({ body }) => eventIn(body))
  const twice = queued.filter(({ main, type }) => main.pages > 1 || (plan.hasSide && type === 't'))
  const invocationMs = (plan.functionSeconds + 10) * 1000
  const faultyRequests = plan.faults.reduce((sum, { times }) => sum + times, 0)
  return (queued.length + twice.length + 2) * invocationMs + faultyRequests * (invocationMs + FAULT_DELAY_MS)
}

/** Without faults, an event waits for at most one more backoff, which is up to a day. */
async function settle({ queue, until, pass, violation, violations }: World): Promise<void> {
  const isEmpty = (): boolean => queue.depth().visible + queue.depth().invisible === 0
  if (!(await until(isEmpty, 2 * DAY)) && violations.length === 0)
    violation('stuck: messages are still queued after two days without faults')
  await pass(MINUTE)
}

/** A message that `decode` could not read may hide a crashed last attempt, or be meant for a handler's old name. */
async function redriveUnread(world: World): Promise<void> {
  if (world.rows().some((row) => row.name === 'c/-' && hasLetter(row))) await redriveAll(world)
}

async function redriveAll(world: World): Promise<void> {
  if (hasOldLetters(world)) {
    await take(world, { do: 'redrive --as' })
    await settle(world)
  }
  if (world.rows().some(hasLetter)) await redriveDeployed(world)
}

/** `redrive` cannot know that a handler is back until its consumer has run. Its note says to give the ids then. */
async function redriveDeployed(world: World): Promise<void> {
  const ids = await readKeptIds(world)
  await take(world, { do: 'redrive all' })
  await settle(world)
  await redriveIds(world, ids)
  await settle(world)

  // An event that died before it could meet the handler's other name stops there once.
  if (!world.rows().some((row) => hasLetter(row) && row.failure?.includes('under another name'))) return
  await take(world, { do: 'redrive all' })
  await settle(world)
}

/** `redrive --as` cannot move an event to a name that has discarded it. Only its own name can still run it. */
async function returnToOldName(world: World): Promise<void> {
  const isRefused = world.events.some(({ discardedUnder, closed }) => discardedUnder.size > 0 || closed.has('main'))
  if (!isRefused || !hasOldLetters(world)) return
  await take(world, { do: 'rename or roll back' })
  await redriveDeployed(world)
}

function hasOldLetters({ rows, deployed }: World): boolean {
  return rows().some((row) => row.name === `c/${otherName(deployed.name)}` && hasLetter(row))
}
