import { hasLetter } from '../../../src/ledger/format/state.ts'
import * as ops from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Command } from './plan.ts'
import { lanesOf, otherName, type World } from './world.ts'

const by = 'me'

/** Runs a command while the consumer goes on, and records which events the operator has given up. */
export async function runCommand(world: World, command: Command): Promise<void> {
  const { name } = world.deployed
  const oldHandler = `c/${otherName(name)}`
  const redrive = async (select: ops.Selection, rename = {}): Promise<void> =>
    void (await world.operate((system) => ops.redrive(system, { outOfOrder: true, select, by, ...rename })))
  switch (command.do) {
    case 'redrive all':
      return redrive({ all: true })
    case 'redrive --as':
      await letOldVersionStop(world)
      return redrive({ handler: oldHandler }, { outOfOrder: true, as: `c/${name}` })
    case 'discard old retries':
      await letOldVersionStop(world)
      return discardOldRetries(world, oldHandler)
    default: {
      const letters = (await listLetters(world)).filter(({ state }) => state !== 'parked')
      const letter = letters[command.letter % letters.length]
      if (letter === undefined) return
      const select = { ids: [letter.id], handler: letter.handler }
      if (command.do === 'redrive one') return redrive(select)
      await world.operate((system) => ops.discard(system, { select, by, reason: 'not needed' }))
      for (const lane of lanesOf(world, letter)) world.eventOf(letter.id).closed.add(lane)
    }
  }
}

/** The dead letters of the deployed handler that `redrive` keeps, because it takes that handler for absent. */
export async function readKeptIds({ deployed, operate }: World): Promise<readonly string[]> {
  const ids: string[] = []
  const onOutcome = ({ id, note }: ops.RedriveOutcome): void => {
    if (note?.endsWith("since the consumer's last message, redrive by id")) ids.push(id)
  }
  const select = { handler: `c/${deployed.name}` }
  await operate((system) => ops.redrive(system, { outOfOrder: true, select, by, dryRun: true, onOutcome }))
  return ids
}

export async function redriveIds({ deployed, operate }: World, ids: readonly string[]): Promise<void> {
  const select = { ids, handler: `c/${deployed.name}` }
  if (ids.length > 0) await operate((system) => ops.redrive(system, { outOfOrder: true, select, by }))
}

export async function listLetters({ operate }: World): Promise<readonly ops.DeadItem[]> {
  return (await operate((system) => ops.listDeadLetters(system))).items
}

function letOldVersionStop({ plan, deployed, scheduler, pass }: World): Promise<unknown> {
  return pass(Math.max(0, deployed.renamedAt + plan.functionSeconds * 1000 + MINUTE - scheduler.now()))
}

/** The last step of a rename. The operator spares rows with a stored message, which only `redrive --as` moves. */
async function discardOldRetries(world: World, handler: string): Promise<void> {
  const { items } = await world.operate((system) => ops.listRetries(system, {}))
  const isLeftover = (id: string): boolean =>
    world.rows().some((row) => row.id === id && row.name === handler && !hasLetter(row))
  const ids = items.filter((item) => item.handler === handler && isLeftover(item.id)).map(({ id }) => id)
  if (ids.length === 0) return
  await world.operate((system) =>
    ops.discard(system, { select: { ids, handler }, retrying: true, by, reason: 'renamed' }),
  )
  for (const id of ids) world.eventOf(id).discardedUnder.add(handler)
}

/** Deploys the handler `main` under its other name, whether or not the queue is empty. */
export function rename(world: World): void {
  const { deployed, eventIn, sent } = world
  deployed.name = otherName(deployed.name)
  deployed.renamedAt = world.scheduler.now()
  const unread = world.rows().flatMap((row) => (row.name === 'c/-' && hasLetter(row) ? (sent.get(row.id) ?? []) : []))
  for (const { body } of [...world.undeleted(), ...unread].filter(({ handler }) => handler === 'c/-')) {
    const event = eventIn(body)
    event.spansRename = true
    // The message comes back to a name under which the operator has discarded the event.
    if (event.discardedUnder.has(`c/${deployed.name}`)) event.closed.add('main')
  }
}
