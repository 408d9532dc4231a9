import { reasonWithCause } from '../base/errors.ts'
import { omitUndefined } from '../base/members.ts'
import type { LedgerRow, Rate } from '../ledger/format/ledger-row.ts'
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
} from '../ledger/format/state.ts'
import type { HandlerState } from '../ledger/store/ledger-entries.ts'
import { formatTime, pluralize } from './format.ts'
import { CLAIM_LAPSED, shownFailure } from './lapsed-claim.ts'
import { type NameInHandler, stateNameInHandler } from './state-names.ts'

/*
 * Describes events that are waiting for a rate limit, or between two pages of work. Such a wait is not reported as a
 * failure, but an attempt that failed before the wait is. These functions need the full ledger row, because the
 * ledger's GSI does not project the attributes that they read (`turn` and `paged`).
 */

/** An event's progress in a rate-limited or paginated handler. Empty for other handlers. */
export type Headway = {
  /** The rate limit that the event is waiting for. `at` is when the event is due to run, in epoch milliseconds. */
  readonly turn?: Rate & { readonly at: number }
  /** How many pages a paginated handler has committed for this event. */
  readonly pages?: number
}

export function headwayOf(row: LedgerRow | undefined): Headway {
  const turn = turnOf(row)
  return omitUndefined({ turn: turn && { ...rateOf(turn), at: turn.at }, pages: row && pagesWritten(row) })
}

export const rateOf = ({ name, runs, perSeconds }: Rate): Rate => ({ name, runs, perSeconds })

/**
 * Returns how many pages of work a handler has committed for the event. The stored `paged.count` excludes the final
 * page, so one is added once the event is handled. Returns undefined if there is no count, or if the count dates from
 * before the event was replayed.
 */
function pagesWritten(row: LedgerRow): number | undefined {
  const { paged } = row
  if (paged === undefined) return undefined
  if (stateOf(row) === 'handled')
    return paged.round === row.round || !wasHandledBefore(row) ? paged.count + 1 : undefined
  return isDone(row) || cursorOf(row) !== undefined ? paged.count : undefined
}

/**
 * Returns the kind of routine wait that an event is in: `turn` if it waits for a rate limit, `page` if it is between
 * two pages of work, or undefined for neither. For a running event, returns what it waited for just before this run.
 */
export function plannedWait(row: LedgerRow): 'turn' | 'page' | undefined {
  if (turnOf(row) !== undefined) return 'turn'
  if (isBetweenPages(row)) return 'page'
  if (stateOf(row) !== 'running' || !hasWaited(row)) return undefined
  if (cursorOf(row) !== undefined && row.paged?.runs === row.runs - 1) return 'page'
  return row.turn && 'turn'
}

/**
 * Returns the display name of a ledger row's state. An event that is waiting for a rate limit is always shown as
 * waiting. Its stored state can still be `running` if the previous attempt crashed.
 */
export function stateNameOfRow(row: LedgerRow): NameInHandler {
  return stateNameInHandler(turnOf(row) === undefined ? stateOf(row) : 'waiting')
}

/** Returns the time of the next attempt, in epoch milliseconds. For a running event, this is when its lease expires. */
export function nextRunOf(row: LedgerRow | undefined): number | undefined {
  return turnOf(row) === undefined ? nextTry(row) : row && lastDue(row)
}

/**
 * If an event's retry is waiting for a rate limit, returns why the previous handler call failed or called `retryLater`.
 * The ledger row's `failure` attribute no longer says that, because the wait has overwritten it.
 */
export function failureBeforeTurn(row: LedgerRow): string | undefined {
  const error = errorBeforeTurn(row)
  const deferral = plannedWait(row) === 'turn' ? deferralOf(row) : undefined
  const isSuspect = isClaimed(row) && turnOf(row) !== undefined
  if (deferral === undefined || isSuspect) return error
  return error !== undefined && deferral.at < (row.errors?.at(-1)?.at ?? 0) ? error : deferral.reason
}

/**
 * Returns the last error or crash of an event whose retry is waiting for a rate limit. Unlike {@link
 * failureBeforeTurn}, it does not count `retryLater` as a failure.
 */
export function errorBeforeTurn(row: LedgerRow): string | undefined {
  if (plannedWait(row) !== 'turn') return undefined
  const isSuspect = isClaimed(row) && turnOf(row) !== undefined
  if (row.attempts === 0) return isSuspect ? CLAIM_LAPSED : undefined

  const last = row.errors?.at(-1)
  if (last?.attempt !== row.attempts) return 'its process ended while it ran, or its error was not stored'
  const texts = [last, ...last.causes.slice(-1)].map(({ name, message }) => `${name}: ${message}`)
  return reasonWithCause(texts)
}

/** Returns when the event started failing, or else when it first had to wait, in epoch milliseconds. */
export function failingSince({ turn, paged, errors, since, changed }: LedgerRow): number {
  // `since` is when the event first had to wait. With a rate limit or pages of work, it waits even without failing, so
  // use the time of the first stored error instead.
  return ((turn ?? paged) && errors?.[0]?.at) ?? since ?? changed
}

/**
 * Returns why the event last failed or had to wait. A routine wait, for a rate limit or for the next page of work, is
 * reported only while it lasts.
 */
export function reasonOf(row: LedgerRow): string | undefined {
  if (isBetweenPages(row)) return 'more pages follow'
  // The state `alone` means that the event is rerun in isolation after a crash. So report the crash as the reason, and
  // not the row's `failure`, which a wait for the rate limit may have overwritten.
  if (stateOf(row) === 'alone' && hasWaited(row) && (row.turn !== undefined || row.attempts > 0)) return CLAIM_LAPSED

  const wasPlanned = isDone(row)
    ? hasWaited(row) && (row.turn ?? row.paged)
    : turnOf(row) === undefined && plannedWait(row)
  return failureBeforeTurn(row) ?? (wasPlanned ? undefined : shownFailure(row))
}

/**
 * Converts a ledger row for public results. A paginated handler's cursor often contains a customer's key, so it is
 * included only if `data` is true.
 */
export function shownRow(row: HandlerState, data = false): HandlerState {
  const { cursor, firstCursor: _, streak: __, turn, failure, deferral, ...rest } = row
  const current = { failure: reasonOf(row), deferral: deferralOf(row), turn: turnOf(row), pages: pagesWritten(row) }
  return {
    ...rest,
    ...(isDeclined(row) && { declined: true }),
    ...omitUndefined({ ...current, cursor: data ? cursorOf(row) : undefined }),
  }
}

/** Formats an event's state with its progress, for example `waiting after 3 pages until 2026-11-30 20:15:00Z`. */
export function headwayText(state: string, { turn, pages }: Headway): string {
  return [state, pages && `after ${pluralize(pages, 'page')}`, turn && `until ${formatTime(turn.at)}`]
    .filter(Boolean)
    .join(' ')
}
