import { reasonWithCause } from '../base/errors.ts'
import { omitUndefined } from '../base/members.ts'
import { pluralize } from '../base/words.ts'
import type { LedgerRow, Rate } from '../ledger/format/ledger-row.ts'
import { shownNames } from '../ledger/format/ledger-row.ts'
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
import { formatTime } from './format.ts'
import { CLAIM_LAPSED, shownFailure } from './lapsed-claim.ts'
import { type NameInHandler, stateNameInHandler } from './state-names.ts'

/*
 * What do we tell an operator about an event that has to wait although nothing is wrong? There are two such *planned
 * waits*: for its turn under a rate limit, and between two pages of work.
 *
 * A planned wait overwrites the ledger row's `failure` with its own reason, and that text outlasts the wait. So
 * `failure` cannot be shown as it is. A wait is reported only while it lasts, and a call that failed before a wait for
 * a turn is recovered from the row's `errors` and `deferral`.
 *
 * These functions need the full ledger row, because the ledger's GSI does not project `turn` and `paged`.
 */

/** Where an event stands in relation to its latest planned wait. */
type Phase =
  | 'awaits-turn'
  | 'awaits-page'
  /** The handler is running, and the wait came just before this run. */
  | 'runs-after-turn'
  | 'runs-after-page'
  /** The event is done, and the last thing that delayed it was a wait. */
  | 'done-after-wait'
  /** Anything else, such as an ordinary retry or a dead letter. */
  | 'unplanned'

function phaseOf(row: LedgerRow): Phase {
  // `turnOf` returns only a turn that the event still waits for. The attribute `turn` stays on the row afterwards.
  if (turnOf(row) !== undefined) return 'awaits-turn'
  if (isBetweenPages(row)) return 'awaits-page'
  if (!hasWaited(row)) return 'unplanned'
  if (isDone(row)) return hasHadTurnOrPage(row) ? 'done-after-wait' : 'unplanned'
  if (stateOf(row) !== 'running') return 'unplanned'

  const previousRunCommittedPage = cursorOf(row) !== undefined && row.paged?.runs === row.runs - 1
  if (previousRunCommittedPage) return 'runs-after-page'
  return row.turn === undefined ? 'unplanned' : 'runs-after-turn'
}

const hasHadTurnOrPage = (row: LedgerRow): boolean => row.turn !== undefined || row.paged !== undefined

/** Returns what the event is waiting for, or what a running event waited for just before this run. */
export function plannedWait(row: LedgerRow): 'turn' | 'page' | undefined {
  const phase = phaseOf(row)
  if (phase === 'awaits-turn' || phase === 'runs-after-turn') return 'turn'
  if (phase === 'awaits-page' || phase === 'runs-after-page') return 'page'
  return undefined
}

/** Returns why the event last failed or had to wait. Returns undefined if there is nothing to report. */
export function reasonOf(row: LedgerRow): string | undefined {
  if (isBetweenPages(row)) return 'more pages follow'
  // The state `alone` means that the event is rerun in isolation after a crash. So report the crash as the reason, and
  // not the row's `failure`, which a wait for the rate limit may have overwritten.
  if (stateOf(row) === 'alone' && hasWaited(row) && (row.turn !== undefined || row.attempts > 0)) return CLAIM_LAPSED

  const phase = phaseOf(row)
  if (phase === 'unplanned') return shownFailure(row)
  if (phase === 'awaits-turn') return failureBeforeTurn(row) ?? shownFailure(row)
  if (phase === 'runs-after-turn') return failureBeforeTurn(row)
  // The wait is over, and `failure` only describes that wait.
  return undefined
}

/**
 * For an event that waits for a turn, or runs after one, returns why its previous call did not succeed. That is an
 * error, a crash or a deferral (such as `retryLater`), whichever came last.
 */
export function failureBeforeTurn(row: LedgerRow): string | undefined {
  if (plannedWait(row) !== 'turn') return undefined

  const error = errorBeforeTurn(row)
  const deferral = deferralOf(row)
  if (deferral === undefined || awaitsTurnAfterCrash(row)) return error

  const lastErrorAt = row.errors?.at(-1)?.at ?? 0
  return error !== undefined && lastErrorAt > deferral.at ? error : deferral.reason
}

/** Like {@link failureBeforeTurn}, but returns only an error or a crash, and never a deferral. */
export function errorBeforeTurn(row: LedgerRow): string | undefined {
  if (plannedWait(row) !== 'turn') return undefined
  if (row.attempts === 0) return awaitsTurnAfterCrash(row) ? CLAIM_LAPSED : undefined

  const lastError = row.errors?.at(-1)
  if (lastError?.attempt !== row.attempts) return 'its process ended while it ran, or its error was not stored'

  const errorAndRootCause = [lastError, ...lastError.causes.slice(-1)]
  return reasonWithCause(errorAndRootCause.map(({ name, message }) => `${name}: ${message}`))
}

/** An event whose process has crashed stays claimed while it waits for its turn. */
const awaitsTurnAfterCrash = (row: LedgerRow): boolean => isClaimed(row) && turnOf(row) !== undefined

/** Returns when the event started failing, or else when it first had to wait, in epoch milliseconds. */
export function failingSince(row: LedgerRow): number {
  // `since` is when the event first had to wait. That may have been a planned wait, so prefer the first stored error.
  const firstErrorAt = hasHadTurnOrPage(row) ? row.errors?.[0]?.at : undefined
  return firstErrorAt ?? row.since ?? row.changed
}

/**
 * Returns the display name of a ledger row's state. An event that is waiting for a rate limit is always shown as
 * waiting. Its stored state can still be `running` if the previous attempt crashed. Only `markPausedHeads` can tell
 * that a parked row is a redriven dead letter.
 */
export function stateNameOfRow(row: LedgerRow & Pick<HandlerState, 'state'>): NameInHandler {
  if (row.state === 'redriven') return 'redriven'
  return stateNameInHandler(turnOf(row) === undefined ? stateOf(row) : 'waiting')
}

/** Returns the time of the next attempt, in epoch milliseconds. For a running event, this is when its lease expires. */
export function nextRunOf(row: LedgerRow | undefined): number | undefined {
  return row !== undefined && turnOf(row) !== undefined ? lastDue(row) : nextTry(row)
}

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

export type { HandlerState, Rate }

export const rateOf = ({ name, runs, perSeconds }: Rate): Rate => ({ name, runs, perSeconds })

/** Returns how many pages of work a handler has committed for the event, or undefined if there is no current count. */
function pagesWritten(row: LedgerRow): number | undefined {
  const { paged } = row
  if (paged === undefined) return undefined

  if (stateOf(row) === 'handled') {
    const isFromBeforeReplay = wasHandledBefore(row) && paged.round !== row.round
    // The stored count excludes the final page.
    return isFromBeforeReplay ? undefined : paged.count + 1
  }

  // An unfinished event without a cursor starts at the first page, so its count is left over from an earlier round.
  return isDone(row) || cursorOf(row) !== undefined ? paged.count : undefined
}

/** Formats an event's state with its progress, for example `waiting after 3 pages until 2026-11-30 20:15:00Z`. */
export function headwayText(state: string, { turn, pages }: Headway): string {
  return [state, pages && `after ${pluralize(pages, 'page')}`, turn && `until ${formatTime(turn.at)}`]
    .filter(Boolean)
    .join(' ')
}

/**
 * Converts a ledger row for public results: it drops internal attributes, and replaces those that may be outdated. A
 * paginated handler's cursor often contains a customer's key, so it is included only if `data` is true.
 */
export function shownRow(row: HandlerState, data = false): HandlerState {
  const {
    cursor,
    firstCursor: _,
    streak: __,
    queueMark: ___,
    digests: _digests,
    turn,
    failure,
    deferral,
    ...unchanged
  } = row
  return {
    ...unchanged,
    state: stateNameOfRow(row),
    ...(isDeclined(row) && { declined: true }),
    ...omitUndefined({
      failure: reasonOf(row),
      deferral: deferralOf(row),
      turn: turnOf(row),
      wrote: row.wrote?.map(shownNames),
      pages: pagesWritten(row),
      cursor: data ? cursorOf(row) : undefined,
    }),
  }
}
