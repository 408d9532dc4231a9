import { add, LOOKED_UP } from './oracle.ts'
import type { Doer } from './versions.ts'
import type { World } from './world.ts'

const WORKER_FLAGS = ' --worker-source shop --ledger-table ledger'
const USAGE_ERROR = 2
export const EVENT_ID = /[0-9a-f-]{36}/g

/** Types a command with `--json`. One that the CLI rejects is a violation, because the guide has asked for it. */
export async function ask<Result>(world: World, line: string): Promise<Result & { readonly code: number }> {
  const { story, runner, simulator, tally } = world
  const { out, err, code } = await world.type(`${line}${runner === 'worker' ? WORKER_FLAGS : ''} --json`)
  story.tell('operator', () => namesIn(world, `$ ${line} → exit ${code}`))
  add(tally, 'commands')
  if (code === USAGE_ERROR) simulator.violation(`${line} was rejected: ${err}`)
  await world.pass(0)
  return { ...JSON.parse(out), code }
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
