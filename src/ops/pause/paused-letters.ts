import type { HeldGroup } from '../../base/held-group.ts'
import { commandLine } from '../command-line.ts'
import { type FindSuccessor, releaseOf } from '../holds/release-advice.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { type CheckedSystem, selectsHandler } from '../system.ts'
import { type PauseState, readPauses } from './pause.ts'

/*
 * Which stored events wait only for a pause? Another redrive does not help them, so the advice is to resume.
 *
 *   1. A redriven dead letter of a paused handler.
 *   2. A held group whose first event belongs to a paused handler, unless that event still needs a redrive.
 *   3. A held group whose first event was redriven, and that has parked events for a paused handler.
 */

/** `pause` is the name of the pause that the group waits for. */
export type PausableHold = HeldGroup & { readonly pause?: string }

const pauseOf = (handler: string, pauses: readonly PauseState[]): string | undefined =>
  pauses.find(({ name }) => selectsHandler(name, handler))?.name

/** Rule 1. */
export function waitsForPause({ redriven, handler }: DeadItem, pauses: readonly PauseState[]): boolean {
  return redriven === true && pauseOf(handler, pauses) !== undefined
}

/** Rules 2 and 3. `items` must have the first event of each hold. */
export function withPauses(
  holds: readonly HeldGroup[],
  items: readonly DeadItem[],
  pauses: readonly PauseState[],
): readonly PausableHold[] {
  const redriven = new Set(items.flatMap(({ redriven, handler, id }) => (redriven ? `${handler} ${id}` : [])))
  return holds.map((hold) => {
    const { handler, id, state = 'dead' } = hold
    const isRedriven = redriven.has(`${handler} ${id}`)
    if ((state === 'dead' || state === 'unknown') && !isRedriven) return hold

    const [pause] = [handler, ...(isRedriven ? hold.handlers : [])].flatMap((one) => pauseOf(one, pauses) ?? [])
    return pause === undefined ? hold : { ...hold, pause }
  })
}

/** Whether all groups in which events are parked for this handler wait for a pause. False if there are none. */
export function isParkedForPause(handler: string, holds: readonly PausableHold[]): boolean {
  const own = holds.filter(({ handlers }) => handlers.includes(handler))
  return own.length > 0 && own.every(({ pause }) => pause !== undefined)
}

/** What lets a held group go on. `deployed` has the names of all handlers that are known to exist. */
export function adviceFor(
  hold: PausableHold,
  deployed: readonly string[],
  findSuccessor?: FindSuccessor,
): ReturnType<typeof releaseOf> {
  if (hold.pause === undefined) return releaseOf(hold, deployed, findSuccessor)
  return {
    text: `${hold.pause} is paused. Resume it to let the group go on`,
    command: commandLine('resume', [hold.pause]),
  }
}

/** For a remark beside another result, which a failure of this read must not hide. */
export function readPausesIfPossible(system: CheckedSystem): Promise<readonly PauseState[]> {
  return readPauses(system, new Set()).catch(() => [])
}

/** Warns of each pause that delays the events that go to these handlers. `events` names them at the start of a sentence. */
export async function pauseWarnings(
  system: CheckedSystem,
  handlers: readonly string[],
  events = 'Redriven events',
): Promise<readonly string[]> {
  return (await readPausesIfPossible(system))
    .filter(({ name }) => handlers.some((handler) => selectsHandler(name, handler)))
    .map(({ name }) => `${name} is paused. ${events} wait until the pause ends.`)
}
