import { Duration, Stack } from 'aws-cdk-lib'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { describe, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { retryLater } from '../../../src/consumer/index.ts'
import { runVerifier, type VerifierReport } from '../../../src/ops/verify/verifier.ts'
import { createApp, resourcesOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { type Alarm, consumerAlarm, goesOff, type Periods } from '../../support/cdk/queue-alarms.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { fail, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { upTo } from '../../support/up-to.ts'

const PERIOD = 5 * MINUTE

/** The alarms of README's stack that watch a consumer's queue, its function, and the verifier's result. */
const WATCHED = /(OldestMessage|QueueFilling|NewDeadLetters|HandlerErrors|Unverified|Unchecked|HeldGroups)$/
const ALARMS = Object.entries(
  resourcesOf(
    synthesise((stack) => {
      new TransactionalOutbox(stack, 'Outbox').addConsumer('Shop', { handler: someFunction(stack) })
    }),
    'AWS::CloudWatch::Alarm',
  ),
).flatMap(
  ([id, { Properties }]) =>
    WATCHED.exec(id)
      ?.slice(1)
      .map((name) => [name, Properties as Alarm] as const) ?? [],
)

/** One datapoint of the verifier's metrics, whose period is 15 minutes. */
const metricsOf = ({ unaccounted, unchecked, heldGroups }: VerifierReport): Periods[number] => ({
  Unverified: unaccounted,
  Unchecked: unchecked.length,
  HeldGroups: heldGroups,
})

const firingOn = (periods: Periods): readonly string[] =>
  ALARMS.filter(([, alarm]) => goesOff(alarm, periods)).map(([name]) => name)

/**
 * What Lambda runs: the consumer, a function that throws at start-up, or another one that reports no failure. After an
 * invocation error, it runs nothing, and counts no error.
 */
type Code = 'consumer' | 'broken' | 'wrong' | 'nothing'

type World = { readonly shop: WiredShop; readonly write: (key: string, group?: string) => Promise<void>; code: Code }

/**
 * Runs the real relay, consumer and verifier, and calls `script` before each period. Returns the minute in which each
 * alarm first fires on the resulting metrics.
 */
async function simulate(ms: number, script: (world: World, minute: number) => Promise<unknown>) {
  const shop = openWiredShop({ handler: { maxAttempts: 8 } })
  shop.fix()
  const { clock, queue, deadLetters } = shop
  const writtenAt = new Map<string, number>()
  const write: World['write'] = async (key, group) => {
    writtenAt.set(key, clock.now())
    await shop.write({ key, group })
  }
  const world: World = { shop, write, code: 'consumer' }

  /** Returns the number of failed invocations. */
  const invokeUntil = async (end: number): Promise<number> => {
    if (world.code === 'consumer') return shop.run(end - clock.now()).then(() => 0)
    await shop.relayPending()
    let errors = 0
    for (let batch = queue.receive(10); batch.length > 0; batch = queue.receive(10)) {
      if (world.code === 'broken') errors += 1
      if (world.code === 'wrong') for (const { handle = '' } of batch) queue.delete(handle)
    }
    shop.skip(end - clock.now())
    return errors
  }

  const start = clock.now()
  const periods: Periods[number][] = []
  const reports: Periods[number][] = []
  const fired: Record<string, number> = {}
  for (let at = 0; at < ms; at += PERIOD) {
    await script(world, at / MINUTE)
    const Errors = await invokeUntil(start + at + PERIOD)
    const check = { until: clock.now() + 9 * MINUTE, queueUrls: [queue.url] }
    if (at % (15 * MINUTE) === 0) reports.push(metricsOf(await runVerifier(shop.direct, check)))

    const { visible, invisible: inFlight } = queue.depth()
    const unfinished = [...writtenAt].filter(([key]) => visible + inFlight > 0 && !shop.done.includes(`pay ${key}`))
    periods.push({
      Errors,
      ApproximateAgeOfOldestMessage: Math.max(0, ...unfinished.map(([, since]) => (clock.now() - since) / 1000)),
      ApproximateNumberOfMessagesNotVisible: inFlight,
      NumberOfMessagesSent: deadLetters.depth().visible,
    })
    for (const name of [...firingOn(periods), ...firingOn(reports)]) fired[name] ??= at / MINUTE
  }
  return { fired, shop }
}

it('a healthy week with retries and deployments fires no alarm', async () => {
  expect(ALARMS).toHaveLength(7)
  const { fired, shop } = await simulate(7 * DAY + HOUR, async ({ shop, write }, minute) => {
    shop.handle = (run) => run.event.key?.startsWith('flaky') && run.ctx.attempt < 5 && fail(run)
    if (minute % 30 === 0) await write(`${minute % 120 === 0 ? 'flaky' : 'plain'}-${minute}`, `g${minute % 7}`)
    // Every second day adds a handler. A deployment that takes one away would be a rollback, which fires Unverified.
    const added = upTo(Math.floor((minute * MINUTE) / (2 * DAY))).map((n) => `mail-${n}`)
    if (minute % 240 === 5) shop.deploy({ names: ['pay', ...added] })
  })

  expect(shop.runs.length - shop.done.length).toBeGreaterThan(280)
  expect(fired).toEqual({})
})

it('a week of a worker that is many hours behind fires no alarm, and its end fires Unchecked', async () => {
  const world = openWiredWorkers()
  const { clock, system } = world
  const slow = world.handler('mail', async ({ data }, { attempt }) => {
    await clock.sleep(10 * MINUTE)
    if (Number(data) % 10 === 0 && attempt < 3) throw new Error('try again')
  })
  const start = () => world.start([slow], { concurrency: 1, leaseSeconds: 900, idleSeconds: 600 })
  const writeBurst = () =>
    world.write(
      ...Array.from({ length: 60 }, (_, data) => ({ data, ...(data % 2 === 0 && { group: `g${data % 6}` }) })),
    )
  const reports: Periods[number][] = []
  const watch = async (ms: number): Promise<readonly string[]> => {
    const fired = new Set<string>()
    for (const end = clock.now() + ms; clock.now() < end; await world.pass(15 * MINUTE)) {
      reports.push(metricsOf(await world.answered(runVerifier(system, { until: clock.now() + MINUTE, queueUrls: [] }))))
      for (const name of firingOn(reports)) fired.add(name)
    }
    return [...fired]
  }

  for (let day = 0; day < 7; day++) {
    const worker = start()
    await writeBurst()
    expect(await watch(8 * HOUR)).toEqual([])
    expect(world.waiting()).toBeGreaterThan(10)
    expect(await watch(16 * HOUR)).toEqual([])
    expect(world.waiting()).toBe(0)
    await worker.stop()
  }

  await writeBurst()
  expect(await watch(6 * HOUR)).toEqual([])
  expect(await watch(HOUR)).toEqual(['Unchecked'])
})

it.each(['is purged', 'is read by the wrong function'])(
  'Unverified fires within 30 hours if the queue %s',
  async (how) => {
    const { fired } = await simulate(31 * HOUR, async (world, minute) => {
      if (minute === 0) await world.write('before')
      if (minute !== 60) return
      await world.write('lost')
      await world.shop.relayPending()
      if (how === 'is purged') world.shop.queue.purge()
      else world.code = 'wrong'
    })
    expect(fired).toEqual({ Unverified: 24 * 60 })
  },
)

it('OldestMessage fires, and HandlerErrors does not, if Lambda cannot invoke the consumer', async () => {
  const { fired } = await simulate(HOUR, async (world, minute) => {
    world.code = 'nothing'
    await world.write(`order-${minute}`)
  })
  expect(fired).toEqual({ OldestMessage: 15 })
})

describe('HandlerErrors', () => {
  it.each([
    ['broken', { OldestMessage: 15, HandlerErrors: 150 }],
    ['consumer', { OldestMessage: 15 }],
  ] as const)(
    'reports only a broken deployment while a waiting event keeps OldestMessage on: %s',
    async (code, fired) => {
      const result = await simulate(4 * HOUR, async (world, minute) => {
        world.shop.handle = ({ event }) => event.key === 'waiting' && Promise.reject(retryLater({ seconds: 36_000 }))
        if (minute === 0) await world.write('waiting')
        if (minute !== 120) return
        world.code = code
        await world.write('next')
      })
      expect(result.fired).toEqual(fired)
    },
  )

  it('fires although the batches of three groups fail only every 30 minutes', async () => {
    const { fired } = await simulate(70 * MINUTE, async (world, minute) => {
      world.code = 'broken'
      for (let n = 0; n < 15; n++) await world.write(`${minute}-${n}`, `g${n % 3}`)
    })
    expect(fired).toMatchObject({ HandlerErrors: 30 })
  })

  const failingAt = (...minutes: number[]): Periods =>
    Array.from({ length: Math.max(...minutes) / 5 + 1 }, (_, n) => ({ Errors: Number(minutes.includes(n * 5)) }))

  it.each([5, 30, 90])('needs two failures within two visibility timeouts of %i minutes', (minutes) => {
    const alarm = consumerAlarm('HandlerErrors', { visibilityTimeout: Duration.minutes(minutes) })
    const failures = [
      failingAt(0),
      failingAt(0, minutes),
      failingAt(0, 2 * minutes + 5),
      failingAt(0, 2 * minutes + 10),
    ]
    expect(failures.map((periods) => goesOff(alarm, periods))).toEqual([false, true, true, false])
  })

  it.each([
    { minutes: 5, lateSeconds: 20 },
    { minutes: 30, lateSeconds: 0 },
    { minutes: 30, lateSeconds: 100 },
    { minutes: 90, lateSeconds: 20 },
    { minutes: 720, lateSeconds: 0 },
  ])('stays on while one group fails every $minutes minutes and $lateSeconds s', ({ minutes, lateSeconds }) => {
    const alarm = consumerAlarm('HandlerErrors', { visibilityTimeout: Duration.minutes(minutes) })
    const times = Array.from({ length: 17 }, (_, n) => 5 * Math.floor((n * (minutes + lateSeconds / 60)) / 5))
    const periods = [...failingAt(...times), ...Array(2 * minutes).fill({})]
    const states = periods.map((_, n) => goesOff(alarm, periods.slice(0, n + 1)))

    expect(states.filter((isOn, n) => isOn !== (states[n - 1] ?? false))).toEqual([true, false])
    // CloudWatch's limit for periods of 5 minutes.
    expect(alarm.EvaluationPeriods).toBeLessThanOrEqual(288)
  })

  it("needs only one failure if the queue's visibility timeout is unknown", () => {
    const stack = new Stack(createApp(), 'Imports')
    const imported = (name: string) => Queue.fromQueueArn(stack, name, `arn:aws:sqs:eu-west-1:111111111111:${name}`)
    const alarm = consumerAlarm('HandlerErrors', { queue: imported('own'), deadLetterQueue: imported('dead') })
    expect(goesOff(alarm, failingAt(0))).toBe(true)
  })
})
