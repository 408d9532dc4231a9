import { sha256 } from '../event/event.ts'
import type { Item } from './items.ts'
import { type Deferral, FOREVER, type LedgerRow, NEVER, type Turn } from './ledger-row.ts'

/*
 * Older releases share the table and know only five `status` values, so a row's full state is derived from several
 * attributes. This file derives it, and `transitions.ts` changes it. See docs/internals/ledger.md for the state
 * diagram.
 */

export type State =
  /** The ledger has no row, or only a row whose claim was withdrawn before the handler started. */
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

/**
 * Maps a row's detailed state to the simpler one that lists show. For example, `exhausted` and `redriven` both appear
 * as `dead`.
 */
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

/**
 * Whether the row has been claimed exactly once and has no result yet. Its handler may not have started, because a
 * consumer can claim the next event while the previous one is finishing.
 */
export function isFirstClaim(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'running' && row?.runs === 1
}

/**
 * If the event's group is held behind a dead letter, returns the id of the group's waiting list and the event's
 * position in it. Returns undefined if the event is not in such a list.
 */
export function placeInHold(
  row: LedgerRow | undefined,
): { readonly hold: string; readonly position: number } | undefined {
  return row?.hold === undefined || row.position === undefined ? undefined : { hold: row.hold, position: row.position }
}

/**
 * Returns the time that the event has reserved under a rate limit, or undefined if it is not waiting for one. Even a
 * `running` row can be waiting, because an event keeps that status after a crash. Pass a row from the table, because
 * the GSI does not project `turn`.
 */
export function turnOf(row: LedgerRow | undefined): Turn | undefined {
  return isActive(row) && row?.turn?.token === row?.token ? row?.turn : undefined
}

/**
 * Returns how often, and why, a rate-limited handler has postponed this event, for example with `retryLater`. Returns
 * undefined if that has not happened since the latest redrive, replay or committed page. Pass a row from the table,
 * because the GSI does not project `deferral`.
 */
export function deferralOf(row: LedgerRow | undefined): Deferral | undefined {
  if (row?.deferral === undefined || !isActive(row)) return undefined
  const { deferral, round, paged } = row
  return deferral.round === round && deferral.runs > (paged?.runs ?? 0) ? deferral : undefined
}

/**
 * Whether a replay must ignore the row's pagination cursor and start at the first page. That is the case once the
 * handler has finished the event. A cursor that is still there was left by an older release, or by a replay that was
 * discarded halfway.
 */
export function restartsPages(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'handled' || (isDone(row) && wasHandled(row))
}

/**
 * Returns the JSON of the `next` value that the handler last committed, which becomes `ctx.cursor`. Returns undefined
 * if the handler must start at the first page.
 */
export function cursorOf(row: LedgerRow | undefined): string | undefined {
  return restartsPages(row) ? undefined : row?.cursor
}

/** Hashes a cursor, salted with the event id so that hashes cannot be correlated across events. */
export function hashCursor(id: string, cursor: string): string {
  return sha256(`${id} ${cursor}`).slice(0, 12)
}

/**
 * Whether a paginating handler is committing the same `next` cursor as on its first page, which suggests an infinite
 * loop.
 */
export function repeatsFirstCursor(row: LedgerRow | undefined, cursor: string): boolean {
  return row !== undefined && cursorOf(row) !== undefined && row.firstCursor === hashCursor(row.id, cursor)
}

/**
 * Whether the handler has committed a `next` cursor and has not started the next page yet. Pass a row from the table,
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
 * Returns the round number for a redriven message. For a dead letter, it is the row's round plus 1, which makes the
 * handler run again. If the row still has attempts left, the round stays the same, so the message counts as a
 * duplicate.
 *
 * The stored message's own round is not used, because the event may have been redriven and failed again since.
 */
export function nextRound(row: LedgerRow): number {
  return isGivenUp(row) ? row.round + 1 : row.round
}

/**
 * Checks whether a `ctx.commit` under this claim token was written. Returns `end` if it marked the event as handled,
 * `page` if it stored a `next` cursor, and otherwise undefined. `item` is a ledger row, or the item that a canceled
 * transaction returned.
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
