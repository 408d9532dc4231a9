import { LEASE_ENDED } from '../base/stored-texts.ts'
import type { LedgerRow } from '../ledger/format/ledger-row.ts'
import { hasWaited, isClosed, isFirstClaim } from '../ledger/format/state.ts'

/*
 * The ledger counts each claim as a run. But a consumer claims early, while the previous handler is still at work, so a
 * claim without a result does not prove that its handler started.
 */

export const CLAIM_LAPSED =
  'the process crashed or timed out after claiming the event, possibly before this handler started'

/** Returns the row's stored reason as it is shown to users. */
export function shownFailure({ failure }: LedgerRow): string | undefined {
  return failure === LEASE_ENDED ? CLAIM_LAPSED : failure
}

/** Whether the row shows that `runs` includes a claim without a result. */
export function hasUnprovenRun(row: LedgerRow): boolean {
  const wasClosedAtFirstClaim = isClosed(row) && row.runs === 1 && row.attempts === 0 && !hasWaited(row)
  return isFirstClaim(row) || wasClosedAtFirstClaim || shownFailure(row) === CLAIM_LAPSED
}
