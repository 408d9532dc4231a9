import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { SQSClient } from '@aws-sdk/client-sqs'
import { Duration } from 'aws-cdk-lib'
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { askCloudWatch } from '../../../src/cli/oldest-message.ts'
import { pause, readStatus } from '../../../src/ops/index.ts'
import { consumerAlarm, goesOff, type Periods } from '../../support/cdk/queue-alarms.ts'
import { resetCommand } from '../../support/command-line.ts'
import { createRecorder, startLossySystem } from '../../support/setups/lossy-system.ts'

beforeEach(resetCommand)

const series = (held: readonly number[], deleted: readonly number[]): Periods =>
  held.map((messages, n) => ({
    ApproximateNumberOfMessagesNotVisible: messages,
    ...(deleted[n] !== undefined && { NumberOfMessagesDeleted: deleted[n] }),
  }))

const CASES: readonly (readonly [string, Periods, boolean])[] = [
  ['report a message that is never deleted', series([1, 1, 1, 1, 1], []), true],
  ['report a growing backlog with few deletions', series([9, 18, 27, 36, 45], [2, 2, 2, 2, 2]), true],
  ['ignore an event that goes through its normal retries', series([0, 1, 1, 1, 1], []), false],
  ['ignore a busy, healthy queue', series([500, 500, 500, 500, 500], [900, 900, 900, 900, 900]), false],
  ['ignore an idle queue', series([0, 0, 0, 0, 0], []), false],
  ['ignore a consumer that has recovered', series([5, 5, 5, 5, 5, 5], [0, 0, 0, 0, 0, 5]), false],
]

describe('on a standard SQS queue', () => {
  const alarm = consumerAlarm('MessagesStuck', { fifo: false })

  it.each(CASES)('the MessagesStuck alarm and the `status` command both %s', async (_, periods, isStuck) => {
    expect(goesOff(alarm, periods)).toBe(isStuck)
    let now = Math.floor(Date.now() / 1000)
    const cloudWatch = createServer(async (request, response) => {
      const { MetricName, Statistics } = (await json(request)) as { MetricName: string; Statistics: [string] }
      const Datapoints = periods.flatMap((values, n) =>
        MetricName in values
          ? [{ Timestamp: now - (periods.length - n) * 300, [Statistics[0]]: values[MetricName] }]
          : [],
      )
      response.end(JSON.stringify({ Datapoints }))
    }).listen(0, '127.0.0.1')
    await once(cloudWatch, 'listening')
    onTestFinished(() => void [cloudWatch.close(), vi.unstubAllEnvs()])
    vi.stubEnv('AWS_ENDPOINT_URL_CLOUDWATCH', `http://127.0.0.1:${(cloudWatch.address() as AddressInfo).port}`)
    for (const name of ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY']) vi.stubEnv(name, 'test')
    const readAge = () => askCloudWatch({ region: 'eu-west-1' }, process.env)('http://127.0.0.1/1/shop')
    expect(await readAge()).toBe(isStuck ? 1_200_000 : undefined)
    now -= 3600
    expect(await readAge(), 'metrics that ended an hour ago').toBeUndefined()
  })

  it("the MessagesStuck alarm's evaluation window grows with the `oldestMessage` threshold, up to one day", () => {
    const periodsFor = (oldestMessage: Duration) =>
      consumerAlarm('MessagesStuck', { fifo: false, alarms: { oldestMessage } }).EvaluationPeriods
    expect([Duration.hours(1), Duration.days(3)].map(periodsFor)).toEqual([13, 288])
  })

  it('`status` reports an event as stuck after 21 minutes in flight', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } }, { fifo: false })
    const read = async () => {
      const { concerns, unchecked } = await readStatus({ ...world.system, readOldestMessage: async () => 0 })
      return { concerns: concerns.filter(({ kind }) => kind !== 'no-sweeper'), unchecked }
    }
    await world.deliver({ key: 'handled' })
    world.skip(3_600_000)
    const id = await world.write({ key: 'in flight' })
    await world.relayPending()
    world.queue.receive(1)
    expect(await read()).toEqual({ concerns: [], unchecked: [expect.stringContaining('received three times')] })
    world.skip(21 * 60_000)
    expect((await read()).concerns).toMatchObject([{ kind: 'stuck', text: expect.stringContaining(id) }])
  })
})

describe('a queue nearing the SQS in-flight message limit', () => {
  it.each([
    ['FIFO', true],
    ['standard', false],
  ])('raises the QueueFilling alarm at half of the limit for a %s queue', (_, fifo) => {
    const alarm = consumerAlarm('QueueFilling', { fifo })
    expect([59_999, 60_000].map((held) => goesOff(alarm, series([held], [held])))).toEqual([false, true])
  })

  it('makes the `status` and `pause` commands warn at half of the limit', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    await world.deliver({})
    const counting = (visible: number, inFlight: number) => {
      const send = async (command: { readonly input: { readonly QueueUrl?: string } }): Promise<unknown> => {
        const answer = Object(await world.system.sqs.send(command as never))
        const counts = {
          ApproximateNumberOfMessages: `${visible}`,
          ApproximateNumberOfMessagesNotVisible: `${inFlight}`,
        }
        return command.input.QueueUrl === world.queue.url ? { Attributes: { ...answer.Attributes, ...counts } } : answer
      }
      return { ...world.system, sqs: { send } as unknown as SQSClient }
    }
    const filling = async (inFlight: number) =>
      (await readStatus(counting(0, inFlight))).concerns.filter(({ kind }) => kind === 'filling')
    expect(await filling(59_999)).toEqual([])
    expect(await filling(60_000)).toMatchObject([{ text: expect.stringMatching(/shop has 60,000 .* at 120,000/) }])
    const options = { name: 'shop/pay', by: 'ann', dryRun: true }
    expect(await pause(counting(50_000, 9_999), options)).not.toHaveProperty('warnings')
    expect((await pause(counting(50_000, 10_000), options)).warnings).toEqual([
      expect.stringMatching(/60,000 messages.* at 120,000/),
    ])
  })
})
