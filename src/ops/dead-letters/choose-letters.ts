import { omitUndefined } from '../../base/options.ts'
import { hasFailed, stateOf } from '../../ledger/state.ts'
import { type DeadItem, itemState } from '../letters/dead-item.ts'
import { holdsBehind, stalledHolds } from '../letters/holds.ts'
import { type DeadLetter, type Stored, storedLetter } from '../letters/stored-letters.ts'
import { isSelected, type Selection } from '../selection.ts'
import type { CheckedSystem } from '../system.ts'

/** What a `redrive` or `discard` was asked for. */
export type Choice = {
  readonly system: CheckedSystem
  readonly action: 'redrive' | 'discard'
  readonly select: Selection
  readonly retrying?: boolean
  readonly parked?: boolean
  readonly as?: string
}

/** `spared`: it matches the selection, but `discard` does not take it in its state. */
export type Selector = (letter: Pick<DeadLetter, 'item' | 'hold'>) => 'chosen' | 'spared' | 'other'

/** Decides what a command acts on. `discard` asks again right before it writes. */
export function createSelector(choice: Choice, stored: Stored): Selector {
  const { action, select } = choice
  if (action === 'redrive') {
    const moving = choice.as === undefined ? new Set() : movingHolds(select, stored)
    return ({ item, hold }) => (isSelected(select, item) || moving.has(hold) ? 'chosen' : 'other')
  }
  const failed = failedEvents(choice, stored)
  return ({ item }) => {
    if (!isSelected(select, item)) return 'other'
    return isDiscarded(choice, item, failed.has(item.id)) ? 'chosen' : 'spared'
  }
}

/** Without ids, only what nothing else would ever end: an event that is parked or on its way may still be handled. */
function isDiscarded(
  { select, retrying = false, parked = false }: Choice,
  item: DeadItem,
  failedElsewhere: boolean,
): boolean {
  const state = itemState(item)
  const isNamed = select.ids !== undefined
  // If an event has failed in one handler and is parked in another, its id means the failure.
  if (state === 'parked') return parked || (isNamed && !failedElsewhere)
  return state === 'dead' || state === 'unknown' || isNamed || retrying
}

/** The named events that a selected handler has failed. A discarded failure counts, so that a repeated command takes no more. */
function failedEvents({ system, select }: Choice, { named }: Stored): ReadonlySet<string> {
  const failures = named.filter(({ row }) => row === undefined || hasFailed(row))
  return new Set(failures.filter((one) => isSelected(select, storedLetter(system, one).item)).map(({ id }) => id))
}

/**
 * The old name never runs again, so `as` takes each hold whole. That includes a hold whose dead letter an interrupted
 * command has moved.
 */
function movingHolds(select: Selection, { letters, named }: Stored): ReadonlySet<string | undefined> {
  const own = letters.filter(({ item }) => isSelected(omitUndefined({ handler: select.handler }), item))
  const moved = named.filter(({ row }) => stateOf(row) === 'moved')
  const stalled = stalledHolds(own, select)
  const chosen = own.filter(({ item }) => isSelected(select, item))
  const left = select.ids === undefined ? stalled : holdsBehind(stalled, moved)
  return new Set([...chosen, ...left].flatMap(({ hold }) => hold ?? []))
}
