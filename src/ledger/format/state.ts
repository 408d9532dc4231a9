import { sha256 } from '../../event/event.ts'
import type { Item } from './items.ts'
import { type Deferral, type LedgerRow, NEVER_DUE, NEVER_EXPIRES, type Turn } from './ledger-row.ts'

/*
 * The stored format has only five `status` values, so a row's full state is derived from several attributes. This file
 * derives it, and `transitions.ts` changes it. See docs/internals/ledger.md for the state diagram.
 */

export type LedgerState =
  /** The ledger has no row for this event and handler, or only a withdrawn one. */
  | 'none'
  /** A process has claimed the event. It may be running other handlers at the same time. */
  | 'running'
  /** Claimed for a retry in isolation after a crash. The process runs no other handler. */
  | 'alone'
  /** The latest attempt failed, and another one will follow. */
  | 'retrying'
  /** Postponed without using up an attempt, for example by `retryLater` or a rate limit. */
  | 'waiting'
  /** Not tried yet, because an earlier dead letter is blocking its group. */
  | 'parked'
  /** All attempts are used up, but the event has not been sent to the dead-letter queue yet. */
  | 'exhausted'
  | 'dead'
  /** An operator has redriven the dead letter, and no consumer has started on it yet. */
  | 'redriven'
  | 'handled'
  | 'discarded'
  | 'forgotten'
  /** The dead letter was redriven under another event id or handler name, and continues in a different ledger row. */
  | 'moved'

/**
 * The attributes from which a ledger row's state is derived. The GSI `open` projects all of them except `closed`. That
 * attribute matters only for finished rows, which are never listed from the GSI.
 */
type StateAttributes = Pick<LedgerRow, 'status' | 'due' | 'changed' | 'waits' | 'position' | 'closed'>

/** Derives the state of a ledger row or its GSI item. It ignores the TTL. */
export function stateOf(row: StateAttributes): Exclude<LedgerState, 'none'>
export function stateOf(row: StateAttributes | undefined): LedgerState
export function stateOf(row: StateAttributes | undefined): LedgerState {
  if (row === undefined) return 'none'
  switch (row.status) {
    case 'running':
    case 'alone':
      return row.status
    case 'failed':
      if (row.due === NEVER_DUE) return 'exhausted'
      if (row.position !== undefined && row.due === 0) return 'parked'
      return row.waits ? 'waiting' : 'retrying'
    case 'dead':
      return row.changed < row.due && row.due < NEVER_DUE ? 'redriven' : 'dead'
    case 'done':
      return row.closed ?? 'handled'
  }
}

const isAnyOf =
  (...states: readonly LedgerState[]) =>
  (row: StateAttributes | undefined): boolean =>
    states.includes(stateOf(row))

/** Whether a process has claimed the row and has not stored a result yet. */
export const isClaimed = isAnyOf('running', 'alone')
/**
 * Whether the handler is running for this event, or will run without a redrive. That includes an event that waits
 * behind a dead letter (`parked`), because it runs once the dead letter is resolved.
 */
export const isActive = isAnyOf('running', 'alone', 'retrying', 'waiting', 'parked')
/** Whether the event has used up its attempts, so that only a redrive or replay can run it again. */
export const isGivenUp = isAnyOf('exhausted', 'dead', 'redriven')
/**
 * Whether the event is a dead letter, possibly already redriven. Unlike `isGivenUp`, it is false while the consumer has
 * yet to send the event to the DLQ.
 */
export const isDead = isAnyOf('dead', 'redriven')
/**
 * Whether the event ended without its handler finishing it: it was discarded, erased with `forget`, or redriven under
 * another id or handler name.
 */
export const isClosed = isAnyOf('discarded', 'forgotten', 'moved')
/**
 * Whether this ledger row needs no more work: the event was handled, discarded, erased with `forget`, or redriven under
 * another id or handler name.
 */
export const isDone = isAnyOf('handled', 'discarded', 'forgotten', 'moved')

/**
 * The state shown in lists. `waiting` means postponed without using up an attempt. `parked` means not tried yet,
 * because an earlier dead letter is blocking the group.
 */
export type OpenState = 'retrying' | 'waiting' | 'running' | 'parked' | 'dead' | 'handled'

const LISTED_AS = {
  running: 'running',
  alone: 'running',
  retrying: 'retrying',
  waiting: 'waiting',
  parked: 'parked',
  exhausted: 'dead',
  dead: 'dead',
  redriven: 'dead',
  handled: 'handled',
  discarded: 'handled',
  forgotten: 'handled',
  moved: 'handled',
} as const satisfies Record<Exclude<LedgerState, 'none'>, OpenState>

/**
 * Maps a row's detailed state to the simpler one that lists show. For example, `exhausted` and `redriven` both appear
 * as `dead`. All finished rows appear as `handled`, because the GSI does not say how they ended.
 */
export function openState(row: StateAttributes): OpenState {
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
 * Whether the row has been claimed exactly once and has no result yet. Its handler may not have started, because this
 * may be an early claim.
 */
export function isFirstClaim(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'running' && row?.runs === 1
}

/**
 * If the event is a dead letter that blocks its group, or waits behind one, returns the id of the group's waiting list
 * and the event's position in it. Otherwise returns undefined.
 */
export function placeInHold(
  row: LedgerRow | undefined,
): { readonly hold: string; readonly position: number } | undefined {
  return row?.hold === undefined || row.position === undefined ? undefined : { hold: row.hold, position: row.position }
}

/**
 * Returns the delivery time that the event has reserved under a rate limit, or undefined if it is not waiting under
 * one. Pass a row from the table, because the GSI does not project `turn`.
 *
 * A waiting row can have the status `running`. An event that a crash interrupted keeps that status while it waits, so
 * that it is still retried in isolation.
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
 * Whether a replay must start at the first page, even if the ledger row has a pagination cursor. That is the case if
 * the handler has finished the event before. The cursor is then a leftover, for example from a replay that was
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

/**
 * Whether the ledger row never expires. That is the case while it has the cursor of unfinished pages, or a saved SQS
 * message. Also works on GSI items.
 */
export function isKeptForever(row: LedgerRow): boolean {
  return row.expires === NEVER_EXPIRES
}

/** The name of the queue through which a stored message first came. Undefined if no message is stored. */
export function firstQueueOf(row: LedgerRow | undefined): string | undefined {
  return hasLetter(row) ? (row?.firstQueue ?? row?.queue) : undefined
}

/** Whether the ledger has stored the event's SQS message. */
export function hasLetter(row: LedgerRow | undefined): boolean {
  return row?.letter !== undefined
}

/**
 * Whether the handler's `when` filter declined the event. The claim that declined it copied its fencing token to
 * `declinedBy`, so the two stop matching if a replay claims the event again. A boolean flag would not work, because a
 * claim does not clear it.
 */
export function isDeclined(row: LedgerRow | undefined): boolean {
  return stateOf(row) === 'handled' && row?.declinedBy === row?.token
}

/** Whether the handler has left the event to its rivals. That is a missed delivery, and not finished work. */
export function isSkipped<Row extends LedgerRow>(row: Row | undefined): row is Row & Required<Pick<Row, 'skippedFor'>> {
  return isDeclined(row) && row?.skippedFor !== undefined
}

/** Whether the event was given up because its replay was refused. Such a dead letter holds no group. */
export function isRefusedReplay(row: LedgerRow): boolean {
  return row.refusedIn === row.round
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
 * Whether the handler's last completed call postponed the event without using up an attempt, for example with
 * `retryLater`. This stays true while the next call is in progress.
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
 * For an event that was discarded, erased or moved to another handler, returns when SQS was expected to redeliver its
 * message, in epoch milliseconds. The message stays in the queue until then. Returns undefined if no message was in the
 * queue.
 */
export function messageDue(row: LedgerRow): number | undefined {
  return isClosed(row) && row.due > 0 && row.due < NEVER_DUE ? row.due : undefined
}

/**
 * Returns the round to put on a redriven message. For a dead letter, it is the ledger row's round plus 1, which makes
 * the handler run again. If the event still has attempts left, the round stays the same, so the message counts as a
 * duplicate.
 *
 * The round on the SQS message that is saved in the ledger is not used. It is outdated if the event has been redriven
 * and has failed again.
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
 * Returns when a dead letter was redriven, in epoch milliseconds, or undefined if a consumer has started on it since.
 * If the ledger row is missing, the time is read from `firstPart`, the first item of the event's saved SQS message.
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

/** Whether a replay has given the event a second position in its hold, at which it runs again. */
export function hasSecondPosition(row: LedgerRow | undefined): boolean {
  return row?.again !== undefined
}
