import { DynamoDBClient, ListTablesCommand } from '@aws-sdk/client-dynamodb'
import { ListQueuesCommand, SQSClient } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { createChildClock, startFastForward } from '../../../src/cli/demo/fast-forward.ts'
import type { Message } from '../../../src/consumer/message.ts'
import type { VisibilityOutcome } from '../../../src/consumer/queue.ts'
import { returnToQueue } from '../../../src/consumer/visibility.ts'
import { advancingClock } from '../../../src/testing/clocks.ts'
import { createFunction } from '../../../src/testing/lambda/function.ts'
import type { LambdaContext } from '../../../src/testing/lambda-events.ts'

it.each(['DynamoDB', 'SQS', 'a child process'] as const)(
  'the demo skips no time while it waits for %s',
  async (slow) => {
    vi.useFakeTimers({ toFake: ['setInterval', 'Date'] })
    onTestFinished(() => void vi.useRealTimers())
    const response = Promise.withResolvers<never>()
    const begun = Promise.withResolvers<void>()
    const handle = (): Promise<never> => {
      begun.resolve()
      return response.promise
    }
    const clock = advancingClock(systemClock)
    const dynamo = new DynamoDBClient({ requestHandler: { handle } })
    const sqs = new SQSClient({ requestHandler: { handle } })
    const { include, realTimeOf } = startFastForward({ clock, dynamo, sqs }, new AbortController().signal)
    const createRunner = () => ({ prepare: async () => handle, stop: async () => {} })
    const runner = include({ createRunner, kill: () => 0, running: () => [] }).createRunner({ speed: 1, origin: 0 }, {})
    const work = {
      DynamoDB: () => dynamo.send(new ListTablesCommand()),
      SQS: () => sqs.send(new ListQueuesCommand()),
      'a child process': () => createFunction({}, { clock, runner }).invoke({}),
    }[slow]()
    await begun.promise
    vi.advanceTimersByTime(1000)
    expect(clock.now()).toBe(Date.now())

    response.reject(new Error('refused'))
    await Promise.allSettled([work])
    vi.advanceTimersByTime(1000)
    expect(clock.now()).toBe(Date.now() + 100_000)
    expect(realTimeOf(clock.now())).toBe(Date.now())
  },
)

const REAL_WAIT = new Error('waited in real time')

/** A child's clock on which real time stands still, and a queue that gives this outcome for each visibility change. */
function openChild(outcome: VisibilityOutcome) {
  onTestFinished(() => void vi.restoreAllMocks())
  vi.spyOn(systemClock, 'now').mockReturnValue(0)
  vi.spyOn(systemClock, 'random').mockReturnValue(0.5)
  vi.spyOn(systemClock, 'sleep').mockRejectedValue(REAL_WAIT)

  const { clock, follow, withoutBackoff } = createChildClock()
  const plain = { setVisibility: async () => [outcome], deadLetter: vi.fn() }
  return { clock, follow, plain, queue: withoutBackoff(plain) }
}

it("a child process skips its backoff while SQS is down, and returns to the parent's time afterwards", async () => {
  const { clock, follow, plain, queue } = openChild('failed')
  const kept = [{ message: { receiptHandle: 'handle' } as Message, due: 0 }]
  await expect(returnToQueue({ clock, queue: plain }, kept, 30_000)).rejects.toBe(REAL_WAIT)

  expect(await returnToQueue({ clock, queue }, kept, 30_000)).toBe(1)
  expect(clock.now()).toBeGreaterThan(25_000)

  await follow(async () => {})({ event: { Records: [] }, aheadMs: 1000 }, {} as LambdaContext)
  expect(clock.now()).toBe(1000)
  await expect(clock.sleep(100)).rejects.toBe(REAL_WAIT)
})

it.each([
  ['a timeout while SQS is down', 'failed', new AbortController().signal],
  ['a wait while SQS works', 'changed', undefined],
] as const)('a child process does not skip %s', async (_, outcome, signal) => {
  const { clock, queue } = openChild(outcome)
  await queue.setVisibility('', [{ receiptHandle: 'handle', seconds: 0 }])

  await expect(clock.sleep(100, signal)).rejects.toBe(REAL_WAIT)
})

it("a child process ends a wait that the parent's time has passed", async () => {
  const { clock, follow } = createChildClock()
  const waiting = clock.sleep(3_600_000)

  await follow(async () => {})({ event: { Records: [] }, aheadMs: 7_200_000 }, {} as LambdaContext)
  await expect(waiting).resolves.toBeUndefined()
})
