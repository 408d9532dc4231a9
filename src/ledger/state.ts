import { sha256 } from '../event/event.ts'
import type { Item } from './items.ts'
import { type Deferral, FOREVER, type LedgerRow, NEVER, type Turn } from './ledger-row.ts'

/*
 * Older versions run beside this one, and only know five statuses. So the state of a row is not stored. This file derives
 * it, and `transitions.ts` changes it. docs/internals/ledger.md draws both.
 */

export type State =
  /** There is no row, or its early claim was withdrawn. */
  | 'none'
  /** Claimed, while the process may run other handlers too. */
  | 'running'
  /** Claimed after a crash, and the process runs nothing else. */
  | 'alone'
  /** The last attempt failed, and another one follows. */
  | 'retrying'
  /** The last run used up no attempt. */
  | 'waiting'
  /** Behind a dead letter of its group, and not tried yet. */
  | 'parked'
  /** No attempt is left, and the dead-letter queue has no copy yet. */
  | 'exhausted'
  | 'dead'
  /** Dead, and an operator has sent it again. No consumer has claimed it since. */
  | 'redriven'
  | 'handled'
  | 'discarded'
  | 'forgotten'
  /** The event goes on under another id or handler name. */
  | 'moved'

/** The index `open` has all of these but `closed`. A row that has ended is not listed from the index. */
type Stored = Pick<LedgerRow, 'status' | 'due' | 'changed' | 'waits' | 'position' | 'closed'>

/** Names the state of a row, or of its item in the index. It does not look at the expiry. */
export function stateOf(row: Stored): Exclude<State, 'none'>
export function stateOf(row: Stored | undefined): State
export function stateOf(row: Stored | undefined): State {
  if (row === undefined) return 'none'
  switch (row.status) {
    case 'running':
    case 'alone':
      return row.status
    case 'failed':
      if (row.due === NEVER) return 'exhausted'
      if (row.position !== undefined && row.due === 0) return 'parked'
      return row.waits ? 'waiting' : 'retrying'
    case 'dead':
      return row.changed < row.due && row.due < NEVER ? 'redriven' : 'dead'
    case 'done':
      return row.closed ?? 'handled'
  }
}

const isAnyOf =
  (...states: readonly State[]) =>
  (row: Stored | undefined): boolean =>
    states.includes(stateOf(row))

/** A process has claimed it, and has stored no result. */
export const isClaimed = isAnyOf('running', 'alone')
/** Its handler is going to run without an operator's help, apart from what blocks its hold. */
export const isActive = isAnyOf('running', 'alone', 'retrying', 'waiting', 'parked')
/** Its attempts are used up. Only a later round runs it. */
export const isGivenUp = isAnyOf('exhausted', 'dead', 'redriven')
/** Given up, and the dead-letter queue has received its copy. */
export const isDead = isAnyOf('dead', 'redriven')
/** It has ended without its handler. */
export const isClosed = isAnyOf('discarded', 'forgotten', 'moved')
/** Handled or closed. */
export const isDone = isAnyOf('handled', 'discarded', 'forgotten', 'moved')

/** `waiting`: the last run used up no attempt. `parked`: behind a dead letter of its group, and not tried yet. */
export type OpenState = 'retrying' | 'waiting' | 'running' | 'parked' | 'dead' | 'done'

const LISTED_AS = {
  running: 'running',
  alone: 'running',
  retrying: 'retrying',
  waiting: 'waiting',
  parked: 'parked',
  exhausted: 'dead',
  dead: 'dead',
  redriven: 'dead',
  handled: 'done',
  discarded: 'done',
  forgotten: 'done',
  moved: 'done',
} as const satisfies Record<Exclude<State, 'none'>, OpenState>

/** The coarser `state` that listings show. */
export function openState(row: Stored): OpenState {
  return LISTED_AS[stateOf(row)]
}

/** From when a row may be claimed again in its round, in ms since 1970. Undefined if it is given up or done. */
export function nextTry(row: LedgerRow | undefined): number | undefined {
  if (row === undefined || !isActive(row)) return undefined
  return isClaimed(row) ? row.lease : row.due
}

/** Whether the row has only its first claim. That can be an early claim, so its handler may never have started. */
export function isFirstClaim(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'running' && row?.runs === 1
}

/** The hold that an event is in, and its position there. Undefined if it is in none. */
export function placeInHold(
  row: LedgerRow | undefined,
): { readonly hold: string; readonly position: number } | undefined {
  return row?.hold === undefined || row.position === undefined ? undefined : { hold: row.hold, position: row.position }
}

/** The turn that a row waits for. The row of a suspect is `running` meanwhile. The index has no turns. */
export function turnOf(row: LedgerRow | undefined): Turn | undefined {
  return isActive(row) && row?.turn?.token === row?.token ? row?.turn : undefined
}

/** The calls that deferred this event under a rate limit. Those of an earlier round or page do not count. Not in the index. */
export function deferralOf(row: LedgerRow | undefined): Deferral | undefined {
  if (row?.deferral === undefined || !isActive(row)) return undefined
  const { deferral, round, paged } = row
  return deferral.round === round && deferral.runs > (paged?.runs ?? 0) ? deferral : undefined
}

/** Whether a replay starts at the first page. The row may still have a cursor, of an older version or a discarded replay. */
export function restartsPages(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'handled' || (isDone(row) && wasHandled(row))
}

/** Where the next page of its handler begins, as JSON text. */
export function cursorOf(row: LedgerRow | undefined): string | undefined {
  return restartsPages(row) ? undefined : row?.cursor
}

/** With the id in it, it cannot be compared with the hash of another event. */
export function hashCursor(id: string, cursor: string): string {
  return sha256(`${id} ${cursor}`).slice(0, 12)
}

/** Whether a page would store the same cursor as the first page of this pass did. */
export function repeatsFirstCursor(row: LedgerRow | undefined, cursor: string): boolean {
  return row !== undefined && cursorOf(row) !== undefined && row.firstCursor === hashCursor(row.id, cursor)
}

/** Whether its last run has written a page, so that it only waits for the next one. The index has no pages. */
export function isBetweenPages(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'waiting' && row?.paged?.token === row?.token
}

/** Whether it has a cursor or a letter. Its item in the index can tell that too. */
export function isKeptForever(row: LedgerRow): boolean {
  return row.expires === FOREVER
}

/** Whether its message is stored as a letter. */
export function hasLetter(row: LedgerRow | undefined): boolean {
  return row?.letter !== undefined
}

/** Whether it counts as handled without a run, because `when` was false. A later claim of any version has another token. */
export function isDeclined(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'handled' && row?.declinedBy === row?.token
}

/** Whether the handler has run this event to its end, in this round or an earlier one. */
export function wasHandled(row: LedgerRow | undefined): boolean {
  return row?.finished === true || (stateOf(row) === 'handled' && !isDeclined(row))
}

/** Whether a redrive or replay has come after the handler had finished. */
export function wasHandledBefore(row: LedgerRow): boolean {
  return row.finished === true
}

/** Whether the last run that has ended used up no attempt. The next one may be running. */
export function hasWaited(row: LedgerRow | undefined): boolean {
  return row?.waits === true
}

/** When the last wait of an active row ends or has ended, in ms since 1970. A claim does not change it. */
export function lastDue(row: LedgerRow): number {
  return row.due
}

/** For a closed row: when a message of it was due in the queue, in ms since 1970. Undefined if it had none. */
export function messageDue(row: LedgerRow): number | undefined {
  return isClosed(row) && row.due > 0 && row.due < NEVER ? row.due : undefined
}

/**
 * The round of a redrive comes from the row, because the event may have died again since its letter was stored. If the
 * row is not given up, its round goes on, and the message is only a second copy of the same work.
 */
export function nextRound(row: LedgerRow): number {
  return isGivenUp(row) ? row.round + 1 : row.round
}

/** What the claim with this token has written to a row, if a commit has ended it. Also for the item of a refused transaction. */
export function committedBy(item: Item | undefined, { token }: Pick<LedgerRow, 'token'>): 'end' | 'page' | undefined {
  if (item?.['token'] === token && item['status'] === 'done') return 'end'
  return Object(item?.['paged']).token === token ? 'page' : undefined
}

/**
 * When an operator has sent a dead letter again, in ms since 1970. Undefined if a consumer has claimed it since. A letter
 * without a row has this mark on its first part.
 */
export function redrivenAt(row: LedgerRow | undefined, firstPart?: Item): number | undefined {
  const due = row === undefined ? firstPart?.['due'] : stateOf(row) === 'redriven' && row.due
  return typeof due === 'number' ? due : undefined
}

/** Whether the event has failed or had to wait here, even if it was discarded since. Being parked is no failure. */
export function hasFailed(row: LedgerRow): boolean {
  if (stateOf(row) === 'discarded') return row.since === undefined || row.due !== 0 || row.lease !== 0
  return isGivenUp(row) || (row.since !== undefined && isActive(row) && stateOf(row) !== 'parked')
}
