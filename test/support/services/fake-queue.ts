import { expect } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import type { OutgoingMessage, Publisher, PublishOutcome } from '../../../src/destination/destinations.ts'

const DEDUPLICATION_MS = 5 * 60_000

export type FakeQueue = Publisher & {
  /** Delivered messages in order, without duplicates within five minutes of the clock. */
  readonly delivered: readonly OutgoingMessage[]
  /** All accepted messages, with duplicates. */
  readonly accepted: readonly OutgoingMessage[]
  /** All requests, in order. */
  readonly requests: readonly (readonly OutgoingMessage[])[]
  /** The highest number of requests at the same time. */
  readonly concurrent: () => number
  /** While this is set, every request fails with this reason. */
  outage: string | undefined
  /** Returns why a message is refused for good. */
  refuses: (message: OutgoingMessage) => string | undefined
  /** Returns why a message fails for now. */
  fails: (message: OutgoingMessage) => string | undefined
  /** Runs before a request is answered, for example to wait or to stop the test world. */
  before: (messages: readonly OutgoingMessage[], signal?: AbortSignal) => Promise<unknown>
}

/**
 * A FIFO queue that drops duplicates within five minutes of the given clock. It is strict: a request over its limits,
 * or with two messages of one group, fails the test. A real queue might accept only the second of these two.
 */
export function createFakeQueue(
  name: string,
  clock: Pick<Clock, 'now'>,
  limits = { maxEntries: 10, maxBytes: 1_048_576 },
): FakeQueue {
  const seen = new Map<string, number>()
  const delivered: OutgoingMessage[] = []
  const accepted: OutgoingMessage[] = []
  const requests: (readonly OutgoingMessage[])[] = []
  let running = 0
  let most = 0

  const take = (message: OutgoingMessage): PublishOutcome => {
    const refusal = queue.refuses(message)
    if (refusal !== undefined) return { status: 'refused', reason: refusal }
    const failure = queue.fails(message)
    if (failure !== undefined) return { status: 'failed', reason: failure }
    accepted.push(message)
    const last = seen.get(message.deduplicationId)
    if (last !== undefined && clock.now() - last < DEDUPLICATION_MS) return { status: 'accepted' }
    seen.set(message.deduplicationId, clock.now())
    delivered.push(message)
    return { status: 'accepted' }
  }
  const check = (messages: readonly OutgoingMessage[]): void => {
    const bytes = messages.reduce((sum, message) => sum + queue.sizeOf(message), 0)
    if (messages.length === 0 || messages.length > limits.maxEntries)
      expect.fail(`${name} got a request with ${messages.length} messages`)
    if (messages.length > 1 && bytes > limits.maxBytes) expect.fail(`${name} got a request of ${bytes} bytes`)
    if (new Set(messages.map(({ groupId }) => groupId)).size < messages.length)
      expect.fail(`${name} got two messages of one group in one request`)
  }
  const queue: FakeQueue = {
    name,
    ...limits,
    sizeOf: ({ body }) => Buffer.byteLength(body),
    delivered,
    accepted,
    requests,
    concurrent: () => most,
    outage: undefined,
    refuses: () => undefined,
    fails: () => undefined,
    before: async () => {},
    publish: async (messages, signal) => {
      check(messages)
      requests.push(messages)
      running += 1
      most = Math.max(most, running)
      try {
        await queue.before(messages, signal)
        const { outage } = queue
        if (outage !== undefined) return messages.map(() => ({ status: 'failed', reason: outage }))
        return messages.map(take)
      } finally {
        running -= 1
      }
    },
  }
  return queue
}

/** The sequences of a group in the order of their arrival. They come from the body that `orderedRow` writes. */
export function arrivals(queue: FakeQueue, groupId: string): number[] {
  return queue.delivered
    .filter((message) => message.groupId === groupId)
    .map(({ body }) => Number(JSON.parse(body).of.split(' ')[1]))
}
