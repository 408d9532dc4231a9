import type { Failure } from '../ledger/decide-claim.ts'
import { type Unavailable, unavailable, wasDenied } from '../ledger/unavailable.ts'
import { retryUntilDeadline } from './ledger-writes.ts'
import { type AttemptDependencies, isEarlyDeadLetterJob, type Task, type Tombstone } from './task.ts'

/* An attempt asks twice whether its event is forgotten: before the handler starts, and before its texts are stored. */

const NONE = { status: 'none' } as const

function ask(read: Promise<boolean>): Promise<Tombstone> {
  const refused = (failure: Unavailable): Tombstone => (wasDenied(failure) ? { status: 'denied' } : failure)
  const answered = (isForgotten: boolean): Tombstone => (isForgotten ? { status: 'forgotten' } : NONE)
  return read.then(answered, (error) => refused(unavailable(error)))
}

const FRESH_MS = 5000
/** SQS keeps no message for longer, so an older time is missing or made up. */
const OLDEST_MS = 14 * 86_400_000

/** `forget` cannot close the row of a handler that has not started yet. A message that has not waited saves this read. */
export async function readTombstoneBeforeRun(
  { ledger, clock }: AttemptDependencies,
  { job, arrival: { parked, receiveCount = 1, redriven, sentAt = 0 } }: Task,
  id: string,
): Promise<Tombstone> {
  const age = clock.now() - sentAt
  const hasWaited = receiveCount > 1 || redriven || (sentAt > 0 && age > FRESH_MS && age <= OLDEST_MS)
  return hasWaited && parked === undefined && !isEarlyDeadLetterJob(job) ? ask(ledger.letters.isEnded(id)) : NONE
}

/** How long a failed read is repeated after a run, in ms. */
const ASK_AGAIN_MS = 5000

/** If the event is forgotten after this read, its row is closed, and the write of the texts is refused. */
export async function readTombstoneAfterRun(
  dependencies: AttemptDependencies,
  { job, arrival, time }: Task,
): Promise<Tombstone> {
  const { ledger, clock } = dependencies
  if (isEarlyDeadLetterJob(job)) return NONE
  const deadline = Math.min(time.deadline, clock.now() + ASK_AGAIN_MS)
  const tombstone = await retryUntilDeadline(dependencies, deadline, () => ask(ledger.letters.isForgotten(arrival.id)))
  // The role of a user's own loop needs no reads, and the reason is all that is known of its failure.
  return tombstone.status === 'denied' && job.kind === 'own-loop' ? NONE : tombstone
}

type Texts = Pick<Failure, 'reason' | 'thrown'>

/** The texts of a handler may contain data of its event. They are only stored if that is known not to be forgotten. */
export function redactIfForgotten(texts: Texts, { status }: Tombstone): Texts {
  if (status === 'none') return texts
  if (status === 'forgotten') return { reason: 'the event is forgotten, so the reason is not stored' }
  return { reason: 'the ledger did not say whether the event is forgotten, so the reason is not stored' }
}
