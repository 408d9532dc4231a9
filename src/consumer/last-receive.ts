import type { JobOutcome, Received } from './run-job.ts'

/*
 * After 1,000 receives, SQS moves a message to the dead-letter queue. It stores no letter, and no message comes for the
 * events that are parked behind it. So an event that is still unfinished shortly before that is given up.
 */

const MAX_RECEIVES = 1000
/** The other 50 are for the messages behind it, which were received just as often. */
const LAST_RECEIVE = 950
/** With waits this long, the receives that are left last for about as long as the retention. In ms. */
const LONG_WAIT_MS = 11 * 3_600_000

/** Why a job must give its event up after this outcome. Undefined if it is finished, or may wait. */
export function receiveLimitReason(
  { message: { receiveCount }, isFirst, invocation }: Received,
  outcome: JobOutcome | undefined,
  now: number,
): string | undefined {
  if (receiveCount < LAST_RECEIVE || outcome?.status !== 'retry') return undefined
  // A handler that ignores its time limit still runs, and the message locks its group.
  if (invocation.isStopped()) return undefined
  const hasLastRunAhead = outcome.because === 'row' || outcome.because === 'pause'
  const mayWait = !isFirst || hasLastRunAhead || outcome.due - now >= LONG_WAIT_MS
  if (mayWait && receiveCount < MAX_RECEIVES) return undefined
  return `its message was received ${receiveCount} times, and SQS allows 1,000. Redrive it, and it goes on where it stopped. Under a rate limit, each page and each parked event can take a receive`
}
