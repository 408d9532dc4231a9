import { MINUTE } from '../../support/durations.ts'
import { add, EXPIRED, LOOKED_UP } from './oracle.ts'
import type { Doer } from './versions.ts'
import type { World } from './world.ts'

const WORKER_FLAGS = ' --worker-source shop --ledger-table ledger'
const USAGE_ERROR = 2
export const KILLED = 'commands that were killed'
export const FAILED = 'commands that failed'
const EVENT_ID = /[0-9a-f-]{36}/g

/**
 * Types a command with `--json`. One that the CLI rejects is a violation, because the guide has asked for it. The operator
 * repeats a command that was killed, or that a fault has made fail. Exit code 0 is believed, whatever has happened.
 */
export async function ask<Result>(world: World, line: string): Promise<Result & { readonly code: number }> {
  const { story, runner, simulator, tally } = world
  const { typed, hadFault } = await world.type(`${line}${runner === 'worker' ? WORKER_FLAGS : ''} --json`)
  const ending = typed === undefined ? 'killed' : `exit ${typed.code}${hadFault ? ', after a fault' : ''}`
  story.tell('operator', () => namesIn(world, `$ ${line} → ${ending}`))
  add(tally, 'commands')

  if (typed === undefined || (hadFault && typed.code !== 0)) {
    add(tally, typed === undefined ? KILLED : FAILED)
    world.interrupted.push(line)
    await world.pass(MINUTE)
    return ask(world, line)
  }

  if (typed.code === USAGE_ERROR) simulator.violation(`${line} was rejected: ${typed.err}`)
  await world.pass(0)
  return { ...JSON.parse(typed.out), code: typed.code }
}

export const namesIn = ({ story }: World, text: string): string => text.replace(EVENT_ID, story.nameOf)

/**
 * Returns those of the events for which the work of `doer` is done. The operator reads the app's data only here, for
 * events that a command has kept or named. If only a part is done, no command can do the rest, so the operator does it.
 */
export function lookUp({ oracle, tally, story }: World, doer: Doer, ids: readonly string[]): readonly string[] {
  const done: string[] = []
  for (const event of oracle.written.filter(({ id }) => ids.includes(id))) {
    add(tally, LOOKED_UP)
    const works = doer.works.filter(({ type }) => type === event.type)
    const lacking = works.filter((work) => !oracle.isDone(work, event))
    if (lacking.length === works.length) continue

    done.push(event.id)
    for (const work of lacking) {
      story.tell('operator', `does "${oracle.pieceOf(work, event)}" by hand`)
      oracle.doByHand(work, event)
    }
  }
  return done
}

/** Does the work of `doer` for events that no command can send any more, unless the app's data shows that it is done. */
export function doExpired({ oracle, story }: World, doer: Doer, ids: readonly string[]): void {
  for (const event of oracle.written.filter(({ id }) => ids.includes(id)))
    for (const work of doer.works.filter((one) => one.type === event.type && !oracle.isDone(one, event))) {
      story.tell('operator', `does "${oracle.pieceOf(work, event)}" by hand`)
      oracle.doByHand(work, event, EXPIRED)
    }
}
