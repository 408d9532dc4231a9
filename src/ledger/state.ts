import { sha256 } from '../event/event.ts'
import type { Item } from './items.ts'
import { type Deferral, FOREVER, type LedgerRow, NEVER, type Turn } from './ledger-row.ts'

/*
 * Older releases share the table and know only five `status` values, so a row's full state is derived from several
 * attributes. This file derives it, and `transitions.ts` changes it. See docs/internals/ledger.md for the state
 * diagram.
 */

export type State =
  /** There is no row, or its early claim was withdrawn. */
  | 'none'
  /** Claimed, while the process may run other handlers too. */
  | 'running'
  /** Claimed for a retry in isolation after a crash. The process runs no other handler. */
  | 'alone'
  /** The last attempt failed, and another one follows. */
  | 'retrying'
  /** Postponed without using up an attempt, for example by `retryLater` or a rate limit. */
  | 'waiting'
  /** Not tried yet, because an earlier dead letter is blocking its group. */
  | 'parked'
  /** No attempt is left, and the dead-letter queue has no copy yet. */
  | 'exhausted'
  | 'dead'
  /** Dead, and an operator has sent it again. No consumer has claimed it since. */
  | 'redriven'
  | 'handled'
  | 'discarded'
  | 'forgotten'
  /** The event was redriven under another id or handler name. */
  | 'moved'

/**
 * The attributes from which a row's state is derived. The GSI `open` projects all of them except `closed`, which it
 * does not need because finished rows are not listed from it.
 */
type Stored = Pick<LedgerRow, 'status' | 'due' | 'changed' | 'waits' | 'position' | 'closed'>

/** Derives the state of a ledger row or its GSI item. It ignores the TTL. */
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

/** Whether a process has claimed the row and has not stored a result yet. */
export const isClaimed = isAnyOf('running', 'alone')
/**
 * Whether the handler is running or will run without a redrive. This includes parked events, which run once their group
 * is unblocked.
 */
export const isActive = isAnyOf('running', 'alone', 'retrying', 'waiting', 'parked')
/** Whether the event has used up its attempts, so that only a redrive or replay can run it again. */
export const isGivenUp = isAnyOf('exhausted', 'dead', 'redriven')
/** Whether the event is a dead letter, and the step of sending it to the DLQ is complete. */
export const isDead = isAnyOf('dead', 'redriven')
/** Whether the row was discarded, erased or moved instead of being finished by its handler. */
export const isClosed = isAnyOf('discarded', 'forgotten', 'moved')
/** Whether nothing is left to do: the event was handled, discarded, erased or moved. */
export const isDone = isAnyOf('handled', 'discarded', 'forgotten', 'moved')

/**
 * The state shown in lists. `waiting` means postponed without using up an attempt. `parked` means not tried yet,
 * because an earlier dead letter is blocking the group.
 */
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

/**
 * Returns the earliest time at which the row can be claimed again, in epoch milliseconds. Returns undefined if it is
 * done or has no attempts left.
 */
export function nextTry(row: LedgerRow | undefined): number | undefined {
  if (row === undefined || !isActive(row)) return undefined
  return isClaimed(row) ? row.lease : row.due
}

/** Whether the row has only its first claim. That can be an early claim, so its handler may never have started. */
export function isFirstClaim(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'running' && row?.runs === 1
}

/**
 * Returns the id of the held group's list that the event is in, and its position in that list. Returns undefined if it
 * is in none.
 */
export function placeInHold(
  row: LedgerRow | undefined,
): { readonly hold: string; readonly position: number } | undefined {
  return row?.hold === undefined || row.position === undefined ? undefined : { hold: row.hold, position: row.position }
}

/**
 * Returns the rate-limit reservation (turn) that a row is waiting for. A row can wait while `running`, if a crash
 * interrupted it. Needs the table row, because the GSI does not project `turn`.
 */
export function turnOf(row: LedgerRow | undefined): Turn | undefined {
  return isActive(row) && row?.turn?.token === row?.token ? row?.turn : undefined
}

/**
 * Returns the record of the calls that postponed this rate-limited event, unless it predates the latest redrive, replay
 * or page of work. Needs the table row, because the GSI does not project `deferral`.
 */
export function deferralOf(row: LedgerRow | undefined): Deferral | undefined {
  if (row?.deferral === undefined || !isActive(row)) return undefined
  const { deferral, round, paged } = row
  return deferral.round === round && deferral.runs > (paged?.runs ?? 0) ? deferral : undefined
}

/**
 * Whether a replay must start at the first page of work, because the handler has finished the event before. Any cursor
 * in the row is then stale, left by an older release or a discarded replay.
 */
export function restartsPages(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'handled' || (isDone(row) && wasHandled(row))
}

/**
 * Returns the cursor for the handler's next page of work, as JSON. Returns undefined if it starts at the first page.
 */
export function cursorOf(row: LedgerRow | undefined): string | undefined {
  return restartsPages(row) ? undefined : row?.cursor
}

/** Hashes a cursor, salted with the event id so that hashes cannot be correlated across events. */
export function hashCursor(id: string, cursor: string): string {
  return sha256(`${id} ${cursor}`).slice(0, 12)
}

/** Whether `cursor` equals the cursor that the first page of work committed, which suggests an infinite loop. */
export function repeatsFirstCursor(row: LedgerRow | undefined, cursor: string): boolean {
  return row !== undefined && cursorOf(row) !== undefined && row.firstCursor === hashCursor(row.id, cursor)
}

/**
 * Whether the handler has just committed a page of work and is only waiting to start the next. Needs the table row,
 * because the GSI does not project `paged`.
 */
export function isBetweenPages(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'waiting' && row?.paged?.token === row?.token
}

/** Whether the row never expires, which means that it has a cursor or a stored message. Also works on GSI items. */
export function isKeptForever(row: LedgerRow): boolean {
  return row.expires === FOREVER
}

/** Whether the ledger has stored the event's SQS message. */
export function hasLetter(row: LedgerRow | undefined): boolean {
  return row?.letter !== undefined
}

/**
 * Whether the `when` filter skipped the event. This compares tokens instead of reading a flag, so that any later claim
 * resets it, even one by an older release.
 */
export function isDeclined(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'handled' && row?.declinedBy === row?.token
}

/** Whether the handler has ever finished this event, including before a redrive or replay. */
export function wasHandled(row: LedgerRow | undefined): boolean {
  return row?.finished === true || (stateOf(row) === 'handled' && !isDeclined(row))
}

/** Whether the handler had already finished this event before it was redriven or replayed. */
export function wasHandledBefore(row: LedgerRow): boolean {
  return row.finished === true
}

/**
 * Whether the last completed run postponed the event without using up an attempt. This stays true while the next run is
 * in progress.
 */
export function hasWaited(row: LedgerRow | undefined): boolean {
  return row?.waits === true
}

/**
 * Returns when an unfinished row's latest retry is or was due, in epoch milliseconds. Claiming the row does not change
 * this time.
 */
export function lastDue(row: LedgerRow): number {
  return row.due
}

/**
 * For a discarded, erased or moved row, returns when its SQS message was due for redelivery, in epoch milliseconds.
 * Returns undefined if no message was pending.
 */
export function messageDue(row: LedgerRow): number | undefined {
  return isClosed(row) && row.due > 0 && row.due < NEVER ? row.due : undefined
}

/**
 * Returns the round number for a redriven message. It comes from the row rather than the stored message, because the
 * event may have failed again since that was stored. If the row still has attempts left, the number is unchanged, so
 * the message is just a duplicate.
 */
export function nextRound(row: LedgerRow): number {
  return isGivenUp(row) ? row.round + 1 : row.round
}

/**
 * Returns what the claim with this token has committed: the whole event (`end`), a page of work (`page`), or nothing.
 * Accepts a ledger row, or the item returned by a canceled transaction.
 */
export function committedBy(item: Item | undefined, { token }: Pick<LedgerRow, 'token'>): 'end' | 'page' | undefined {
  if (item?.['token'] === token && item['status'] === 'done') return 'end'
  return Object(item?.['paged']).token === token ? 'page' : undefined
}

/**
 * Returns when a dead letter was redriven, in epoch milliseconds, or undefined if a consumer has claimed it since. If
 * the row is missing, the time is read from the first item of the stored message.
 */
export function redrivenAt(row: LedgerRow | undefined, firstPart?: Item): number | undefined {
  const due = row === undefined ? firstPart?.['due'] : stateOf(row) === 'redriven' && row.due
  return typeof due === 'number' ? due : undefined
}

/**
 * Whether the event has failed or been postponed in this handler, even if it was later discarded. Merely waiting behind
 * another dead letter (`parked`) does not count.
 */
export function hasFailed(row: LedgerRow): boolean {
  if (stateOf(row) === 'discarded') return row.since === undefined || row.due !== 0 || row.lease !== 0
  return isGivenUp(row) || (row.since !== undefined && isActive(row) && stateOf(row) !== 'parked')
}
