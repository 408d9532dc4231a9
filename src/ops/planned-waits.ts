import { reasonWithCause } from '../base/errors.ts'
import { omitUndefined } from '../base/options.ts'
import type { HandlerState } from '../ledger/ledger-entries.ts'
import type { LedgerRow, Rate } from '../ledger/ledger-row.ts'
import {
  cursorOf,
  deferralOf,
  hasWaited,
  isBetweenPages,
  isClaimed,
  isDeclined,
  isDone,
  lastDue,
  nextTry,
  stateOf,
  turnOf,
  wasHandledBefore,
} from '../ledger/state.ts'
import { type NameInHandler, nameInHandler } from './state-names.ts'
import { count, time } from './words.ts'

/*
 * To wait for a turn under a rate limit, or for the next page, is not a failure. This file says how operators
 * see such a row. It may have failed before its turn, and that failure comes first. It needs the whole row: the index `open` has neither turns nor pages.
 */

/** How far a handler with a rate limit or pages is. Other handlers have none of this. */
export type Headway = {
  /** The rate limit that the event waits for. `at`: its turn, in ms since 1970. */
  readonly turn?: Rate & { readonly at: number }
  /** How many pages the handler has written. */
  readonly pages?: number
}

export function headwayOf(row: LedgerRow | undefined): Headway {
  const turn = turnOf(row)
  return omitUndefined({ turn: turn && { ...rateOf(turn), at: turn.at }, pages: row && pagesWritten(row) })
}

export const rateOf = ({ name, runs, perSeconds }: Rate): Rate => ({ name, runs, perSeconds })

/** `paged` stays in a row when a replay starts anew, and does not count the last page. */
function pagesWritten(row: LedgerRow): number | undefined {
  const { paged } = row
  if (paged === undefined) return undefined
  if (stateOf(row) === 'handled')
    return paged.round === row.round || !wasHandledBefore(row) ? paged.count + 1 : undefined
  return isDone(row) || cursorOf(row) !== undefined ? paged.count : undefined
}

/** What a row waits for without a failure, or has waited for before the run that is going on. */
export function plannedWait(row: LedgerRow): 'turn' | 'page' | undefined {
  if (turnOf(row) !== undefined) return 'turn'
  if (isBetweenPages(row)) return 'page'
  if (stateOf(row) !== 'running' || !hasWaited(row)) return undefined
  if (cursorOf(row) !== undefined && row.paged?.runs === row.runs - 1) return 'page'
  return row.turn && 'turn'
}

/** What the state of a row is called. A suspect that waits for its turn is stored as running. */
export function nameOfRow(row: LedgerRow): NameInHandler {
  return nameInHandler(turnOf(row) === undefined ? stateOf(row) : 'waiting')
}

/** When a row is tried next, in ms since 1970. While it runs: when its lease ends. */
export function nextRunOf(row: LedgerRow | undefined): number | undefined {
  return turnOf(row) === undefined ? nextTry(row) : row && lastDue(row)
}

/** Why the last call failed, for a row that now waits for its turn. That wait has overwritten the row's `failure`. */
export function failureBeforeTurn(row: LedgerRow): string | undefined {
  const error = errorBeforeTurn(row)
  const deferral = plannedWait(row) === 'turn' ? deferralOf(row) : undefined
  const isSuspect = isClaimed(row) && turnOf(row) !== undefined
  if (deferral === undefined || isSuspect) return error
  return error !== undefined && deferral.at < (row.errors?.at(-1)?.at ?? 0) ? error : deferral.reason
}

/** Like {@link failureBeforeTurn}, but only for a failed attempt or a crash. */
export function errorBeforeTurn(row: LedgerRow): string | undefined {
  if (plannedWait(row) !== 'turn') return undefined
  const isSuspect = isClaimed(row) && turnOf(row) !== undefined
  if (row.attempts === 0 && !isSuspect) return undefined
  const last = row.errors?.at(-1)
  if (last?.attempt !== row.attempts) return 'its process ended while it ran, or its error was not stored'
  const texts = [last, ...last.causes.slice(-1)].map(({ name, message }) => `${name}: ${message}`)
  return reasonWithCause(texts)
}

/** When the first stored attempt of a row has failed, or else when it first had to wait. In ms since 1970. */
export function failingSince({ turn, paged, errors, since, changed }: LedgerRow): number {
  // Turns and pages begin `since` without any failure.
  return ((turn ?? paged) && errors?.[0]?.at) ?? since ?? changed
}

/** Why a row last failed or had to wait. A turn or a page that is over is no reason. */
export function reasonOf(row: LedgerRow): string | undefined {
  if (isBetweenPages(row)) return 'more pages follow'
  // Only a suspect runs alone. If it had to wait for a turn first, `failure` describes that wait.
  if (stateOf(row) === 'alone' && hasWaited(row) && (row.turn !== undefined || row.attempts > 0))
    return 'its process ended while it ran'
  const wasPlanned = isDone(row)
    ? hasWaited(row) && (row.turn ?? row.paged)
    : turnOf(row) === undefined && plannedWait(row)
  return failureBeforeTurn(row) ?? (wasPlanned ? undefined : row.failure)
}

/** A row as results have it. Its cursor is often the key of a person, so it comes only with the event's data. */
export function shownRow(row: HandlerState, data = false): HandlerState {
  const { cursor, firstCursor: _, streak: __, turn, failure, deferral, ...rest } = row
  const current = { failure: reasonOf(row), deferral: deferralOf(row), turn: turnOf(row), pages: pagesWritten(row) }
  return {
    ...rest,
    ...(isDeclined(row) && { declined: true }),
    ...omitUndefined({ ...current, cursor: data ? cursorOf(row) : undefined }),
  }
}

/** For example `waiting after 3 pages until 2026-11-30 20:15:00Z`. */
export function headwayText(state: string, { turn, pages }: Headway): string {
  return [state, pages && `after ${count(pages, 'page')}`, turn && `until ${time(turn.at)}`].filter(Boolean).join(' ')
}
