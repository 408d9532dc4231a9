import { waitSeconds } from '../base/backoff.ts'
import { type ErrorCode, failureReason, isOutboxError, memberOf, thrownReason } from '../base/errors.ts'
import { given } from '../base/options.ts'
import { describeThrown, thrownFields } from '../base/thrown.ts'
import { deniedAction } from '../outbox/failures/explain-refusal.ts'
import type { CommitState } from './commit-context.ts'
import type { AttemptResult, FailedResult, WaitResult } from './end-attempt.ts'
import { planWait } from './retry-later.ts'
import { type Attempt, type AttemptDependencies, waitNumber } from './task.ts'

/** What a handler has done. */
export type HandlerEnd = {
  readonly commit: CommitState
  /** What the handler threw. It can be any value, even undefined. */
  readonly thrown: { readonly error: unknown } | undefined
}

/** Decides whether a handler has succeeded, has failed, or has to wait. */
export function decideResult(dependencies: AttemptDependencies, attempt: Attempt, end: HandlerEnd): AttemptResult {
  const { commit, thrown } = end
  if (commit.status === 'committed') {
    // The transaction is final, even if the handler threw afterwards.
    if (thrown !== undefined) {
      dependencies.telemetry.count('thrownAfterCommit')
      const message = 'handler threw after ctx.commit; the event counts as handled and is not retried'
      attempt.logger.error(message, errorFields(dependencies, thrown.error))
    }
    return commit
  }
  const failed = thrown ?? (commit.status === 'open' ? undefined : commit)
  if (failed === undefined) return { status: 'succeeded' }

  // A commit that was refused is never temporary or permanent by itself. Only the handler can say so, by throwing.
  const wait = isOutboxError(thrown?.error, 'PERMANENT') ? undefined : decideWait(dependencies, attempt, end)
  if (wait !== undefined) return wait
  const result = failure(dependencies, failed.error)
  if (thrown !== undefined) return result
  const fields = { ...result.fields, error: 'commit refused', code: result.fields['error'] }
  return { ...result, isPermanent: false, fields }
}

export function failure(dependencies: AttemptDependencies, error: unknown): FailedResult {
  return {
    status: 'failed',
    isPermanent: isOutboxError(error, 'PERMANENT'),
    reason: thrownReason(error),
    thrown: describeThrown(error),
    fields: errorFields(dependencies, error),
  }
}

/** The message of an error may contain data of the event. So it is only logged on request. */
function errorFields({ logErrorMessages }: AttemptDependencies, error: unknown): Record<string, unknown> {
  return { ...thrownFields(error), ...(logErrorMessages && { reason: thrownReason(error) }) }
}

const WAITS = 'event waits; no attempt is used up'

/** Undefined if the run uses up an attempt. */
function decideWait(
  { clock }: AttemptDependencies,
  attempt: Attempt,
  { commit, thrown }: HandlerEnd,
): WaitResult | undefined {
  const { logger, claim, late, time } = attempt
  const number = waitNumber(attempt, claim)
  const asked = planWait(thrown?.error, number, clock)
  if (asked !== undefined) {
    const { due, pauseUntil } = asked
    logger.warn(WAITS, { reason: 'retryLater', until: new Date(due).toISOString(), all: pauseUntil !== undefined })
    return { status: 'asked', ...asked }
  }

  const trouble = troubleOf(commit.status === 'undecided' ? commit.error : thrown?.error)
  if (trouble !== undefined) {
    logger.warn(WAITS, trouble)
    const where = trouble.table === undefined ? '' : ` (table ${trouble.table})`
    const reason = failureReason(`waits because of ${trouble.reason}${where}`)
    return { status: 'waits', due: clock.now() + waitSeconds(number) * 1000, reason }
  }

  if (!late || !time.signal.aborted) return undefined
  const reason = 'earlier handlers had used a part of its time'
  logger.warn(WAITS, { reason })
  return { status: 'waits', due: clock.now(), reason }
}

/** A conflict, throttling, an outage, a lost claim or an unknown outcome. The handler is not the cause. */
const PASSING: readonly ErrorCode[] = ['CLAIM_LOST', 'TRANSACTION_BUSY', 'UNAVAILABLE', 'OUTCOME_UNKNOWN']

type Trouble = { readonly reason: string; readonly table?: string; readonly action?: string }

/** Returns the reason of a temporary error, with its table and the denied permission if they are known. Undefined for other errors. */
function troubleOf(error: unknown): Trouble | undefined {
  if (!isOutboxError(error) || !PASSING.some((code) => isOutboxError(error, code))) return undefined
  // Any code can throw an error that looks like ours. So only text that can be a name is logged.
  const isName = (value: unknown): value is string => typeof value === 'string' && /^[\w.:/, -]{1,300}$/.test(value)
  const { reason, table } = error.details ?? {}
  const known = given({ table: isName(table) ? table : undefined, action: deniedAction(memberOf(error, 'cause')) })
  return { reason: isName(reason) ? reason : error.code, ...known }
}
