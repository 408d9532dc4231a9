import type { LedgerState, OpenState } from '../ledger/format/state.ts'
import type { RowState } from '../table/row.ts'
import type { RowSummary } from './row-summary.ts'

/*
 * The names of event states, which docs/concepts.md explains. Above the ledger, code decides by these names, and prints
 * them. Stored rows and documented results have other values, such as `done`, or `waiting` for a scheduled row. Only
 * this file translates between the two. Also used in the browser.
 */

const IN_OUTBOX = {
  waiting: 'scheduled',
  pending: 'pending',
  worker: 'pending',
  relayed: 'relayed',
  canceled: 'canceled',
  dead: 'dead',
} as const satisfies Record<RowState, string>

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

export type NameInOutbox = (typeof IN_OUTBOX)[RowState] | 'discarded' | 'forgotten'
export type NameInHandler = (typeof IN_HANDLER)[LedgerState]

type Row = Pick<RowSummary, 'state'> & Partial<Pick<RowSummary, 'history' | 'forgotten'>>

/**
 * Returns the display name of an outbox row's state. It needs `history` and `forgotten` to recognize discarded and
 * erased rows.
 */
export function stateNameInOutbox({ state, history, forgotten }: Row): NameInOutbox {
  if (forgotten !== undefined) return 'forgotten'
  return state === 'relayed' && history?.at(-1)?.action === 'discard' ? 'discarded' : IN_OUTBOX[state]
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
  return event[DISCARDED] ? 'discarded' : IN_OUTBOX[event.state]
}

/** Returns the display name of an event's state in a handler. Pass `stateOf(row)`. */
export function stateNameInHandler(state: LedgerState): NameInHandler {
  return IN_HANDLER[state]
}

type ListingItem = { readonly state?: OpenState | 'unknown' | undefined; readonly redriven?: unknown }

/**
 * Returns the display name of the state of a `listRetries` or `listDeadLetters` item. `unknown` means that its ledger
 * row is gone.
 */
export function stateNameInListing({ state = 'dead', redriven }: ListingItem): NameInHandler | 'unknown' {
  if (redriven) return 'redriven'
  return state === 'done' ? 'handled' : state
}

/** The key under which documented results count a state. `done` stands for `handled`. */
export type ItemState = OpenState | 'unknown' | 'redriven'

/** Only for counts in documented results. To decide something, use {@link stateNameInListing}. */
export function itemState({ state = 'dead', redriven }: ListingItem): ItemState {
  return redriven ? 'redriven' : state
}

/**
 * Commands return counts keyed by state. This translates such a key into its display name, for example `done` into
 * `handled`. `where` is what was counted: a handler's name, or `outbox`. Keys that are not states are returned
 * unchanged.
 */
export function stateNameInCounts(where: string, key: string): string {
  const names: Readonly<Record<string, string>> =
    where === 'outbox' ? IN_OUTBOX : { ...IN_HANDLER, new: IN_HANDLER.none, done: IN_HANDLER.handled }
  return names[key] ?? key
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
  outbox: [...new Set<NameInOutbox>([...Object.values(IN_OUTBOX), 'discarded', 'forgotten'])],
  handler: [...new Set<NameInHandler>(Object.values(IN_HANDLER))],
} as const
