import { describe, expect, it } from 'vitest'
import { readMessage } from '../../../../src/consumer/message.ts'
import type { ConsumerQueue } from '../../../../src/consumer/queue.ts'
import { hideUntilLeaseEnds, returnToQueue, secondsUntil } from '../../../../src/consumer/visibility.ts'
import { beginInvocation } from '../../../../src/handler/task/invocation.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import { sqsRecord } from '../../../../src/testing/lambda-events.ts'
import { testClock } from '../../../support/clock.ts'

const begin = (left: number, leaseSeconds?: number) => {
  const clock = createManualClock(0)
  return { clock, invocation: beginInvocation(clock, left, leaseSeconds) }
}

describe('a Lambda invocation', () => {
  it.each([
    [
      "sets the handler's deadline just before the Lambda timeout, and the lease expiry just after",
      30_000,
      undefined,
      { lease: 32_000, deadline: 29_000 },
    ],
    ['uses a configured lease that outlasts the Lambda timeout', 30_000, 60, { lease: 60_000, deadline: 29_000 }],
    [
      'extends a configured lease that would expire before the Lambda timeout',
      30_000,
      10,
      { lease: 32_000, deadline: 29_000 },
    ],
    [
      "moves the handler's deadline closer to the Lambda timeout if little time is left",
      1000,
      undefined,
      { lease: 3000, deadline: 800 },
    ],
  ])('%s', (_, left, lease, times) => {
    expect(begin(left, lease).invocation).toMatchObject(times)
  })

  it('leaves no setTimeout pending after it ends', () => {
    const { clock, invocation } = begin(30_000)
    expect(clock.sleepers()).toBe(1)
    invocation.end()
    expect(clock.sleepers()).toEqual(0)
    expect(invocation.signal.aborted).toEqual(false)
  })

  it('starts no further handler if the slowest run so far might not fit the remaining time', async () => {
    const { clock, invocation } = begin(30_000)
    await clock.advance(4000)
    invocation.noteRun(4000)
    await clock.advance(18_999)
    expect(invocation.hasTime()).toBe(true)
    await clock.advance(1)
    expect(invocation.hasTime()).toBe(false)
  })
})

describe('updating the visibility timeout of an SQS batch', () => {
  const messages = Array.from({ length: 25 }, (_, n) =>
    readMessage(sqsRecord({ body: '{}', messageId: `m${n}`, receiptHandle: `h${n}` })),
  )
  const queueOf = (setVisibility: ConsumerQueue['setVisibility']): ConsumerQueue => ({
    setVisibility,
    deadLetter: async () => ({ status: 'sent' }),
  })
  const hide = (queue: ConsumerQueue, batch: typeof messages) => {
    const clock = createManualClock()
    const dependencies = { queue, clock, logger: { warn: () => {} }, memory: { loggedWarnings: new Set() } }
    return hideUntilLeaseEnds(
      { ...dependencies, retentionSeconds: 86_400 } as never,
      batch,
      beginInvocation(clock, 28_000),
    )
  }

  it("extends the timeout past the handler's lease, ten messages per request", async () => {
    const requests: (readonly unknown[])[] = []
    const queue = queueOf(async (arn, entries) => {
      expect(arn).toBe(messages[0]?.queueArn)
      requests.push(entries)
      return entries.map(({ receiptHandle }) => (receiptHandle === 'h12' ? 'lost' : 'changed'))
    })
    expect([...(await hide(queue, messages))]).toEqual([messages[12]])
    expect(requests.map((entries) => entries.length)).toEqual([10, 10, 5])
    expect(requests.flat()).toEqual(messages.map(({ receiptHandle }) => ({ receiptHandle, seconds: 32 })))
  })

  it.each<[string, ConsumerQueue['setVisibility']]>([
    ['returns no results', async () => []],
    ['returns undefined', async () => undefined as never],
    ['throws', () => Promise.reject(new Error('down'))],
  ])('ignores the failure if the SQS call %s', async (_, setVisibility) => {
    const nameless = readMessage(sqsRecord({ body: '{}', messageId: '', receiptHandle: 'h' }))
    const lost = await hide(queueOf(setVisibility), [...messages, nameless])
    expect([...lost]).toEqual([nameless])
  })

  it('hides each message for its retry delay, rounded up to whole seconds', async () => {
    const set: unknown[] = []
    const queue = queueOf(async (_, entries) => {
      set.push(...entries)
      return entries.map(() => 'changed')
    })
    const kept = messages.slice(0, 2).map((message, n) => ({ message, due: n === 0 ? 5000 : 500 }))
    await returnToQueue({ queue, clock: testClock(1000) }, kept, 1000)
    expect(set).toEqual([
      { receiptHandle: 'h0', seconds: 4 },
      { receiptHandle: 'h1', seconds: 0 },
    ])
    expect([secondsUntil(1001, 0), secondsUntil(1000, 0), secondsUntil(86_400_000, 0)]).toEqual([2, 1, 37_200])
  })

  it('retries only the messages that SQS failed to update', async () => {
    const clock = testClock(0)
    const tried: number[] = []
    const failing = (times: number) =>
      queueOf(async (_, entries) => {
        tried.push(entries.length)
        return entries.map(({ receiptHandle }) =>
          tried.length <= times && receiptHandle !== 'h0' ? 'failed' : 'changed',
        )
      })
    const kept = messages.slice(0, 3).map((message) => ({ message, due: 5000 }))
    expect(await returnToQueue({ queue: failing(2), clock }, kept, 30_000)).toBe(0)
    expect(tried.splice(0)).toEqual([3, 2, 2])
    expect(await returnToQueue({ queue: failing(99), clock }, kept, clock.now() + 30_000)).toBe(2)
    expect(tried.length > 5).toEqual(true)
    expect(clock.now() <= 31_000).toEqual(true)
  })
})
