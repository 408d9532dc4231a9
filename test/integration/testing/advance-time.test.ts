import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { type Handler, on, retryLater } from '../../../src/consumer/index.ts'
import { createOutbox, type NewEvent } from '../../../src/index.ts'
import { type LocalAws, startLocalAws, waitFor } from '../../../src/testing/index.ts'
import { describeLaggingTimer } from '../../../src/testing/kit/local-time.ts'
import { describeTime } from '../../e2e/fit/app/time.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { silent } from '../../support/setups/pipeline.ts'

const RealDate = Date

const hoursAhead = (time = Date.now()): number => Math.abs(Math.round((time - RealDate.now()) / HOUR))
const event = { source: 'shop', type: 'due', data: {} }
const dueIn = (ms: number): NewEvent => ({ ...event, deliverAt: Date.now() + ms })
const write = (aws: LocalAws, ...events: NewEvent[]) =>
  createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }).transact({ events })
const recurring = (now: () => number): Handler =>
  on('due', 'run', (_, ctx) => ctx.commit([], { events: [{ ...event, deliverAt: now() + HOUR }] }), { emits: ['due'] })

async function start(...handlers: Handler[]): Promise<LocalAws> {
  const aws = await startLocalAws({ tables: { shop: ['pk'] } })
  onTestFinished(() => aws.stop())
  if (handlers.length > 0) await aws.deliverTo({ name: 'shop', handlers, logger: silent })
  return aws
}

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

describeTime({ describe, test: it, beforeAll, afterAll })

describe('advanceTime', () => {
  it('runs retries and timers in the order of their times', async () => {
    const runs: string[] = []
    const aws = await start(
      on(['due', 'busy'], 'run', ({ type }) => {
        if (runs.push(`${type} ${hoursAhead()}`) === 1) throw retryLater({ seconds: 7200 })
      }),
    )
    await write(aws, dueIn(5 * HOUR), dueIn(HOUR), { ...event, type: 'busy' })
    await aws.advanceTime(6 * HOUR)
    expect(runs).toEqual(['busy 0', 'due 1', 'busy 2', 'due 5'])
  })

  it('skips the waits of a rate limit', async () => {
    const run = vi.fn()
    const aws = await start(on('due', 'run', run, { rateLimit: { runs: 1, perSeconds: 3600 } }))
    await write(aws, event, event, event)
    await aws.advanceTime(HOUR / 2)
    expect(run).toHaveBeenCalledTimes(1)
    await aws.advanceTime(3 * HOUR)
    expect(run).toHaveBeenCalledTimes(3)
  })

  it('skips a batching window, and runs a near timer once beside a sweeper', async () => {
    const run = vi.fn()
    const aws = await start()
    const queue = await aws.createQueue('shop', { fifo: false, deadLetter: true })
    await aws.startRelay({ queue })
    aws.startConsumer({ queue, name: 'shop', handlers: [on('due', 'run', run)], mapping: { windowMs: 300_000 } })
    await write(aws, dueIn(60_000))
    await aws.startSweeper({ queue }).run()
    await aws.advanceTime(HOUR)
    expect(run).toHaveBeenCalledTimes(1)
  })

  it('never skips during an invocation, and does not advise skipping less if one does not end', async () => {
    const end = Promise.withResolvers<void>()
    const run = vi.fn(() => end.promise)
    const aws = await start(on('due', 'run', run))
    await write(aws, event)
    await waitFor(() => run.mock.calls.length > 0)
    const message = await aws.advanceTime(DAY, { timeoutMs: 100 }).catch(String)
    end.resolve()
    expect(message).toContain('advanced 0 of 86400000 ms in 0 steps')
    expect(message).toContain('1 invocations of consumer')
    expect(message).not.toContain('Advance less')
  })

  it('times out as a whole under a lasting retryLater, and idle names it', async () => {
    const aws = await start(on('due', 'run', () => Promise.reject(retryLater({ seconds: 600 }))))
    await write(aws, event)
    await aws.advanceTime(0)
    await expect(aws.idle({ timeoutMs: 1 })).rejects.toThrow('call aws.advanceTime(ms)')
    await expect(aws.advanceTime(365 * DAY, { timeoutMs: 500 })).rejects.toThrow(
      /after 500 ms\. It has advanced \d+ of \d+ ms in \d+ step.*The handler shop\/run/s,
    )
  })

  it('is not advised by idle for a handler that is only slow', async () => {
    const end = Promise.withResolvers<void>()
    const run = vi.fn(() => end.promise)
    const aws = await start(on('due', 'run', run))
    await write(aws, event)
    await waitFor(() => run.mock.calls.length > 0)
    const message = await aws.idle({ timeoutMs: 1 }).catch(String)
    end.resolve()
    expect(message).toContain('1 invocations of consumer')
    expect(message).not.toContain('advanceTime')
  })

  it('advises skipping less if its steps use up the timeout, and can be called again', async () => {
    let elapsed = 0
    const aws = await start(
      recurring(() => {
        elapsed += 100
        return Date.now()
      }),
    )
    await write(aws, dueIn(HOUR))
    vi.spyOn(performance, 'now').mockImplementation(() => elapsed)
    await expect(aws.advanceTime(DAY, { timeoutMs: 300 })).rejects.toThrow(/in 3 steps\. .* Advance less/)
    await aws.advanceTime(HOUR)
    expect(hoursAhead()).toBe(4)
  })

  it.each([
    ['a backlog', 0, true],
    ['many timers', HOUR, true],
    ['many retries', HOUR, false],
  ])('says whether events were still finishing at a timeout with %s', async (_, gap, finishes) => {
    let elapsed = 0
    const aws = await start(
      on('due', 'run', () => {
        elapsed += 100
        if (!finishes) throw retryLater({ seconds: 600 })
      }),
    )
    vi.spyOn(performance, 'now').mockImplementation(() => elapsed)
    const eventAt = (n: number): NewEvent => (gap === 0 ? { ...event, group: 'g' } : dueIn((n + 1) * gap))
    await write(aws, ...Array.from({ length: 30 }, (_, n) => eventAt(n)))
    const message = await aws.advanceTime(2 * DAY, { timeoutMs: 300 }).catch(String)
    expect(message).toContain('advanceTime timed out')
    expect(message?.includes('Events were still finishing, so raise timeoutMs')).toBe(finishes)
    expect(message).not.toContain('does not end')
  })

  it('says that events were still finishing if a handler has just returned in an unfinished batch', async () => {
    let elapsed = 0
    const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const slow = vi.fn(async () => {
      await first.promise
      elapsed = 400
    })
    const aws = await start(
      on('due', 'slow', slow),
      on('due', 'slower', () => second.promise),
    )
    // A wait with no time left ends only when the time has moved.
    vi.spyOn(performance, 'now').mockImplementation(() => (elapsed += 0.001))
    await write(aws, event)
    await waitFor(() => slow.mock.calls.length > 0)
    const advancing = aws.advanceTime(DAY, { timeoutMs: 300 }).catch(String)
    first.resolve()
    const message = await advancing
    second.resolve()
    expect(message).toContain('Events were still finishing')
  })

  it('blames a handler that does not end if the other events have finished long ago', async () => {
    let elapsed = 0
    const end = Promise.withResolvers<void>()
    const hang = vi.fn(() => end.promise)
    const aws = await start(
      on('due', 'run', () => {}),
      on('busy', 'hang', hang),
    )
    vi.spyOn(performance, 'now').mockImplementation(() => elapsed)
    await write(aws, event)
    await aws.idle()
    await write(aws, { ...event, type: 'busy' })
    await waitFor(() => hang.mock.calls.length > 0)
    const advancing = aws.advanceTime(DAY, { timeoutMs: 300 }).catch(String)
    elapsed = 400
    await aws.events()
    elapsed = 800
    const message = await advancing
    end.resolve()
    expect(message).toContain('Look for a handler that does not end')
  })

  it('skips past the retry of a consumer that has stopped', async () => {
    const aws = await start()
    const queue = await aws.createQueue('shop', { deadLetter: true })
    await aws.startRelay({ queue })
    const handlers = [on('due', 'run', () => Promise.reject(retryLater({ seconds: 600 })))]
    const consumer = aws.startConsumer({ queue, name: 'shop', handlers, logger: silent })
    await write(aws, event)
    await aws.advanceTime(0)
    await consumer.stop()
    await aws.advanceTime(HOUR)
    expect(hoursAhead()).toBe(1)
  })

  it('adds up concurrent calls', async () => {
    const aws = await start(recurring(() => Date.now()))
    await write(aws, dueIn(HOUR))
    await Promise.all([aws.advanceTime(2 * HOUR), aws.advanceTime(HOUR)])
    expect(hoursAhead()).toBe(3)
    expect(await aws.events()).toHaveLength(4)
  })

  it('rejects when the kit stops, and leaves Date alone from then on', async () => {
    const aws = await start(recurring(() => Date.now()))
    await write(aws, dueIn(HOUR))
    const advancing = aws.advanceTime(365 * DAY).catch(String)
    await waitFor(() => hoursAhead() > 0)
    await aws.stop()
    expect(await advancing).toContain('needs a running test kit')
    await expect(aws.advanceTime(1)).rejects.toMatchObject({ code: 'INVALID_USE' })
    expect(Date).toBe(RealDate)
  })

  it('rejects bad input before it touches Date', async () => {
    const aws = await start()
    for (const ms of [-1, 0.5, Number.NaN, Date.now(), '5', undefined])
      await expect(aws.advanceTime(ms as number)).rejects.toThrow('from 0 to ten years')
    for (const options of [{ timeout: 1 }, { timeoutMs: Number.NaN }, 5])
      await expect(aws.advanceTime(1, options as object)).rejects.toMatchObject({ code: 'INVALID_SETTING' })
    expect(Date).toBe(RealDate)
  })

  it('rejects speed', async () => {
    await using aws = await startLocalAws({ speed: 2 })
    await expect(aws.advanceTime(1)).rejects.toMatchObject({ code: 'INVALID_USE' })
  })

  it('needs a relay for a timer only if something was started', async () => {
    const aws = await start()
    await write(aws, dueIn(HOUR))
    await aws.advanceTime(DAY)
    await aws.startRelay({ handler: async () => {} })
    await expect(aws.advanceTime(DAY)).rejects.toThrow('advanceTime needs to know where')
  })

  it('does not make the SDK repeat a failed condition', async () => {
    const aws = await start()
    await aws.advanceTime(DAY)
    const put = { TableName: 'shop', Item: { pk: { S: 'a' } }, ConditionExpression: 'attribute_exists(pk)' }
    await expect(aws.dynamo.send(new PutItemCommand(put))).rejects.toMatchObject({ $metadata: { attempts: 1 } })
    // The SDK reads its variable once for each process, so an app's own client needs a new one.
    const app = `const { now } = Date
      Date.now = () => now() + ${DAY}
      const { DynamoDB } = require('@aws-sdk/client-dynamodb')
      new DynamoDB().putItem(${JSON.stringify(put)}).catch((error) => console.log(error.name, error.$metadata.attempts))`
    const { stdout } = await promisify(execFile)(process.execPath, ['-e', app], { env: aws.env })
    expect(stdout.trim()).toBe('ConditionalCheckFailedException 1')
  })

  it('does not make new stream records look old', async () => {
    const aws = await start()
    const handler = vi.fn(async () => {})
    await aws.connectStream({ handler, maxAgeMs: HOUR })
    await aws.advanceTime(DAY)
    await write(aws, event)
    await aws.idle()
    expect(handler).toHaveBeenCalledTimes(1)
  })
})

describe('the shifted Date', () => {
  it('behaves like Date until the kit stops', async () => {
    const aws = await start()
    const before = new Date()
    await aws.advanceTime(DAY)
    class Deadline extends Date {}
    const { now } = Date
    const first = now()
    await waitFor(() => now() > first)
    for (const time of [now(), Date.parse(new Date().toJSON()), +new Deadline(), Date.parse(Date()), aws.clock.now()])
      expect(hoursAhead(time)).toBe(24)
    expect(before).toBeInstanceOf(Date)
    expect(new Date()).toBeInstanceOf(RealDate)
    expect(new Date().constructor).toBe(Date)
    expect(Date.toString()).toBe(RealDate.toString())
    expect(new Deadline()).toBeInstanceOf(Deadline)
    expect(new Date(0).getTime()).toBe(Date.UTC(1970))
    await aws.stop()
    expect(Date).toBe(RealDate)
    expect(before.constructor).toBe(RealDate)
    expect(hoursAhead(now())).toBe(0)
  })

  it('is shared by two kits, until both have stopped', async () => {
    const [first, second] = [await start(), await start()]
    await Promise.all([first.advanceTime(HOUR), second.advanceTime(HOUR)])
    await first.stop()
    expect(hoursAhead(second.clock.now())).toBe(2)
    await second.stop()
    expect(Date).toBe(RealDate)
  })

  it("does not move while another kit's advanceTime waits for a handler", async () => {
    const end = Promise.withResolvers<void>()
    const [first, second] = [await start(on('due', 'run', () => end.promise)), await start()]
    await write(first, event)
    const advancing = first.advanceTime(HOUR)
    const message = await second.advanceTime(DAY, { timeoutMs: 1 }).catch(String)
    end.resolve()
    await advancing
    expect(message).toMatch('another call of advanceTime')
    expect(hoursAhead()).toBe(1)
  })

  it('lets a sleep end after fake timers have ended and time has gone back', async () => {
    const aws = await start()
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + DAY, shouldAdvanceTime: true })
    await aws.advanceTime(DAY)
    const sleep = aws.clock.sleep(20)
    vi.useRealTimers()
    await aws.advanceTime(HOUR)
    await sleep
    expect(hoursAhead()).toBe(1)
    await aws.stop()
    expect(Date).toBe(RealDate)
  })
})

describe('skipToNextEvent', () => {
  it('moves Date after a call of advanceTime', async () => {
    const aws = await start(on('due', 'run', () => {}))
    await aws.advanceTime(0)
    await write(aws, dueIn(DAY))
    await aws.skipToNextEvent()
    await aws.advanceTime(HOUR)
    expect(hoursAhead()).toBe(25)
    expect(hoursAhead(aws.clock.now())).toBe(25)
  })

  it('otherwise leaves Date behind, and warns once of a handler that schedules by it', async () => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
    const remind = on('due', 'run', (_, ctx) => ctx.commit([], { events: [{ ...dueIn(HOUR), type: 'next' }] }), {
      emits: ['next'],
    })
    const aws = await start(
      remind,
      on('next', 'next', () => {}),
    )
    await write(aws, dueIn(DAY), dueIn(2 * DAY))
    await aws.skipToNextEvent()
    await aws.skipToNextEvent()
    expect(Date).toBe(RealDate)
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/shop\/run .*advanceTime/)]])
    await expect(aws.advanceTime(1)).rejects.toMatchObject({ code: 'INVALID_USE' })
  })

  it.each([
    ['before Date.now()', -HOUR],
    ['within a minute of aws.clock', DAY - 30_000],
  ])('is not blamed for a time %s', (_, ms) => {
    const sent = { items: [], events: [dueIn(ms)], cancels: [] }
    expect(describeLaggingTimer('shop/run', sent, Date.now() + DAY)).toBeUndefined()
  })

  it('lets a handler schedule by aws.clock, without a warning', async () => {
    const warn = vi.spyOn(console, 'warn')
    const aws: LocalAws = await start(recurring(() => aws.clock.now()))
    await write(aws, dueIn(364 * DAY + 23 * HOUR))
    await aws.skipToNextEvent()
    await aws.skipToNextEvent()
    expect(await aws.events()).toHaveLength(3)
    expect(warn).not.toHaveBeenCalled()
  })
})
