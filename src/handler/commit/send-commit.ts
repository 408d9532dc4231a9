import { type CommitOutcome, type CommitRequest, type HandlerRequest, RESEND_UNTIL } from '../../transaction/commit.ts'
import type { Attempt, AttemptDependencies } from '../task/task.ts'
import { limitAfterStart, waitUntil } from '../timeout/request-limit.ts'
import type { TimeLimit } from '../timeout/time-limit.ts'

/**
 * A retry in isolation does not resend an unanswered commit this close to its deadline. A stalled transaction can lock
 * the ledger row for seconds, and the claim could then not be released in time.
 */
const NO_RESEND_MS = 15_000
/** The pause before a repeated commit fails without being sent, so that a handler's retry loop does not spin. */
const REPEAT_PAUSE_MS = 10

/** A commit whose failure is not the handler's fault. */
type Undecided = { readonly outcome: CommitOutcome; readonly limit: number }

/** Returns the function that sends the commits of one handler run, within the time that the attempt has. */
export function createCommitSender(
  { ledger, outbox, clock }: AttemptDependencies,
  attempt: Attempt,
  timeLimit: TimeLimit,
): (request: CommitRequest) => Promise<CommitOutcome> {
  const { claim, time } = attempt
  const deadline = timeLimit.end
  const resendUntil = claim.status === 'alone' ? time.deadline - NO_RESEND_MS : Number.POSITIVE_INFINITY
  let undecided: Undecided | undefined

  const isTooLateToRepeat = ({ outcome, limit }: Undecided): boolean =>
    clock.now() >= (outcome.status === 'unknown' ? Math.min(limit, resendUntil) : limit)

  return async (request) => {
    // Repeating an undecided commit gains no time. Once the lease has expired, however, there is nothing left to save.
    const earlier = clock.now() < time.lease ? undecided : undefined
    if (earlier !== undefined && isTooLateToRepeat(earlier)) {
      await clock.sleep(REPEAT_PAUSE_MS)
      return earlier.outcome
    }

    const limit = earlier?.limit ?? limitAfterStart(clock, attempt)
    const timed: HandlerRequest = {
      ...request,
      deadline,
      ...(claim.status === 'alone' && { [RESEND_UNTIL]: resendUntil }),
    }
    const committing = (outbox ?? ledger.committer).commit(timed)
    const outcome = await waitUntil<CommitOutcome>(clock, attempt, limit, committing, (cause) => ({
      status: 'unknown',
      advice: '',
      cause,
    }))

    if (outcome.status === 'unknown' || outcome.status === 'busy' || outcome.status === 'unavailable')
      undecided = { outcome, limit }
    return outcome
  }
}
