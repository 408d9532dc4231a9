import { DynamoDBClient, ListTablesCommand } from '@aws-sdk/client-dynamodb'
import { ListQueuesCommand, SQSClient } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { startFastForward } from '../../../src/cli/demo/fast-forward.ts'
import { skippingClock } from '../../../src/testing/clocks.ts'
import { createFunction } from '../../../src/testing/lambda/function.ts'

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
    const clock = skippingClock(systemClock)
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
