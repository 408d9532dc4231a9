import type { JobOutcome, Received } from './run-job.ts'

/*
 * After 1,000 receives, the queue's redrive policy moves a message to the DLQ. The message would not be saved in the
 * ledger, and nothing would trigger the events parked behind it. So the consumer dead-letters an unfinished event
 * itself shortly before that.
 */

const MAX_RECEIVES = 1000
/**
 * The receive count at which an unfinished event is dead-lettered. It leaves 50 of the 1,000 allowed receives for the
 * later messages of the group, whose counts are just as high.
 */
const LAST_RECEIVE = 950
/**
 * With a retry delay of at least this many ms, the remaining receives last about as long as the queue's retention
 * period, so there is no need to dead-letter early.
 */
const LONG_WAIT_MS = 11 * 3_600_000

/**
 * Returns the reason to dead-letter an event whose message is close to `maxReceiveCount`. Returns undefined if the
 * event is finished or can still be retried.
 */
export function receiveLimitReason(
  { message: { receiveCount }, isFirst, invocation }: Received,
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
