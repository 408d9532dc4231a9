import { retryBackoff } from '../base/backoff.ts'
import type { Failure } from '../ledger/decide-claim.ts'
import { failureOf } from '../ledger/ledger.ts'
import { hasLetter } from '../ledger/state.ts'
import { unavailable } from '../ledger/unavailable.ts'
import { countFailedCall, endFailureStreak } from './failure-streak.ts'
import { dropLetter, nextPage, notWritten, releaseUnchecked, retryUntilDeadline } from './ledger-writes.ts'
import { RESULT_LOGS } from './result-logs.ts'
import type { Attempt, AttemptDependencies, TaskOutcome } from './task.ts'
import { readTombstoneAfterRun, redactIfForgotten } from './tombstone.ts'
import { endOutage } from './waits.ts'

/** How an attempt has ended. Times are in ms since 1970. */
export type AttemptResult = Success | FailedResult | WaitResult | Suspect

/** It has run out of time, and another handler may be the cause. It uses up no attempt. */
type Suspect = { readonly status: 'suspect' }

/** `committed`: its transaction has stored that already. `paged`: it has stored a cursor instead. `declined`: by `when`. */
type Success = { readonly status: 'succeeded' | 'declined' | 'committed' | 'paged' }

/** It uses up an attempt. `fields` are for the log. */
export type FailedResult = Pick<Failure, 'reason' | 'thrown'> & {
  readonly status: 'failed'
  readonly isPermanent: boolean
  readonly fields: Readonly<Record<string, unknown>>
}

/** It uses up no attempt. `asked`: the handler has asked for it, so the reason is a text of the handler. */
export type WaitResult = Pick<Failure, 'due' | 'reason'> & {
  readonly status: 'waits' | 'asked'
  /** The handler is also paused for all other events. */
  readonly pauseUntil?: number | undefined
  readonly mayBePoll?: boolean
}

/** Stores the result of an attempt, counts it, and returns what to do with the event. It needs the token of the claim. */
export async function endAttempt(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  result: AttemptResult,
): Promise<TaskOutcome> {
  const outcome = await store(dependencies, attempt, result)
  if (outcome.status !== 'retry' || outcome.because !== 'ledger') endOutage(dependencies)
  const hasEnded = outcome.status === 'handled' || outcome.status === 'done'
  return hasEnded && hasLetter(attempt.claim.row) ? dropLetter(dependencies, attempt, attempt.claim, outcome) : outcome
}

async function store(dependencies: AttemptDependencies, attempt: Attempt, result: AttemptResult): Promise<TaskOutcome> {
  const { ledger, telemetry } = dependencies
  if (result.status === 'failed') return storeFailure(dependencies, attempt, result)
  if (result.status === 'waits' || result.status === 'asked') return storeWait(dependencies, attempt, result)
  if (result.status === 'suspect') return storeSuspect(dependencies, attempt)
  if (result.status !== 'declined') endFailureStreak(dependencies, attempt)
  if (result.status === 'paged') return nextPage(dependencies)
  if (result.status === 'succeeded' || result.status === 'declined') {
    const end = result.status === 'declined' ? 'decline' : 'complete'
    attempt.onFinishing?.()
    const written = await retryUntilDeadline(dependencies, attempt.time.deadline, () => ledger[end](attempt.claim))
    if (written.status !== 'written') return notWritten(dependencies, attempt, attempt.claim, written)
  }
  telemetry.count('handled')
  return { status: 'handled' }
}

/**
 * After the last attempt, the row is stored as failed before the event becomes a dead letter. So if the process crashes
 * in between, the next delivery continues there, and does not run the handler again.
 */
async function storeFailure(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  { status: _, isPermanent, fields, ...texts }: FailedResult,
): Promise<TaskOutcome> {
  const { ledger, clock, telemetry } = dependencies
  const { job, claim, logger, time } = attempt
  logger.warn(RESULT_LOGS.failed, fields)
  const attempts = claim.attempts + 1
  const isLast = isPermanent || attempts >= job.maxAttempts
  const part = job.backoff.jitter ? 1 - clock.random() / 2 : 1
  const retryAt = isLast ? undefined : clock.now() + Math.ceil(retryBackoff(attempts, job.backoff) * part * 1000)
  const tombstone = await readTombstoneAfterRun(dependencies, attempt)
  if (tombstone.status === 'unavailable') return releaseUnchecked(dependencies, attempt, claim, tombstone)
  const failure = failureOf({
    attempts,
    retryAt,
    ...redactIfForgotten(texts, tombstone),
    ...countFailedCall(dependencies, attempt),
  })
  const written = await retryUntilDeadline(dependencies, time.deadline, () => ledger.fail(claim, failure))
  if (written.status !== 'written') return notWritten(dependencies, attempt, claim, written)
  telemetry.count('failed')
  if (job.kind === 'no-handler') telemetry.count(job.metric)
  if (retryAt !== undefined) return { status: 'retry', due: retryAt, because: 'stored' }
  return { status: 'exhausted', exhausted: { ...claim, status: 'failed', attempts, failure: texts.reason } }
}

/** Ends the lease, so the row looks as it does after a crash. If the write fails, that only takes longer. */
async function storeSuspect(dependencies: AttemptDependencies, attempt: Attempt): Promise<TaskOutcome> {
  const { ledger, clock, telemetry } = dependencies
  const written = await ledger.renew(attempt.claim, clock.now())
  if (written.status !== 'written') return notWritten(dependencies, attempt, attempt.claim, written)
  telemetry.count('deferred')
  return { status: 'suspect' }
}

/**
 * A release also decides a commit of unknown outcome. If the commit was written, the row is done. If it is still on its
 * way, its condition fails from now on.
 */
async function storeWait(dependencies: AttemptDependencies, attempt: Attempt, wait: WaitResult): Promise<TaskOutcome> {
  const { ledger, telemetry } = dependencies
  const { claim, logger, time } = attempt
  const { due, pauseUntil, mayBePoll = false } = wait
  const call = countFailedCall(dependencies, attempt, { isRequested: wait.status === 'asked', mayBePoll })
  const { reason } =
    wait.status === 'asked' ? redactIfForgotten(wait, await readTombstoneAfterRun(dependencies, attempt)) : wait
  const written = await retryUntilDeadline(dependencies, time.deadline, async () => {
    const failed = pauseUntil && (await ledger.pauses.extend(claim.name, pauseUntil, claim.id).catch(unavailable))
    if (failed) logger.warn('the pause was not stored; it only holds in this process', { reason: failed.reason })
    return ledger.release(claim, { due, reason, ...call })
  })
  if (written.status !== 'written') return notWritten(dependencies, attempt, claim, written)
  telemetry.count('deferred')
  return { status: 'retry', due, because: 'stored' }
}
