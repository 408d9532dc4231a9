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
 * Claims the event, unless its handler is paused or its row does not allow a run. Then it returns what to do instead. The
 * job of an event that must be forgotten, or has too many pages, becomes one that gives it up.
 */
export async function beginAttempt(dependencies: AttemptDependencies, task: Task): Promise<Attempt | TaskOutcome> {
  const { ledger, telemetry, clock } = dependencies
  const { name } = task.job
  const { id, event } = task.arrival
  const pauses = isEarlyDeadLetterJob(task.job) ? undefined : ledger.pauses
  const isPaused = (): boolean => (pauses?.until(name) ?? 0) > 0
  const pauseFailure = (): Unavailable | undefined => pauses?.failure(name)
  // Unless a pause or a failed read is known, the read runs beside the claim, and takes no time of its own.
  const askedAt = clock.now()
  const refreshed = pauses?.refresh([name])
  if (isPaused() || pauseFailure() !== undefined) await refreshed
  if (isPaused()) return waitForResume(dependencies, task)
  const unread = pauseFailure()
  if (unread !== undefined) return waitForLedger(dependencies, task, unread)

  const request = claimRequest(task)
  // The role of a user's own loop needs no reads.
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

  // If the claim has another id, the first answer was about an event of another source.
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
 * An event whose turn is lost is claimed as if the limit had been removed. It then takes a new turn. A suspect keeps its old
 * one, because nothing lets it run alone before it is due.
 */
async function claimRow(dependencies: AttemptDependencies, task: Task, request: ClaimRequest): Promise<ClaimOutcome> {
  const outcome = await dependencies.ledger.claim(request)
  if (outcome.status !== 'deferred' || outcome.turnGivenAt === undefined) return outcome
  if (!(await isTurnLost(dependencies, task, outcome.turnGivenAt))) return outcome
  const again = await dependencies.ledger.claim({ ...request, rate: undefined })
  return again.status === 'suspect' ? outcome : again
}

/** Events come back within this time after a pause, in seconds. Not all at once: the other service may still be down. */
const AFTER_PAUSE_SECONDS = 180

/** The event asks again after the usual wait at the latest, because an operator may end the pause at any time. */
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
      // The claim may have been written, although there was no answer. One to run alone would count as a crash when its
      // lease ends. And a user's own loop asks again at once.
      if (claim !== undefined && (claim.status === 'alone' || task.job.kind === 'own-loop'))
        await releaseUnusedClaim(dependencies, task, claim, reason)
      return waitForLedger(dependencies, task, outcome)
    }
  }
}
