import type { CommitOutcome } from '../commit.ts'
import type { WriteAttempt } from '../plan-attempt.ts'
import { type FailedSend, type RetryPlan, unknownOutcome } from './after-failure.ts'
import { classifyError } from './classify-error.ts'
import { mayCommitLate, mayHaveCommittedLate } from './late-commits.ts'

/**
 * What one call remembers about its requests in doubt. A request is in doubt if a copy of it got no response: that copy
 * may have committed, or may still arrive.
 */
export type InDoubtTracker = {
  /** Whether the current actions may have been committed already. */
  readonly maybeApplied: () => boolean
  /** Returns the attempt in doubt that the call has replaced with other actions, if it could still commit. */
  readonly replaced: () => WriteAttempt | undefined
  /** Whether the request with this `ClientRequestToken` is in doubt. */
  readonly coversToken: (token: string) => boolean
  /** Returns the requests whose late commit could have caused this failure without leaving a trace in the rows. */
  readonly possibleLateCommits: (failed: FailedSend, next: CommitOutcome | RetryPlan) => readonly FailedSend[]
  /** Records a failure that did not decide the call. */
  readonly record: (failed: FailedSend, retry: RetryPlan) => void
  /** Turns `busy` and `unavailable`, which say that nothing was written, into `unknown` if a request may still commit. */
  readonly finalOutcome: (outcome: CommitOutcome) => CommitOutcome
}

export function createInDoubtTracker(): InDoubtTracker {
  let maybeApplied = false
  let tokenInDoubt: string | undefined
  /** The requests in doubt that the call has replaced with other actions, and that could still commit. */
  const replaced: FailedSend[] = []

  const isInDoubt = ({ attempt, error }: FailedSend): boolean =>
    attempt.token === tokenInDoubt || classifyError(error, 0).sentBefore

  return {
    maybeApplied: () => maybeApplied,
    replaced: () => replaced[0]?.attempt,
    coversToken: (token) => token === tokenInDoubt,
    possibleLateCommits: (failed, next) => {
      if (classifyError(failed.error, 0).kind !== 'aborted') return []
      if ('status' in next || !isInDoubt(failed) || !mayHaveCommittedLate(failed.attempt, next)) return replaced
      return [...replaced, { ...failed, maybeApplied: true }]
    },
    record: (failed, retry) => {
      maybeApplied = retry.maybeApplied
      if (!maybeApplied && !isInDoubt(failed)) return

      tokenInDoubt = failed.attempt.token
      if (mayCommitLate(failed.attempt, retry)) replaced.push({ ...failed, maybeApplied: true })
    },
    finalOutcome: (outcome) => {
      const [first] = replaced
      const hasGivenUp = outcome.status === 'busy' || outcome.status === 'unavailable'
      return hasGivenUp && first !== undefined ? unknownOutcome({ ...first, error: outcome.cause }) : outcome
    },
  }
}
