import type { Failure } from '../ledger/decide-claim.ts'
import { type Unavailable, unavailable, wasDenied } from '../ledger/unavailable.ts'
import { retryUntilDeadline } from './ledger-writes.ts'
import { type AttemptDependencies, isEarlyDeadLetterJob, type Task, type Tombstone } from './task.ts'

/*
 * An attempt checks twice whether `forget` has erased its event: before the handler starts, and before its error
 * messages are stored.
 */

const NONE = { status: 'none' } as const

function ask(read: Promise<boolean>): Promise<Tombstone> {
  const refused = (failure: Unavailable): Tombstone => (wasDenied(failure) ? { status: 'denied' } : failure)
  const answered = (isForgotten: boolean): Tombstone => (isForgotten ? { status: 'forgotten' } : NONE)
  return read.then(answered, (error) => refused(unavailable(error)))
}

const FRESH_MS = 5000
/** The maximum message retention of SQS. A message that appears older has a missing or fake timestamp. */
const OLDEST_MS = 14 * 86_400_000

/**
 * Checks whether `forget` has erased the event, before its handler runs. A handler that has never started has no ledger
 * row that `forget` could close, so this reads the event's tombstone item instead.
 *
 * To save a read, it skips the check on the first delivery of a message that is at most five seconds old.
 */
export async function readTombstoneBeforeRun(
  { ledger, clock }: AttemptDependencies,
  { job, arrival: { parked, receiveCount = 1, redriven, sentAt = 0 } }: Task,
  id: string,
): Promise<Tombstone> {
  const age = clock.now() - sentAt
  const hasWaited = receiveCount > 1 || redriven || (sentAt > 0 && age > FRESH_MS && age <= OLDEST_MS)
  return hasWaited && parked === undefined && !isEarlyDeadLetterJob(job) ? ask(ledger.letters.isEnded(id)) : NONE
}

/** How long to retry a failed tombstone read after the handler has run, in ms. */
const ASK_AGAIN_MS = 5000

/**
 * Checks whether `forget` has erased the event, before the handler's error messages are stored. If `forget` runs after
 * this read, it closes the ledger row, so the conditional write of those messages fails.
 */
export async function readTombstoneAfterRun(
  dependencies: AttemptDependencies,
  { job, arrival, time }: Task,
): Promise<Tombstone> {
  const { ledger, clock } = dependencies
  if (isEarlyDeadLetterJob(job)) return NONE
  const deadline = Math.min(time.deadline, clock.now() + ASK_AGAIN_MS)
  const tombstone = await retryUntilDeadline(dependencies, deadline, () => ask(ledger.letters.isForgotten(arrival.id)))
  // Normally, if IAM denies this read, we assume that the event may be erased and do not store the failure reason. But
  // the role of a `createClaimer` loop needs no read permission, so it would lose every reason. There, assume that the
  // event is not erased.
  return tombstone.status === 'denied' && job.kind === 'own-loop' ? NONE : tombstone
}

type Texts = Pick<Failure, 'reason' | 'thrown'>

/**
 * Returns the error messages to store for a handler. They may quote the event's data. So if `forget` has erased the
 * event, or that could not be checked, a placeholder replaces them.
 */
export function redactIfForgotten(texts: Texts, { status }: Tombstone): Texts {
  if (status === 'none') return texts
  if (status === 'forgotten') return { reason: 'the event is forgotten, so the reason is not stored' }
  return { reason: 'the ledger did not say whether the event is forgotten, so the reason is not stored' }
}
