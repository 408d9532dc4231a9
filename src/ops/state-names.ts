import type { LedgerState, OpenState } from '../ledger/format/state.ts'
import type { RowState } from '../table/row.ts'
import type { RowSummary } from './row-summary.ts'

/*
 * The names of event states, which docs/concepts.md explains. Screens, `--json` and the library all use them. This file
 * derives them from the finer states of rows. Also used in the browser.
 */

const IN_HANDLER = {
  none: 'not started',
  running: 'running',
  alone: 'running',
  retrying: 'retrying',
  waiting: 'waiting',
  parked: 'parked',
  exhausted: 'dead',
  dead: 'dead',
  redriven: 'redriven',
  handled: 'handled',
  discarded: 'discarded',
  forgotten: 'forgotten',
  moved: 'moved',
} as const satisfies Record<LedgerState, string>

export type NameInOutbox = Exclude<RowState, 'worker'> | 'discarded' | 'forgotten'
export type NameInHandler = (typeof IN_HANDLER)[LedgerState]

/** An event that waits for a worker is pending, like one that waits for the relay. */
const pendingOr = (state: RowState): NameInOutbox => (state === 'worker' ? 'pending' : state)

type Row = Pick<RowSummary, 'state'> & Partial<Pick<RowSummary, 'history' | 'forgotten'>>

/**
 * Returns the display name of an outbox row's state. It needs `history` and `forgotten` to recognize discarded and
 * erased rows.
 */
export function stateNameInOutbox({ state, history, forgotten }: Row): NameInOutbox {
  if (forgotten !== undefined) return 'forgotten'
  return state === 'relayed' && history?.at(-1)?.action === 'discard' ? 'discarded' : pendingOr(state)
}

/** A symbol, so that the mark does not become a field of `--json`. */
const DISCARDED: unique symbol = Symbol('discarded')

type DiscardMark = { readonly [DISCARDED]?: true }

/** Lets {@link stateNameInChain} recognize a discarded outbox row, whose `state` is `relayed`. */
export function discardMark(row: Row | undefined): DiscardMark {
  return row !== undefined && stateNameInOutbox(row) === 'discarded' ? { [DISCARDED]: true } : {}
}

/** Like {@link stateNameInOutbox}, for an event in a tree of causes and effects. Undefined if it has no outbox row. */
export function stateNameInChain(
  event: DiscardMark & { readonly state?: RowState; readonly forgotten?: true },
): NameInOutbox | undefined {
  if (event.state === undefined) return undefined
  if (event.forgotten) return 'forgotten'
  return event[DISCARDED] ? 'discarded' : pendingOr(event.state)
}

/** Returns the display name of an event's state in a handler. Pass `stateOf(row)`. */
export function stateNameInHandler(state: LedgerState): NameInHandler {
  return IN_HANDLER[state]
}

type ListingItem = { readonly state?: OpenState | 'unknown' | undefined; readonly redriven?: unknown }

/** The state of a listed event. `unknown` means that its ledger row is gone. */
export type ItemState = OpenState | 'unknown' | 'redriven'

/** Returns the state of a `listRetries` or `listDeadLetters` item. */
export function stateNameInListing({ state = 'dead', redriven }: ListingItem): ItemState {
  return redriven ? 'redriven' : state
}

/** Display names for counts that are not event states. They must differ from all state names, to avoid confusion. */
export const COUNT_NAMES = {
  /** SQS messages that are available to be received. */
  visible: 'queued',
  /**
   * The display name of the `waiting` count in a `verify` result: events that a handler has not finished for a known
   * reason, such as a retry.
   */
  excused: 'on the way',
} as const

/** Every name that these functions can return. */
export const STATE_NAMES = {
  outbox: ['scheduled', 'pending', 'relayed', 'canceled', 'dead', 'discarded', 'forgotten'] satisfies NameInOutbox[],
  handler: [...new Set<NameInHandler>(Object.values(IN_HANDLER))],
} as const
