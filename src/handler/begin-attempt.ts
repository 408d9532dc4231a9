import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import type { ClaimRequest } from '../ledger/decide-claim.ts'
import { REFRESH_MS } from '../ledger/dynamo-pauses.ts'
import type { ClaimOutcome } from '../ledger/ledger.ts'
import type { Unavailable } from '../ledger/unavailable.ts'
import { createHandlerLogger } from './handler-logger.ts'
import { deadLetterJob } from './jobs.ts'
import { dropLetter, releaseUnchecked, releaseUnusedClaim, waitForLedger } from './ledger-writes.ts'
import { readByLongId } from './long-id.ts'
import { pageLimitReason } from './pages.ts'
import { isTurnLost, scheduleRecheck } from './rate-limit.ts'
import { dueWithJitter } from './retry-later.ts'
import {
  type Attempt,
  type AttemptDependencies,
  claimRequest,
  isEarlyDeadLetterJob,
  type Retry,
  type Task,
  type TaskOutcome,
} from './task.ts'
import { readTombstoneBeforeRun } from './tombstone.ts'
import { backoffStep } from './waits.ts'

const FORGOTTEN = 'the event was to be forgotten: run `forget` again'

/**
 * Claims the event in the ledger and returns the new attempt. If the handler must not run, for example because it is
 * paused or the event is a duplicate, returns a `TaskOutcome` instead.
 *
 * The attempt dead-letters the event without calling the handler in two cases: `forget` has marked the event for
 * erasure, or the handler has committed too many `next` cursors for it.
 */
export async function beginAttempt(dependencies: AttemptDependencies, task: Task): Promise<Attempt | TaskOutcome> {
  const { ledger, telemetry, clock } = dependencies
  const { name } = task.job
  const { id, event } = task.arrival
  const pauses = isEarlyDeadLetterJob(task.job) ? undefined : ledger.pauses
  const isPaused = (): boolean => (pauses?.until(name) ?? 0) > 0
  const pauseFailure = (): Unavailable | undefined => pauses?.failure(name)
  // The process caches which handlers are paused. Normally, refresh that cache in parallel with the claim, to add no
  // latency. If the handler appears paused, or the last refresh failed, wait for the refresh before claiming.
  const askedAt = clock.now()
  const refreshed = pauses?.refresh([name])
  if (isPaused() || pauseFailure() !== undefined) await refreshed
  if (isPaused()) return waitForResume(dependencies, task)
  const unread = pauseFailure()
  if (unread !== undefined) return waitForLedger(dependencies, task, unread)

  const request = claimRequest(task)
  // An older release stored legacy events under a longer ledger id, so check there too. Skip this check for
  // `createClaimer`, so that its IAM role needs no read permission.
  const mayHaveLongId = event?.life !== undefined && task.job.kind !== 'own-loop'
  const former = mayHaveLongId ? await readByLongId(ledger, event, request) : undefined
  if (former?.status === 'done' || former?.status === 'unavailable') return notClaimed(dependencies, task, former)
  const early = await task.takeEarlyClaim?.()
  const [claimed, read] = await Promise.all([
    early?.outcome ?? claimRow(dependencies, task, request),
    early?.tombstone ?? readTombstoneBeforeRun(dependencies, task, id),
    refreshed,
  ])
  if (claimed.status !== 'claimed') return notClaimed(dependencies, task, claimed)
  const { claim, takenOver } = claimed
  if (takenOver !== undefined) telemetry.count('takenOver')
  if (takenOver === 'crashed') telemetry.count('crashed')

  // The tombstone, which says whether the event was erased, was read under `id`. If an event from another source
  // already has that id, the ledger claims this event under a different id. In that case, read the tombstone again.
  const tombstone = claim.id === id ? read : await readTombstoneBeforeRun(dependencies, task, claim.id)
  if (clock.now() - askedAt > REFRESH_MS) await pauses?.refresh([name])
  if (isPaused()) {
    await releaseUnusedClaim(dependencies, task, claim, 'the handler is paused')
    return waitForResume(dependencies, task)
  }
  const unanswered = tombstone.status === 'unavailable' ? tombstone : pauseFailure()
  if (unanswered !== undefined) return releaseUnchecked(dependencies, task, claim, unanswered)
  const reason =
    tombstone.status === 'forgotten' ? FORGOTTEN : task.job.kind === 'run' ? pageLimitReason(claim) : undefined
  const fields = { eventId: claim.id, handler: name, attempt: claim.attempts + 1 }
  return {
    ...task,
    status: 'begun',
    job: reason === undefined ? task.job : deadLetterJob(name, reason),
    arrival: { ...task.arrival, id: claim.id },
    claim,
    logger: createHandlerLogger(dependencies.logger, fields),
    knownAs: former?.id ?? claim.id,
  }
}

/**
 * Claims the event's ledger row.
 *
 * The ledger refuses if the event has reserved a later start time under a rate limit. If that reservation is obsolete,
 * for example after a queue purge, this function claims again and ignores it.
 *
 * An event that a crash interrupted keeps its reservation. It must run in isolation, and the consumer only isolates
 * events that are due.
 */
async function claimRow(dependencies: AttemptDependencies, task: Task, request: ClaimRequest): Promise<ClaimOutcome> {
  const outcome = await dependencies.ledger.claim(request)
  if (outcome.status !== 'deferred' || outcome.turnGivenAt === undefined) return outcome
  if (!(await isTurnLost(dependencies, task, outcome.turnGivenAt))) return outcome
  const again = await dependencies.ledger.claim({ ...request, rate: undefined })
  return again.status === 'suspect' ? outcome : again
}

/**
 * When a handler's pause ends, its waiting events are redelivered over this many seconds. They do not all return at
 * once, because the downstream service may still be down.
 */
const AFTER_PAUSE_SECONDS = 180

/**
 * Schedules a retry for an event whose handler is paused. The event comes back with the normal backoff instead of
 * waiting for the whole pause, because an operator may end the pause early.
 */
function waitForResume({ ledger, telemetry, clock }: AttemptDependencies, task: Task): Retry {
  telemetry.count('deferred')
  const left = (ledger.pauses.until(task.job.name) - clock.now()) / 1000
  const number = backoffStep(task)
  const seconds = Math.min(waitSeconds(number), left + AFTER_PAUSE_SECONDS)
  return { status: 'retry', due: dueWithJitter(Math.max(seconds, yieldSeconds(number)), clock), because: 'pause' }
}

/** Returns what to do with an event whose handler may not run now. */
async function notClaimed(
  dependencies: AttemptDependencies,
  task: Task,
  outcome: Exclude<ClaimOutcome, { status: 'claimed' }>,
): Promise<TaskOutcome> {
  const { telemetry } = dependencies
  switch (outcome.status) {
    case 'done':
      telemetry.count('duplicatesSuppressed')
      return outcome.letter === undefined ? outcome : dropLetter(dependencies, task, outcome.letter, outcome)
    case 'dead':
      telemetry.count('deadSuppressed')
      return outcome
    case 'deferred':
      telemetry.count('deferred')
      if (outcome.turnGivenAt !== undefined) return scheduleRecheck(dependencies, task, outcome.until)
      return { status: 'retry', due: outcome.until, because: 'row' }
    case 'suspect':
      return outcome
    case 'exhausted':
      if (outcome.crashed || outcome.exhausted.status === 'alone') telemetry.count('crashed')
      return outcome
    case 'unavailable': {
      const { claim, reason } = outcome
      // DynamoDB may have written the claim although we got no response. Usually its lease can simply expire. But for a
      // run in isolation, an expired lease counts as a crash. And a `createClaimer` loop retries immediately, and would
      // find the event locked. So release the claim in these two cases.
      if (claim !== undefined && (claim.status === 'alone' || task.job.kind === 'own-loop'))
        await releaseUnusedClaim(dependencies, task, claim, reason)
      return waitForLedger(dependencies, task, outcome)
    }
  }
}
