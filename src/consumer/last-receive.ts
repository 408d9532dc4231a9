import type { JobOutcome, MessageContext } from './run-job.ts'

/*
 * After 1,000 receives, the queue's redrive policy moves a message to the DLQ without involving the consumer. The
 * message would then not be saved in the ledger. In a held group, the parked events would also lose the message that
 * runs them. So the consumer dead-letters an unfinished event itself shortly before that, or hands a release over to a
 * new message (`hold.ts`).
 */

const MAX_RECEIVES = 1000
/**
 * The receive count at which the consumer dead-letters an unfinished event, before SQS does so at 1,000. Later messages
 * of the same FIFO group came in the same batches, so their counts are as high. Stopping at 950 leaves them 50 receives
 * in which to run.
 */
const LAST_RECEIVE = 950
/**
 * The consumer normally dead-letters an event 50 receives before `maxReceiveCount`. It does not if the retry delay is
 * at least this long, because 50 such delays outlast the queue's 14-day retention.
 */
const LONG_WAIT_MS = 11 * 3_600_000

/**
 * Returns the reason to dead-letter an event whose message is close to `maxReceiveCount`. Returns undefined if the
 * event is finished or can still be retried.
 */
export function receiveLimitReason(
  { message: { receiveCount }, isFirst, invocation }: MessageContext,
  outcome: JobOutcome | undefined,
  now: number,
): string | undefined {
  if (receiveCount < LAST_RECEIVE || outcome?.status !== 'retry') return undefined
  // A handler is still running after its timeout, so the message must stay in the queue to keep its FIFO group locked.
  if (invocation.isStopped()) return undefined

  const hasLastRunAhead = outcome.because === 'row' || outcome.because === 'pause'
  const mayWait = !isFirst || hasLastRunAhead || outcome.due - now >= LONG_WAIT_MS
  if (mayWait && receiveCount < MAX_RECEIVES) return undefined
  return `its message was received ${receiveCount} times, and SQS allows 1,000. Redrive it, and it goes on where it stopped. Under a rate limit, each page and each parked event can take a receive`
}
