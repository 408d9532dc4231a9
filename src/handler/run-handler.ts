import { jitter, waitSeconds, yieldSeconds } from '../base/backoff.ts'
import { failureReason, permanentError } from '../base/errors.ts'
import { given } from '../base/options.ts'
import type { Logger } from '../base/telemetry.ts'
import { causeOf } from '../event/cause.ts'
import { sha256 } from '../event/event.ts'
import type { Claim, ClaimRequest } from '../ledger/decide-claim.ts'
import { REFRESH_MS } from '../ledger/dynamo-pauses.ts'
import type { ClaimOutcome, LedgerWriteOutcome } from '../ledger/ledger.ts'
import { type LedgerKey, nameEvent } from '../ledger/ledger-row.ts'
import { hasLetter, isDead, isDone, nextTry } from '../ledger/state.ts'
import { type Unavailable, unavailable, wasDenied } from '../ledger/unavailable.ts'
import { lookUnderLongId } from '../old-formats/long-id.ts'
import { createCommitContext } from './commit-context.ts'
import { decideResult, type Ended, errorFields, type Tombstone } from './decide-result.ts'
import { createHandlerLogger } from './handler-logger.ts'
import { refusing } from './jobs.ts'
import { spread } from './retry-later.ts'
import type { HandlerRun, RunDependencies, RunOutcome } from './run.ts'

export type { HandlerRun, Job, RunDependencies, RunOutcome } from './run.ts'

/**
 * Claims an event, runs one handler, and stores the result. Never throws.
 *
 * It always waits until the handler has ended. A handler cannot be stopped, and the next one must not run beside it.
 */
export async function runHandler(dependencies: RunDependencies, run: HandlerRun): Promise<RunOutcome> {
  const { ledger, telemetry, clock } = dependencies
  const { name } = run.job
  const pauses = run.early ? undefined : ledger.pauses
  const isPaused = (): boolean => (pauses?.until(name) ?? 0) > 0
  const pauseFailure = (): Unavailable | undefined => pauses?.failure?.(name)
  // Unless a pause or a failed read is known, the read runs beside the claim, and takes no time of its own.
  const askedAt = clock.now()
  const refreshed = pauses?.refresh([name])
  if (isPaused() || pauseFailure() !== undefined) await refreshed
  if (isPaused()) return waitForResume(dependencies, run)
  const unread = pauseFailure()
  if (unread !== undefined) return waitForLedger(dependencies, { ...run, claim: { name } }, unread)
  const former = run.event?.life === undefined ? undefined : await lookUnderLongId(ledger, run.event, claimRequest(run))
  if (former?.status === 'done' || former?.status === 'unavailable') return notClaimed(dependencies, run, former)
  const [claimed, ended] = await Promise.all([ledger.claim(claimRequest(run)), wasEnded(dependencies, run), refreshed])
  if (claimed.status !== 'claimed') return notClaimed(dependencies, run, claimed)
  const { claim, takenOver } = claimed
  if (takenOver !== undefined) telemetry.count('takenOver')
  if (takenOver === 'crashed') telemetry.count('crashed')
  // If the claim has another id, the first answer was about an event of another source.
  const isEnded = claim.id === run.id ? ended : await wasEnded(dependencies, { ...run, id: claim.id })
  if (clock.now() - askedAt > REFRESH_MS) await pauses?.refresh([name])
  if (isPaused()) {
    await persist(dependencies, run, () => ledger.release(claim, { due: clock.now(), reason: 'the handler is paused' }))
    return waitForResume(dependencies, run)
  }
  const unanswered = typeof isEnded === 'object' ? isEnded : pauseFailure()
  if (unanswered !== undefined) return releaseUnchecked(dependencies, run, claim, unanswered)
  const job = isEnded ? refusing(name, 'the event was to be forgotten: run `forget` again') : run.job
  const outcome = await runClaimed(dependencies, { ...run, job, id: claim.id }, claim, former?.id)
  const hasEnded = outcome.status === 'handled' || outcome.status === 'done'
  return hasEnded && hasLetter(claim.row) ? dropLetter(dependencies, run, claim, outcome) : outcome
}

/** The ledger did not say whether the handler is paused, or the event forgotten. So the event waits, and keeps its attempts. */
async function releaseUnchecked(
  dependencies: RunDependencies,
  run: HandlerRun,
  claim: Claim,
  failure: Unavailable,
): Promise<RunOutcome> {
  const { ledger, clock } = dependencies
  const reason = `waits because of ${failure.reason} (table ${ledger.tableName})`
  await persist(dependencies, run, () => ledger.release(claim, { due: clock.now(), reason: failureReason(reason) }))
  return waitForLedger(dependencies, { ...run, claim: { name: claim.name } }, failure)
}

const FRESH_MS = 5000
/** SQS keeps no message for longer, so an older time is missing or made up. */
const OLDEST_MS = 14 * 86_400_000

/** `forget` cannot close the row of a handler that has not started yet. A message that has not waited saves this read. */
async function wasEnded(
  { ledger, clock }: RunDependencies,
  { id, parked, receiveCount, redriven, early, sentAt = 0 }: HandlerRun,
): Promise<boolean | Unavailable> {
  const age = clock.now() - sentAt
  const hasWaited = receiveCount > 1 || redriven || (sentAt > 0 && age > FRESH_MS && age <= OLDEST_MS)
  if (!hasWaited || parked !== undefined || early || ledger.letters === undefined) return false
  const answer = await ledger.letters.isEnded(id).catch(unavailable)
  return typeof answer === 'object' && wasDenied(answer) ? false : answer
}

/** How long a failed read of the tombstone is repeated after a run, in ms. */
const ASK_AGAIN_MS = 5000

/**
 * The texts of a handler stay out of the row of a forgotten event. If the event is forgotten after this read, its row
 * is closed, and the write is refused.
 */
async function readTombstone(dependencies: RunDependencies, run: HandlerRun): Promise<Tombstone | Unavailable> {
  const { ledger, clock } = dependencies
  // An event that is given up early has no text of its handler.
  if (run.early) return { status: 'none' }
  const deadline = Math.min(run.deadline, clock.now() + ASK_AGAIN_MS)
  return persist(dependencies, { deadline }, async (): Promise<Tombstone | Unavailable> => {
    const answer = await ledger.letters?.isForgotten(run.id).catch(unavailable)
    if (typeof answer !== 'object') return { status: answer ? 'forgotten' : 'none' }
    return wasDenied(answer) ? { status: 'denied' } : answer
  })
}

export function claimRequest(run: HandlerRun): ClaimRequest {
  const { job, id, round, lease, alone, parked, early, event, groupId, sentAt, sequenceNumber } = run
  const about = { event: event && nameEvent(event), groupId, sentAt, sequenceNumber }
  return { ...job, id, round, lease, alone, parked, early, about, life: event?.life }
}

/** Events come back within this time after a pause, in seconds. Not all at once: the other service may still be down. */
const AFTER_PAUSE_SECONDS = 180

/** The event asks again after the usual wait at the latest, because an operator may end the pause at any time. */
function waitForResume({ ledger, telemetry, clock }: RunDependencies, { job, receiveCount }: HandlerRun): RunOutcome {
  telemetry.count('deferred')
  const left = ((ledger.pauses?.until(job.name) ?? 0) - clock.now()) / 1000
  const seconds = Math.min(waitSeconds(receiveCount), left + AFTER_PAUSE_SECONDS)
  return { status: 'retry', due: spread(Math.max(seconds, yieldSeconds(receiveCount)), clock) }
}

/** If the letter of a finished event cannot be emptied, the message comes back, and finds the row done. */
async function dropLetter(
  dependencies: RunDependencies,
  run: HandlerRun,
  { id, name }: LedgerKey,
  outcome: RunOutcome,
): Promise<RunOutcome> {
  const failed = await dependencies.ledger.letters?.drop({ id, name }).catch(unavailable)
  return failed ? waitForLedger(dependencies, { ...run, claim: { name } }, failed) : outcome
}

/** A deeper chain is probably a loop. Lambda does not detect loops that go through DynamoDB. */
const USUAL_DEPTH = 100

/** Throws if the event is too deep in its chain to run. A redrive lets it pass. */
function checkDepth({ event, job: { maxDepth }, redriven }: HandlerRun, logger: Logger): void {
  const depth = event === undefined ? 0 : causeOf(event).depth
  if (depth <= (maxDepth ?? USUAL_DEPTH)) return
  logger.error('the chain of events is very deep; check whether handlers cause each other in a loop', { depth })
  if (maxDepth !== undefined && !redriven)
    throw permanentError(`the chain of events is deeper than maxDepth (${maxDepth})`)
}

/** From here on, the handler may have done something. So each outcome must be stored. */
async function runClaimed(
  dependencies: RunDependencies,
  run: HandlerRun,
  claim: Claim,
  knownAs = run.id,
): Promise<RunOutcome> {
  const { ledger, outbox, telemetry, report } = dependencies
  const { job, id, event, eventsAgain, deadline, signal, redriven } = run
  const attempt = claim.attempts + 1
  const logger = createHandlerLogger(dependencies.logger, { eventId: id, handler: job.name, attempt })
  const commits = createCommitContext({ claim, ledger, outbox, deadline, logger, event, eventsAgain, report })
  // The key does not contain the round. So after a replay, other services recognize what they have already done.
  const idempotencyKey = sha256(`${knownAs} ${job.name}`)
  let thrown: Ended['thrown']
  try {
    checkDepth(run, logger)
    await job.run({ attempt, signal, redriven, idempotencyKey, commit: commits.commit, logger })
  } catch (error) {
    thrown = { error }
  }
  const commit = await commits.end()
  if (commit.status === 'committed') {
    // The transaction has marked the event as done. That is final, even if the handler threw afterwards.
    telemetry.count('handled')
    if (thrown !== undefined) {
      telemetry.count('thrownAfterCommit')
      const message = 'handler threw after ctx.commit; the event counts as handled and is not retried'
      logger.error(message, errorFields(dependencies, thrown.error))
    }
    return { status: 'handled' }
  }

  const { write, outcome, counts, texts } = decideResult({ ...dependencies, logger }, run, { claim, commit, thrown })
  const tombstone = texts === undefined ? { status: 'none' as const } : await readTombstone(dependencies, run)
  if (tombstone.status === 'unavailable' && texts === 'failure')
    return releaseUnchecked(dependencies, run, claim, tombstone)
  const written = await persist(dependencies, run, () => write(tombstone))
  if (written.status !== 'written') return notWritten(dependencies, { ...run, claim }, written)
  for (const metric of counts) telemetry.count(metric)
  return outcome
}

/** Returns what to do with an event whose handler may not run now. */
async function notClaimed(
  dependencies: RunDependencies,
  run: HandlerRun,
  outcome: Exclude<ClaimOutcome, { status: 'claimed' }>,
): Promise<RunOutcome> {
  const { telemetry, ledger, clock } = dependencies
  switch (outcome.status) {
    case 'done':
      telemetry.count('duplicatesSuppressed')
      return outcome.letter === undefined ? outcome : dropLetter(dependencies, run, outcome.letter, outcome)
    case 'dead':
      telemetry.count('deadSuppressed')
      return outcome
    case 'deferred':
      telemetry.count('deferred')
      return { status: 'retry', due: outcome.until }
    case 'suspect':
      return outcome
    case 'exhausted':
      if (outcome.crashed || outcome.exhausted.status === 'alone') telemetry.count('crashed')
      return outcome
    case 'unavailable': {
      const { claim, reason } = outcome
      // The claim may have been written, although there was no answer. So give it back. Otherwise, it would count as a
      // crash when its lease ends.
      if (claim?.status === 'alone')
        await persist(dependencies, run, () => ledger.release(claim, { due: clock.now(), reason }))
      return notWritten(dependencies, { ...run, claim: run.job }, outcome)
    }
  }
}

/**
 * Stores the end of a run. If the ledger does not answer, it tries again until the deadline, because running the
 * handler again would cost more than waiting.
 */
async function persist<Outcome extends { readonly status: string }>(
  { clock }: RunDependencies,
  { deadline }: Pick<HandlerRun, 'deadline'>,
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

type Unwritten = Pick<HandlerRun, 'id' | 'receiveCount'> & {
  readonly claim: Pick<Claim, 'name'> & Partial<Pick<Claim, 'token' | 'lease'>>
}

/**
 * Returns what to do if a result could not be stored. Either the ledger did not answer, or another process has changed
 * the row.
 *
 * If the row is done, the event is finished. This is also the case if our own commit was written and its answer was
 * lost. Otherwise, the event waits for the process that has it now.
 */
export function notWritten(
  dependencies: RunDependencies,
  unwritten: Unwritten,
  outcome: Exclude<LedgerWriteOutcome, { status: 'written' }>,
): RunOutcome {
  if (outcome.status === 'unavailable') return waitForLedger(dependencies, unwritten, outcome)
  const { telemetry, clock } = dependencies
  const { receiveCount, claim } = unwritten
  const soon = clock.now() + waitSeconds(receiveCount) * 1000
  const { entry } = outcome
  if (isDone(entry) && entry?.token === claim.token) {
    telemetry.count('handled')
    return { status: 'handled' }
  }
  telemetry.count('claimLost')
  if (isDone(entry)) return { status: 'done' }
  if (isDead(entry)) return { status: 'dead' }
  return { status: 'retry', due: Math.max(soon, nextTry(entry) ?? 0) }
}

export function waitForLedger(
  { telemetry, clock, logger, ledger }: RunDependencies,
  { id, receiveCount, claim }: Unwritten,
  { reason, detail }: Unavailable,
): Extract<RunOutcome, { status: 'retry' }> {
  telemetry.count('ledgerUnavailable')
  const hint = reason === 'SyntaxError' && {
    hint: 'the answer is not JSON; moto, for example, lacks the PartiQL of the ledger',
  }
  const why = { reason, ...given({ detail }), ...hint }
  logger.warn('ledger unavailable', { eventId: id, handler: claim.name, table: ledger.tableName, ...why })
  return { status: 'retry', due: Math.max(clock.now() + waitSeconds(receiveCount) * 1000, claim.lease ?? 0) }
}
