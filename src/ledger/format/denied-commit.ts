import { failureReason } from '../../base/errors.ts'
import { AFTER_RUN_SUFFIX, WAIT_REASON_PREFIX } from '../../base/stored-texts.ts'
import type { LedgerRow } from './ledger-row.ts'
import { deferralOf, hasWaited } from './state.ts'

/*
 * A commit is *denied* if it fails until someone fixes the deployment, as with a missing permission or table, or a
 * disabled KMS key. Its event waits without using up an attempt, but every retry runs the handler again. The stored
 * reason is the only record of that, because lists read the GSI, which projects no other attribute that could say it.
 */

/** Leaves room for the suffix, however many tables the reason names. */
const MAX_CAUSE_BYTES = 450

export function deniedCommitReason(cause: string): string {
  return WAIT_REASON_PREFIX + failureReason(cause, MAX_CAUSE_BYTES) + AFTER_RUN_SUFFIX
}

export function isDeniedCommit(reason = ''): boolean {
  return reason.startsWith(WAIT_REASON_PREFIX) && reason.endsWith(AFTER_RUN_SUFFIX)
}

/** Returns the stored reason if the handler's last run ended with a denied commit, also behind a rate limit's wait. */
export function deniedCommitOf(row: LedgerRow | undefined): string | undefined {
  return hasWaited(row) ? [row?.failure, deferralOf(row)?.reason].find(isDeniedCommit) : undefined
}
