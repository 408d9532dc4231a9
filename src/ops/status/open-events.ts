import type { LedgerRow, Rate } from '../../ledger/format/ledger-row.ts'
import { isClaimed, isKeptForever, lastDue } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'

/*
 * An *open* event is one that a handler is retrying, or that waits for it. This file says what `status` knows about
 * such an event, and how it tells an expected wait from a failure. `read-open-events.ts` reads them.
 */

/**
 * The reason for an expected wait. If `limit` is set, the event waits for that rate limit. Otherwise a paginated
 * handler is between two pages.
 */
export type Plan = { readonly limit?: Rate; readonly pages?: number }

export type OpenEvent = {
  /** The event's item in the ledger's GSI. */
  readonly entry: OpenEntry
  /** The full ledger row if it was read, otherwise only the attributes projected into the GSI. */
  readonly row: LedgerRow
  /** Set if the wait is expected: for a rate limit, or for a paginated handler's next page. */
  readonly plan: Plan | undefined
  /** The error of the event's last call, if its retry is now waiting for a rate limit. */
  readonly error: string | undefined
  /** Whether a rate-limited handler has deferred the event once or twice with `retryLater`, and has not failed it. */
  readonly isPolled: boolean
}

/** An event needs attention once it has been failing for this long, or has used up this many attempts. */
export const FAILING_TOO_LONG_MS = 60_000
export const OVERDUE_ATTEMPTS = 3

/**
 * Whether `status` counts the event as part of a normal backlog, rather than as a failure. It must be waiting for a
 * rate limit or its next page of work, and have fewer than `OVERDUE_ATTEMPTS` failed attempts.
 */
export const isPlanned = ({ plan, row }: OpenEvent): boolean => plan !== undefined && row.attempts < OVERDUE_ATTEMPTS

/**
 * Whether the handler has thrown or crashed on an event that is now waiting for a rate limit. A crash leaves the ledger
 * row claimed, so a claimed row whose next call is still in the future indicates one.
 */
export const hasFailed = (row: LedgerRow, now: number): boolean =>
  row.attempts > 0 || (isClaimed(row) && lastDue(row) > now)

/**
 * Whether the handler ran and deferred the event without using up an attempt, as with `retryLater`. This is inferred:
 * the ledger row counts a run, but no failure. A redrive, a replay or a page of work also counts as a run, so this
 * returns false for those events.
 */
export const wasPostponed = (row: LedgerRow, now: number): boolean =>
  row.runs > 0 && row.round === 0 && !isKeptForever(row) && !isClaimed(row) && !hasFailed(row, now)
