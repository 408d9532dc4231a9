import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../src/base/errors.ts'
import type { ConsumerQueue } from '../../../src/consumer/queue.ts'
import type { Event } from '../../../src/event/event.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { proves } from '../../support/project/cases.ts'
import {
  createConsumerKit,
  FUNCTION_MS,
  HELD_MS,
  type KitOptions,
  LEASE_MS,
  START,
} from '../../support/setups/consumer-kit.ts'

const never = new Promise<never>(() => {})
const numberOf = (event: Event): number => (event.data as { n: number }).n

type Act = (n: number, context: HandlerContext, clock: { advance: (ms: number) => Promise<void> }) => unknown

/**
 * Creates a consumer whose handler calls `act` with each event's number, and records the numbers, attempts and peak
 * concurrency.
 */
function consumerOf(act: Act = () => undefined, options: Omit<KitOptions, 'handlers'> = {}) {
  const runs: number[] = []
  const attempts: number[] = []
  let running = 0
  let most = 0
  const handle = async (event: Event, context: HandlerContext) => {
    runs.push(numberOf(event))
    attempts.push(context.attempt)
    running += 1
    most = Math.max(most, running)
    try {
      await act(numberOf(event), context, kit.clock)
    } finally {
      running -= 1
    }
  }
  const kit = createConsumerKit({ ...options, handlers: [on('order.placed', 'reserve', handle)] })
  return { ...kit, runs, attempts, most: () => most }
}
const group = (name: string, count: number, from = 1) =>
  Array.from({ length: count }, (_, n) => ({ group: name, n: from + n }))

describe('a consumer that processes an SQS batch', () => {
  it('handles ten messages of one group in order, one at a time', async () => {
    const { runs, most, ...kit } = consumerOf()
    await kit.send(...group('a', 10))
    expect(await kit.invoke()).toMatchObject({ received: 10, kept: 0 })
    expect(runs).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
    expect(most()).toBe(1)
    expect(kit.left()).toBe(0)
  })

  it('handles ten groups concurrently, with one SQS request for all visibility timeouts', async () => {
    const { most, ...kit } = consumerOf(() => new Promise((resolve) => setImmediate(resolve)))
    await kit.send(...Array.from({ length: 10 }, (_, n) => ({ group: `g${n}`, n })))
    const sent = kit.sqs.requests.length
    expect(await kit.invoke()).toMatchObject({ received: 10, kept: 0 })
    expect(most()).toBe(10)
    expect(kit.sqs.requests.slice(sent)).toEqual([{ action: 'ChangeMessageVisibilityBatch', entries: 10 }])
  })

  it('returns a failed message and the rest of its group to a FIFO queue', proves('one-failure-in-batch'), async () => {
    let broken = true
    const { runs, ...kit } = consumerOf((n) => {
      if (n === 2 && broken) throw new Error('broken')
    })
    await kit.send(...group('a', 4), ...group('b', 2, 11))
    const { keptIds, records } = await kit.invoke()
    expect(runs.toSorted((a, b) => a - b)).toEqual([1, 2, 11, 12])
    expect(keptIds).toEqual(records.slice(1, 4).map(({ messageId }) => messageId))
    // The group's remaining messages are redelivered together, after the failed message's 5 s retry delay.
    await kit.clock.advance(4999)
    expect((await kit.invoke()).received).toBe(0)
    broken = false
    await kit.clock.advance(1)
    expect(await kit.invoke()).toMatchObject({ received: 3, kept: 0 })
    expect(runs.slice(-3)).toEqual([2, 3, 4])
    expect(kit.counts.get('failed')).toBe(1)
  })

  it('returns only the failed message to a standard queue', async () => {
    const fail = (n: number) => (n === 1 ? Promise.reject(new Error('broken')) : undefined)
    const { runs, ...kit } = consumerOf(fail, { sqs: { queueName: 'queue' } })
    await kit.send({ n: 1 }, { n: 2 }, { n: 3 })
    expect(await kit.invoke()).toMatchObject({ received: 3, kept: 1 })
    expect(runs.toSorted()).toEqual([1, 2, 3])
  })

  it('runs the handler once when the batch contains the same event twice', async () => {
    for (const queueName of ['queue', 'queue.fifo']) {
      const { runs, ...kit } = consumerOf(undefined, { sqs: { queueName } })
      await kit.send({ n: 1 }, { n: 1 })
      expect(await kit.invoke()).toMatchObject({ received: 2, kept: 0 })
      expect(runs).toEqual([1])
      expect(kit.counts.get('duplicatesSuppressed')).toBe(1)
    }
  })

  it('returns unstarted messages to the queue when the Lambda timeout is near', async () => {
    const { runs, attempts, ...kit } = consumerOf((_, __, clock) => clock.advance(8000))
    await kit.send(...group('a', 10))
    // The timeout is 30 s and each run takes 8 s. After three runs, the remaining 6 s are too short for a fourth.
    expect(await kit.invoke()).toMatchObject({ received: 10, kept: 7 })
    expect(await kit.invoke()).toMatchObject({ received: 7, kept: 4 })
    expect(runs).toEqual([1, 2, 3, 4, 5, 6])
    expect(new Set(attempts)).toEqual(new Set([1]))
    await kit.drain()
    expect(runs).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
  })

  it('leaves a message and the rest of its group unhandled if SQS rejects its receipt handle', async () => {
    const { runs, ...kit } = consumerOf()
    await kit.send(...group('a', 2), { group: 'b', n: 9 })
    const setVisibility: ConsumerQueue['setVisibility'] = async (_, entries) =>
      entries.map(({ receiptHandle }) => (receiptHandle === kit.handleOf(1) ? 'lost' : 'changed'))
    const { keptIds, records } = await kit.invoke(
      10,
      kit.consumerWith({ queue: { ...kit.options.queue, setVisibility } }),
    )
    expect(runs).toEqual([9])
    expect(keptIds).toEqual(records.slice(0, 2).map(({ messageId }) => messageId))
  })
})

describe('after the consumer crashes', () => {
  it(
    'the interrupted event is retried within seconds after its claim in the ledger expires',
    proves('timeout-mid-handler'),
    async () => {
      let hang = true
      const started = Promise.withResolvers<void>()
      const { runs, attempts, ...kit } = consumerOf(() => {
        started.resolve()
        return hang ? never : undefined
      })
      await kit.send(...group('a', 2))
      void kit.invoke()
      await started.promise
      await kit.clock.advance(HELD_MS - 1)
      expect(await kit.invoke()).toMatchObject({ received: 0 })
      hang = false
      await kit.clock.advance(1)
      // The interrupted event is retried in isolation. The group's second event follows in the next invocation, without a
      // delay.
      expect(await kit.invoke()).toMatchObject({ received: 2, kept: 1 })
      expect(await kit.invoke()).toMatchObject({ received: 1, kept: 0 })
      expect(runs).toEqual([1, 1, 2])
      expect(attempts).toEqual([1, 1, 1])
    },
  )

  it('each interrupted event is retried in a separate invocation, highest receive count first', async () => {
    let hang = true
    const { runs, ...kit } = consumerOf(() => (hang ? never : undefined))
    await kit.send({ group: 'a', n: 1 }, { group: 'b', n: 2 })
    // Simulate a crash while both events are running: the handlers never return, and their leases expire.
    void kit.invoke()
    while (runs.length < 2) await new Promise((resolve) => setImmediate(resolve))
    await kit.clock.advance(HELD_MS)
    hang = false
    // Raise the second message's receive count by two while the first message is invisible.
    const [first] = kit.sqs.queue.receive(1)
    kit.sqs.queue.receive(1, 0)
    kit.sqs.queue.receive(1, 0)
    kit.sqs.queue.changeVisibility(first?.handle ?? '', 0)
    await kit.send({ group: 'c', n: 3 }, { group: 'a', n: 4 })
    expect(await kit.invoke()).toMatchObject({ received: 4, kept: 3 })
    expect(await kit.invoke()).toMatchObject({ received: 3, kept: 2 })
    expect(await kit.invoke()).toMatchObject({ received: 2, kept: 0 })
    expect(runs.slice(2, 4)).toEqual([2, 1])
    expect(kit.counts.get('takenOver')).toEqual(2)
    expect(kit.counts.get('crashed')).toEqual(undefined)
  })

  it('the interrupted event is retried only after the earlier messages of its group', async () => {
    const { runs, ...kit } = consumerOf(() => (runs.length === 1 ? never : undefined))
    await kit.send({ group: 'a', n: 2 })
    void kit.invoke()
    await expect.poll(() => runs).toEqual([2])
    // Refill the queue with an event that has not run yet, followed by a duplicate of the interrupted event.
    kit.sqs.queue.delete(kit.handleOf(1))
    await kit.send(...group('a', 2))
    await kit.clock.advance(HELD_MS)
    await kit.invoke(2, (event, context) => {
      // Only a redelivered message is checked for a crash.
      Object.assign(event.Records[1]?.attributes ?? {}, { ApproximateReceiveCount: '2' })
      return kit.consumer(event, context)
    })
    await kit.drain()
    expect(runs).toEqual([2, 1, 2])
  })

  it(
    'no attempt is counted if the crash happened before any handler started',
    proves('consumer-cannot-start'),
    async () => {
      const { runs, attempts, ...kit } = consumerOf()
      await kit.send({ n: 1 })
      for (let receives = 0; receives < 100; receives++) {
        expect(kit.sqs.queue.receive(10)).toHaveLength(1)
        await kit.clock.advance(900_000)
      }
      await kit.invoke()
      expect(runs).toEqual([1])
      expect(attempts).toEqual([1])
      expect(kit.deadLetters()).toEqual([])
    },
  )
})

describe('a running handler', () => {
  it(
    'is not started a second time when SQS redelivers the message',
    proves('signal-ignored', 'handler-outlives-visibility', 'duplicate-while-running'),
    async () => {
      const gate = Promise.withResolvers<void>()
      const started = Promise.withResolvers<AbortSignal>()
      const { runs, ...kit } = consumerOf((_, { signal }) => {
        started.resolve(signal)
        return gate.promise
      })
      await kit.send({ n: 1 })
      let answered = false
      const first = kit.invoke().finally(() => {
        answered = true
      })
      const signal = await started.promise
      await kit.clock.advance(FUNCTION_MS - 1001)
      expect(signal.aborted).toBe(false)
      await kit.clock.advance(1)
      expect(signal.aborted).toBe(true)
      // Make SQS redeliver the message while the handler is running, as if the visibility timeout were too short.
      kit.sqs.queue.changeVisibility(kit.handleOf(1), 0)
      expect(await kit.invoke()).toMatchObject({ received: 1, kept: 1 })
      expect(kit.comesBackAt()).toBe(START + LEASE_MS)
      expect(answered).toEqual(false)
      expect(runs).toEqual([1])
      gate.resolve()
      // It has read its signal and returned after the abort, so it runs again, but only now.
      expect(await first).toMatchObject({ kept: 1 })
      await kit.drain()
      expect(runs).toEqual([1, 1])
      expect(kit.deadLetters()).toEqual([])
      expect(kit.left()).toEqual(0)
      expect(kit.row({ n: 1 }, 'reserve')).toMatchObject({ status: 'done', attempts: 1 })
    },
  )
})

describe('a permanent error', () => {
  it('sends the event to the DLQ without retries', proves('permanent-error'), async () => {
    const { runs, ...kit } = consumerOf(() => {
      throw permanentError('unknown customer Jane Doe')
    })
    await kit.send({ group: 'a', n: 1 })
    expect(await kit.invoke()).toMatchObject({ received: 1, kept: 0 })
    expect(runs).toEqual([1])
    const reason = 'unknown customer Jane Doe'
    const rerun = { round: 1, handlers: ['shop/reserve'], attempts: 1, reason }
    expect(kit.deadLetters()).toMatchObject([{ group: 'a', rerun }])
    expect(JSON.stringify(kit.lines)).not.toContain('Jane')
  })
})
