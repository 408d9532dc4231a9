import { explainUnknownOperation, UNKNOWN_OPERATION } from '../../aws/unknown-operation.ts'
import { jitter, waitSeconds, yieldSeconds } from '../../base/backoff.ts'
import { failureReason } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { WAIT_REASON_PREFIX } from '../../base/stored-texts.ts'
import { LONGEST_CALL_MS } from '../../base/time-budget.ts'
import type { Claim, ExhaustedRow } from '../../ledger/claim/decide-claim.ts'
import type { LedgerKey } from '../../ledger/format/ledger-row.ts'
import { committedBy, isDead, isDone, nextTry } from '../../ledger/format/state.ts'
import type { ClaimOutcome, LedgerWriteOutcome } from '../../ledger/ledger.ts'
import { isInDoubt, type LedgerUnavailable, unavailable } from '../../ledger/store/unavailable.ts'
import type { AttemptDependencies, Retry, Task, TaskOutcome } from '../task/task.ts'
import { isTooLateToStart } from '../timeout/request-limit.ts'
import { RESULT_LOGS } from './result-logs.ts'
import { backoffStep, dueAfterOutage } from './waits.ts'

/* Ledger writes that `beginAttempt` and `endAttempt` share, and the handling of outages and failed conditions. */

/**
 * Retries a ledger write until the deadline while the ledger is unavailable. That is cheaper than losing the result and
 * running the handler again.
 */
export async function retryUntilDeadline<Outcome extends { readonly status: string }>(
  { clock }: AttemptDependencies,
  deadline: number,
  write: () => Promise<Outcome>,
): Promise<Outcome> {
  for (let tries = 1; ; tries++) {
    const outcome = await write()
    if (outcome.status !== 'unavailable') return outcome

    const pause = jitter(tries, clock.random, { firstMs: 200, capMs: 5000 })
    if (clock.now() + pause >= deadline) return outcome
    await clock.sleep(pause)
  }
}

/** Releases a claim whose handler was never called. If the write fails, the claim expires with its lease. */
export async function releaseUnusedClaim(
  dependencies: AttemptDependencies,
  { time }: Task,
  claim: Claim,
  reason: string,
): Promise<void> {
  await retryUntilDeadline(dependencies, time.deadline, () => releaseOnce(dependencies, claim, reason))
}

function releaseOnce(
  { ledger, clock }: AttemptDependencies,
  claim: Claim,
  reason: string,
): Promise<LedgerWriteOutcome> {
  return ledger.release(claim, { due: clock.now(), reason })
}

/**
 * Releases a claim whose request has failed. DynamoDB may still have applied it, which would lock the event until the
 * lease expires. That is only a delay, so one try is enough. Two cases are worth retries until the deadline:
 *
 * - The event is being retried in isolation after a crash. An expired lease would count as another crash.
 * - The caller is `createClaimer`, whose user retries immediately and would find the event locked.
 */
export async function releaseFailedClaim(
  dependencies: AttemptDependencies,
  task: Task,
  failure: Extract<ClaimOutcome, LedgerUnavailable>,
): Promise<void> {
  const { claim, reason } = failure
  if (claim === undefined) return
  if (claim.status === 'alone' || task.job.kind === 'own-loop')
    return releaseUnusedClaim(dependencies, task, claim, reason)

  const hasTime = dependencies.clock.now() + LONGEST_CALL_MS < task.time.deadline
  if (hasTime && isInDoubt(failure)) await releaseOnce(dependencies, claim, reason)
}

/**
 * Releases the claim on an event because a ledger read has failed, such as the check for a pause, a rate limit, or an
 * erasure by `forget`. The event is retried later without using up an attempt.
 */
export async function releaseAfterFailedRead(
  dependencies: AttemptDependencies,
  task: Task,
  claim: Claim,
  failure: LedgerUnavailable,
): Promise<Retry> {
  // In a long batch, the deadline can cut off a read although the ledger is healthy.
  if (task.late && isTooLateToStart(dependencies.clock, task)) return releaseAtDeadline(dependencies, task, claim)

  const reason = failureReason(`${WAIT_REASON_PREFIX}${failure.reason} (table ${dependencies.ledger.tableName})`)
  await releaseUnusedClaim(dependencies, task, claim, reason)
  return retryAfterOutage(dependencies, task, failure)
}

/** Releases a claim because the invocation has no time left for it. The event is retried without using up an attempt. */
export async function releaseAtDeadline(dependencies: AttemptDependencies, task: Task, claim: Claim): Promise<Retry> {
  const { clock, logger } = dependencies
  const reason = "the invocation's deadline"
  logger.warn(RESULT_LOGS.waits, { eventId: claim.id, handler: claim.name, reason })
  await releaseUnusedClaim(dependencies, task, claim, WAIT_REASON_PREFIX + reason)
  return { status: 'retry', due: clock.now() + yieldSeconds(backoffStep(task, claim)) * 1000, because: 'stored' }
}

/**
 * Deletes the SQS message that the ledger has stored for an event, now that the event is handled. A message is stored
 * if its event was a dead letter, or waited behind one.
 *
 * Normally returns `outcome`. If the delete fails, returns a retry, so that the next delivery deletes the stored
 * message without running the handler again.
 */
export async function deleteStoredMessage(
  dependencies: AttemptDependencies,
  task: Task,
  { id, name }: LedgerKey,
  outcome: TaskOutcome,
): Promise<TaskOutcome> {
  const failed = await dependencies.ledger.letters.drop({ id, name }).catch(unavailable)
  return failed ? retryAfterOutage(dependencies, task, failed) : outcome
}

/**
 * Decides what to do when an attempt's result could not be stored, because the ledger was unavailable or the event's
 * ledger row had changed.
 *
 * If that row says that the event is finished, there is nothing left to do. Our own commit may have finished it, and
 * only the response was lost. If another process has taken over the event, the event is retried later.
 */
export function outcomeOfFailedWrite(
  dependencies: AttemptDependencies,
  task: Task,
  claim: Claim | (ExhaustedRow & { readonly lease?: number }),
  outcome: Exclude<LedgerWriteOutcome, { status: 'written' }>,
): TaskOutcome {
  const { telemetry, clock } = dependencies
  if (outcome.status === 'unavailable') {
    const retry = retryAfterOutage(dependencies, task, outcome)
    return { ...retry, due: Math.max(retry.due, claim.lease ?? 0) }
  }

  const { entry } = outcome
  const committed = committedBy(entry, claim)
  if (committed === 'page') return retryForNextPage(dependencies)
  if (committed === 'end') {
    telemetry.count('handled')
    return { status: 'handled' }
  }

  telemetry.count('claimLost')
  if (isDone(entry)) return { status: 'done' }
  if (isDead(entry)) return { status: 'dead' }
  const soon = clock.now() + waitSeconds(backoffStep(task)) * 1000
  return { status: 'retry', due: Math.max(soon, nextTry(entry) ?? 0), because: 'row' }
}

export function retryForNextPage({ clock }: AttemptDependencies): Retry {
  return { status: 'retry', due: clock.now(), because: 'page' }
}

export function retryAfterOutage(dependencies: AttemptDependencies, task: Task, failure: LedgerUnavailable): Retry {
  reportUnavailable(dependencies, failure, { eventId: task.arrival.id, handler: task.job.name })
  return { status: 'retry', due: dueAfterOutage(dependencies, backoffStep(task)), because: 'ledger' }
}

const EMULATOR_HINTS: ReadonlyMap<string, string> = new Map([
  ['SyntaxError', 'the answer is not JSON; moto, for example, lacks the PartiQL of the ledger'],
  [UNKNOWN_OPERATION, explainUnknownOperation('PartiQL or transactions')],
])

/** Logs a failed ledger request, increments the `ledgerUnavailable` metric, and notes a denial for `doctor`. */
export function reportUnavailable(
  { telemetry, logger, ledger }: AttemptDependencies,
  { reason, action, detail }: LedgerUnavailable,
  about: { readonly eventId?: string; readonly handler?: string },
): void {
  telemetry.count('ledgerUnavailable')
  if (action !== undefined) void ledger.noteDenial(action)
  logger.warn('ledger unavailable', {
    ...about,
    table: ledger.tableName,
    reason,
    ...omitUndefined({ action, detail, hint: EMULATOR_HINTS.get(reason) }),
  })
}
