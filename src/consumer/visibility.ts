import { jitter } from '../base/backoff.ts'
import { chunksOf } from '../base/chunks.ts'
import { forEachConcurrently } from '../base/pool.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue, VisibilityOutcome } from './queue.ts'
import type { ConsumerDependencies } from './run-job.ts'

/** A message that stays in the queue. */
export type KeptMessage = {
  readonly message: Message
  /** When the queue should deliver it again, in ms since 1970. */
  readonly due: number
}

/** The most entries in one request to the queue. */
const MAX_ENTRIES = 10
/**
 * How many requests to the queue run at once. A batch of a standard queue can have thousands of messages. Without a
 * limit, the ledger would get no connection.
 */
const MAX_CONCURRENT_REQUESTS = 10
/**
 * SQS hides a message for at most 12 hours after it was received. Up to 5,700 s may have passed: a batching window of 300 s,
 * and Lambda's longest timeout, which is 1,800 s, or 5,400 s on Managed Instances. In seconds.
 */
const MAX_VISIBILITY_SECONDS = 12 * 3600 - 6000
/**
 * How long after the end of its lease a message comes back, in ms. Clocks differ, and the lease must have ended for all
 * of them.
 */
const AFTER_LEASE_MS = 2000

/**
 * Hides the whole batch until shortly after its leases end. So after a crash, the messages come back within seconds.
 * The queue's own visibility timeout is long. It only applies if the function cannot start.
 *
 * Returns the messages that this process must not handle. The queue refused their receipt handle, or they have no id.
 */
export async function hideUntilLeaseEnds(
  queue: ConsumerQueue,
  messages: readonly Message[],
  leaseLeftMs: number,
): Promise<ReadonlySet<Message>> {
  const due = leaseLeftMs + AFTER_LEASE_MS
  const outcomes = await setVisibility(
    queue,
    messages.map((message) => ({ message, due })),
    0,
  )
  return new Set(messages.filter(({ messageId }, n) => messageId === '' || outcomes[n] === 'lost'))
}

/**
 * Sets when each message comes back. Tries again until `until`, in ms since 1970. Otherwise, a short outage of SQS
 * would delay a retry from a few seconds to the queue's long visibility timeout. Returns how many messages could not be
 * set.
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

/** Returns whole seconds, rounded up, so that no message comes back too early. */
export function secondsUntil(due: number, now: number): number {
  return Math.min(MAX_VISIBILITY_SECONDS, Math.max(0, Math.ceil((due - now) / 1000)))
}

/** Tries once. Returns one outcome for each message. Never rejects. */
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

/** Tries once. Returns one outcome for each message. Never rejects. */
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
      // A queue must not throw. If it does, nothing was changed, and the messages keep their visibility timeout.
    }
  })
  return outcomes
}
