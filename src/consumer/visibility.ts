import { jitter } from '../base/backoff.ts'
import { chunksOf } from '../base/chunks.ts'
import { forEachConcurrently } from '../base/pool.ts'
import type { Invocation } from '../handler/task/invocation.ts'
import { limitBeforeStart, waitUntil } from '../handler/timeout/request-limit.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue, VisibilityOutcome } from './queue.ts'
import type { ConsumerDependencies } from './run-job.ts'

/** A message that stays in the queue. */
export type KeptMessage = {
  readonly message: Message
  /** When SQS should redeliver the message, in epoch milliseconds. */
  readonly due: number
}

/** The maximum number of entries in one SQS batch request. */
const MAX_ENTRIES = 10
/**
 * The maximum number of concurrent SQS requests. A batch from a standard queue can have thousands of messages, and
 * without a limit, no connections would be left for ledger requests.
 */
const MAX_CONCURRENT_REQUESTS = 10
/**
 * The longest visibility timeout to request, in seconds. SQS allows 12 hours from the time of the receive, and up to
 * 5,700 s of that may already have passed: a batching window of 300 s, plus Lambda's maximum timeout (1,800 s, or 5,400
 * s on Managed Instances).
 */
const MAX_VISIBILITY_SECONDS = 12 * 3600 - 6000
/**
 * How long after the end of an event's lease in the ledger SQS should redeliver the message, in ms. The delay allows
 * for clock skew, so that the next process also sees the lease as expired.
 */
const AFTER_LEASE_MS = 2000

const NOT_HIDDEN =
  'SQS did not change the visibility timeout of a new batch; check that the function can reach SQS, and is allowed sqs:ChangeMessageVisibility'

/**
 * Sets the visibility timeout of a new batch to end shortly after this invocation's leases in the ledger expire. After
 * a crash, SQS then redelivers the messages as soon as another process can take them over. The queue's own, much longer
 * visibility timeout applies only if the function fails before this call.
 *
 * It adds no backoff, because a job that works in pages has many receives without any fault.
 *
 * Returns the messages that this process must not handle, because SQS rejected their receipt handle or they have no id.
 */
export async function hideUntilLeaseEnds(
  { queue, clock, logger, memory }: ConsumerDependencies,
  messages: readonly Message[],
  time: Invocation,
): Promise<ReadonlySet<Message>> {
  const hidden = messages.map((message) => ({ message, due: time.lease + AFTER_LEASE_MS }))
  const hiding = setVisibility(queue, hidden, clock.now())

  const allFailed = (): readonly VisibilityOutcome[] => messages.map(() => 'failed')
  const outcomes = await waitUntil(clock, { time }, limitBeforeStart({ time }), hiding, allFailed)
  if (outcomes.includes('failed') && !memory.loggedWarnings.has(NOT_HIDDEN)) {
    memory.loggedWarnings.add(NOT_HIDDEN)
    logger.warn(NOT_HIDDEN, {})
  }

  return new Set(messages.filter(({ messageId }, n) => messageId === '' || outcomes[n] === 'lost'))
}

/**
 * Sets each message's visibility timeout so that it is redelivered when due. Retries failed requests up to the deadline
 * `until` (epoch milliseconds), because a brief SQS outage would otherwise delay a message by the queue's long default
 * visibility timeout. Returns how many messages could not be updated.
 */
export async function returnToQueue(
  { queue, clock }: Pick<ConsumerDependencies, 'queue' | 'clock'>,
  kept: readonly KeptMessage[],
  until: number,
): Promise<number> {
  let left = kept
  for (let tries = 1; left.length > 0; tries++) {
    const outcomes = await setVisibility(queue, left, clock.now())
    left = left.filter((_, n) => outcomes[n] === 'failed')

    const pause = jitter(tries, clock.random, { firstMs: 200, capMs: 5000 })
    if (clock.now() + pause >= until) break
    if (left.length > 0) await clock.sleep(pause)
  }
  return left.length
}

/**
 * Converts a due time to an SQS visibility timeout in whole seconds. Rounds up, so that no message is redelivered too
 * early.
 */
export function secondsUntil(due: number, now: number): number {
  return Math.min(MAX_VISIBILITY_SECONDS, Math.max(0, Math.ceil((due - now) / 1000)))
}

/** Sets the messages' visibility timeouts, without retrying. Returns one outcome for each message. Never rejects. */
export function setVisibility(
  queue: ConsumerQueue,
  settings: readonly KeptMessage[],
  now: number,
): Promise<readonly VisibilityOutcome[]> {
  return inRequests(settings, (some) =>
    queue.setVisibility(
      some[0]?.message.queueArn ?? '',
      some.map(({ message: { receiptHandle }, due }) => ({ receiptHandle, seconds: secondsUntil(due, now) })),
    ),
  )
}

/** Deletes the messages from the queue, without retrying. Returns one outcome for each message. Never rejects. */
export function deleteMessages(
  queue: ConsumerQueue,
  messages: readonly Message[],
): Promise<readonly VisibilityOutcome[]> {
  return inRequests(messages, (some) =>
    queue.deleteMessages?.(
      some[0]?.queueArn ?? '',
      some.map(({ receiptHandle }) => receiptHandle),
    ),
  )
}

async function inRequests<Entry>(
  entries: readonly Entry[],
  request: (some: readonly Entry[]) => Promise<readonly VisibilityOutcome[]> | undefined,
): Promise<readonly VisibilityOutcome[]> {
  const outcomes: VisibilityOutcome[] = Array(entries.length).fill('failed')
  await forEachConcurrently(chunksOf(entries, MAX_ENTRIES).entries(), MAX_CONCURRENT_REQUESTS, async ([page, some]) => {
    try {
      const answers = (await request(some)) ?? []
      some.forEach((_, n) => {
        outcomes[page * MAX_ENTRIES + n] = answers[n] ?? 'failed'
      })
    } catch {
      // `ConsumerQueue` methods should not throw. If one does, the outcomes stay `failed`, and the messages keep their
      // visibility timeout.
    }
  })
  return outcomes
}
