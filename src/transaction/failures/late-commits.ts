import type { CancelState } from '../cancel-row.ts'
import type { CommitOutcome } from '../commit.ts'
import { countActions, type WriteAttempt } from '../plan-attempt.ts'
import { committedResult } from '../result.ts'
import { type FailedSend, type RetryPlan, unknownOutcome } from './after-failure.ts'
import { classifyError } from './classify-error.ts'

/**
 * Whether a rejected request could still commit if a copy of it arrives late. Usually it cannot, because it expects a
 * state that is over. But an event to cancel that is missing now can still be scheduled:
 *
 *     this call:     request 1 times out ── again: no such event ─────────────────── request 2 is rejected
 *     another call:                                              schedules the event
 *     request 1:                                                           arrives, and commits
 */
export function mayCommitLate(attempt: WriteAttempt, retry: RetryPlan): boolean {
  return foundInsteadOfWaiting(attempt, retry, 'unknown')
}

/**
 * Whether that may have happened already, between the rejection and the read that followed it. If another call has then
 * canceled the event again, the row shows only that call.
 */
export function mayHaveCommittedLate(attempt: WriteAttempt, retry: RetryPlan): boolean {
  return foundInsteadOfWaiting(attempt, retry, 'canceled')
}

function foundInsteadOfWaiting({ actions }: WriteAttempt, { findings }: RetryPlan, state: CancelState): boolean {
  return actions.some(({ key, expected }) => expected === 'scheduled' && findings?.cancels.get(key.pk) === state)
}

/**
 * Finds out whether such a request has committed, by sending it again with its `ClientRequestToken`. Its row cannot
 * tell, because a later cancellation overwrites the call's id. Returns undefined if DynamoDB rejects them all.
 */
export async function resendToDetectCommit(
  replaced: readonly FailedSend[],
  send: (attempt: WriteAttempt) => Promise<unknown>,
  mayRetry: () => Promise<boolean>,
): Promise<CommitOutcome | undefined> {
  const [first, ...others] = replaced
  if (first === undefined) return undefined

  const { call, attempt } = first
  try {
    await send(attempt)
    return committedResult(call, attempt)
  } catch (error) {
    const { kind, reasons } = classifyError(error, countActions(call, attempt))
    const isRejected = reasons?.some(({ code }) => code === 'ConditionalCheckFailed') ?? kind === 'aborted'
    if (isRejected) return resendToDetectCommit(others, send, mayRetry)
    return (await mayRetry()) ? resendToDetectCommit(replaced, send, mayRetry) : unknownOutcome({ ...first, error })
  }
}
