import { type HeldGroup, holdsAmong } from '../../base/held-group.ts'
import { stateOf } from '../../ledger/format/state.ts'
import { firstInHold } from '../../ledger/store/hold-pages.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { FoundEvent } from '../find/find-event.ts'
import type { PausableHold } from '../holds/release-advice.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { type DeadLetter, readStoredLetters } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { appliesTo } from '../wiring/heirs.ts'
import { type PauseState, readPauses } from './pause.ts'

/*
 * Which stored events wait only for a pause? Another redrive does not help them, so the advice is to resume.
 *
 *   1. A redriven dead letter of a paused handler.
 *   2. A held group whose first event belongs to a paused handler, unless that event still needs a redrive.
 *   3. A held group whose first event was redriven, and that has parked events for a paused handler.
 *
 * A consumer parks a redriven dead letter of a held group again before it notices the pause. That event is the first of
 * its hold, and waits behind nothing. So lists and counts show it as redriven, like one without a group.
 */

const pauseOf = (handler: string, pauses: readonly PauseState[]): string | undefined =>
  pauses.find((pause) => appliesTo(pause, handler))?.name

/** Rule 1. */
export function waitsForPause({ redriven, handler }: DeadItem, pauses: readonly PauseState[]): boolean {
  return redriven === true && pauseOf(handler, pauses) !== undefined
}

const isParkedAgain = ({ item, round }: DeadLetter): boolean => item.state === 'parked' && round > 0

export const asRedriven = (letter: DeadLetter): DeadLetter => ({
  ...letter,
  item: { ...letter.item, state: 'dead', redriven: true, reason: letter.failure ?? PAUSED_REASON },
})

export const PAUSED_REASON = 'redriven, and waiting for the pause to end'

function pausedHeads(letters: readonly DeadLetter[], pauses: readonly PauseState[]): ReadonlySet<string> {
  const heads = pauses.length === 0 ? [] : holdsAmong(letters).map(({ head }) => head)
  return new Set(heads.flatMap((head) => (isParkedAgain(head) && pauseOf(head.name, pauses) ? head.tag : [])))
}

/** Shows the dead letters that were parked again as redriven. `letters` must have the first event of each hold. */
export function withPausedHeads(letters: readonly DeadLetter[], pauses: readonly PauseState[]): readonly DeadLetter[] {
  const tags = pausedHeads(letters, pauses)
  return letters.map((letter) => (tags.has(letter.tag) ? asRedriven(letter) : letter))
}

/** Like {@link withPausedHeads}, for one letter at a time. It sends requests only once it meets one that was parked again. */
export function createPausedHeadLookup(system: CheckedSystem): (letter: DeadLetter) => Promise<DeadLetter> {
  const read = async (): Promise<ReadonlySet<string>> => {
    const pauses = await readPausesIfPossible(system)
    if (pauses.length === 0) return new Set()
    return pausedHeads((await readStoredLetters(system, { unchecked: new Set() })).letters, pauses)
  }

  let tags: Promise<ReadonlySet<string>> | undefined
  return async (letter) => {
    if (!isParkedAgain(letter)) return letter
    tags ??= read()
    return (await tags).has(letter.tag) ? asRedriven(letter) : letter
  }
}

/** Like {@link withPausedHeads}, for one event. It sets the `state` of such rows, and sends requests only for them. */
export async function markPausedHeads<Event extends FoundEvent>(
  system: CheckedSystem,
  event: Event,
  unchecked: Unchecked,
): Promise<Event> {
  const mark = async (entry: LedgerEntry): Promise<LedgerEntry> => {
    const { ledger, name, id, row } = entry
    if (row?.hold === undefined || stateOf(row) !== 'parked' || row.round === 0) return entry
    if (pauseOf(name, await readPausesIfPossible(system)) === undefined) return entry

    const needs = 'held groups: that needs dynamodb:BatchGetItem on the ledger'
    const first = await ifAllowed(firstInHold(ledger, row.hold), needs, unchecked)
    return first?.id === id && first.name === name ? { ...entry, row: { ...row, state: 'redriven' } } : entry
  }
  return { ...event, ledgerEntries: await Promise.all(event.ledgerEntries.map(mark)) }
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
    .filter((pause) => handlers.some((handler) => appliesTo(pause, handler)))
    .map(({ name }) => `${name} is paused. ${events} wait until the pause ends.`)
}
