import { retryBackoff, waitSeconds } from '../base/backoff.ts'
import { type ErrorCode, failureReason, isOutboxError, memberOf, thrownReason } from '../base/errors.ts'
import { given } from '../base/options.ts'
import type { MetricKey } from '../base/telemetry.ts'
import { describeThrown, thrownFields } from '../base/thrown.ts'
import type { Claim, Failure } from '../ledger/decide-claim.ts'
import { failureOf, type LedgerWriteOutcome } from '../ledger/ledger.ts'
import { type Unavailable, unavailable } from '../ledger/unavailable.ts'
import { deniedAction } from '../outbox/failures/explain-refusal.ts'
import type { CommitState } from './commit-context.ts'
import { planWait } from './retry-later.ts'
import type { HandlerRun, RunDependencies, RunOutcome } from './run.ts'

export type Ended = {
  readonly claim: Claim
  readonly commit: Exclude<CommitState, { status: 'committed' }>
  /** What the handler threw. It can be any value, even undefined. */
  readonly thrown: { readonly error: unknown } | undefined
}

/** What the ledger says about the event. `denied`: the role may not read that. */
export type Tombstone = { readonly status: 'none' | 'forgotten' | 'denied' }

type Result = {
  /** Stores the result. It only succeeds while the claim is ours. */
  readonly write: (tombstone: Tombstone | Unavailable) => Promise<LedgerWriteOutcome>
  /** Only if it stores texts of the handler. Then the tombstone must be read first. */
  readonly texts?: 'failure' | 'wait'
  /** What follows if the result was stored. */
  readonly outcome: RunOutcome
  readonly counts: readonly MetricKey[]
}

/** Decides how a run has ended, if no commit was written. */
export function decideResult(dependencies: RunDependencies, run: HandlerRun, ended: Ended): Result {
  const { ledger, clock, logger } = dependencies
  const { claim, commit, thrown } = ended
  const { job } = run
  const failed = thrown ?? (commit.status === 'open' ? undefined : commit)
  if (failed === undefined)
    return { write: () => ledger.complete(claim), outcome: { status: 'handled' }, counts: ['handled'] }

  // A commit that was refused is never temporary or permanent by itself. Only the handler can say so, by throwing.
  const isPermanent = isOutboxError(thrown?.error, 'PERMANENT')
  const waiting = isPermanent ? undefined : decideWait(dependencies, run, ended)
  if (waiting !== undefined) return waiting

  const fields = errorFields(dependencies, failed.error)
  logger.warn(
    'handler failed',
    thrown === undefined ? { ...fields, error: 'commit refused', code: fields['error'] } : fields,
  )
  const attempts = claim.attempts + 1
  const reason = thrownReason(failed.error)
  const isLast = isPermanent || attempts >= job.maxAttempts
  const part = job.backoff.jitter ? 1 - clock.random() / 2 : 1
  const retryAt = isLast ? undefined : clock.now() + Math.ceil(retryBackoff(attempts, job.backoff) * part * 1000)
  const texts = { reason, thrown: describeThrown(failed.error) }
  return {
    // After the last attempt, the row is stored as failed before the event is copied to the dead-letter queue. So if the
    // process crashes in between, the next delivery continues there, and does not run the handler again.
    write: (tombstone) => ledger.fail(claim, failureOf({ attempts, retryAt, ...allowedTexts(texts, tombstone) })),
    texts: 'failure',
    outcome:
      retryAt === undefined
        ? { status: 'exhausted', exhausted: { ...claim, status: 'failed', attempts, failure: reason } }
        : { status: 'retry', due: retryAt },
    counts: job.metric === undefined ? ['failed'] : ['failed', job.metric],
  }
}

/** The message of an error may contain data of the event. So it is only logged on request. */
export function errorFields({ logErrorMessages }: RunDependencies, error: unknown): Record<string, unknown> {
  return { ...thrownFields(error), ...(logErrorMessages && { reason: thrownReason(error) }) }
}

/**
 * One message brings all parked events of a hold, and each wait of any of them is a receive of that message. So a parked
 * event waits by its own runs, until these receives are used up. The rest of SQS's 1,000 still last for 14 days.
 */
const SHARED_RECEIVES = 500

const WAITS = 'event waits; no attempt is used up'

/**
 * Returns the result of a run that uses up no attempt, or undefined if it does.
 *
 * A release also decides a commit of unknown outcome. If the commit was written, the row is done. If it is still on its
 * way, its condition fails from now on.
 */
function decideWait(
  { ledger, clock, logger }: RunDependencies,
  { receiveCount: receives, parked, late, signal }: HandlerRun,
  { claim, commit, thrown }: Ended,
): Result | undefined {
  const waiting = (due: number, write: Result['write']): Result => ({
    write,
    outcome: { status: 'retry', due },
    counts: ['deferred'],
  })

  const receiveCount = parked === undefined ? receives : Math.max(claim.runs, receives - SHARED_RECEIVES)
  const asked = planWait(thrown?.error, receiveCount, clock)
  if (asked !== undefined) {
    const { due, pauseUntil } = asked
    logger.warn(WAITS, { reason: 'retryLater', until: new Date(due).toISOString(), all: pauseUntil !== undefined })
    const release = async ({ reason }: Texts): Promise<LedgerWriteOutcome> => {
      const failed = pauseUntil && (await ledger.pauses?.extend(claim.name, pauseUntil, claim.id).catch(unavailable))
      if (failed) logger.warn('the pause was not stored; it only holds in this process', { reason: failed.reason })
      return ledger.release(claim, { due, reason })
    }
    return { ...waiting(due, (tombstone) => release(allowedTexts(asked, tombstone))), texts: 'wait' }
  }

  const trouble = troubleOf(commit.status === 'undecided' ? commit.error : thrown?.error)
  if (trouble !== undefined) {
    logger.warn(WAITS, trouble)
    const where = trouble.table === undefined ? '' : ` (table ${trouble.table})`
    const reason = failureReason(`waits because of ${trouble.reason}${where}`)
    const due = clock.now() + waitSeconds(receiveCount) * 1000
    return waiting(due, () => ledger.release(claim, { due, reason }))
  }

  if (!late || !signal.aborted) return undefined
  const wait = { due: clock.now(), reason: 'earlier handlers had used a part of its time' }
  logger.warn(WAITS, { reason: wait.reason })
  return waiting(wait.due, () => ledger.release(claim, wait))
}

type Texts = Pick<Failure, 'reason' | 'thrown'>

/** The texts of a handler may contain data of its event. They are only stored if that is known not to be forgotten. */
function allowedTexts(texts: Texts, { status }: Tombstone | Unavailable): Texts {
  if (status === 'none') return texts
  if (status === 'forgotten') return { reason: 'the event is forgotten, so the reason is not stored' }
  return { reason: 'the ledger did not say whether the event is forgotten, so the reason is not stored' }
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
