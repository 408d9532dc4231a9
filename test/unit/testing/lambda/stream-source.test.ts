import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { type Clock, systemClock } from '../../../../src/base/clock.ts'
import { createManualClock, scaledClock } from '../../../../src/testing/clocks.ts'
import { createFunction, inProcess } from '../../../../src/testing/lambda/function.ts'
import type { DiscardedRecords, StreamSettings } from '../../../../src/testing/lambda/stream-batches.ts'
import {
  createStreamSource,
  type RawStreamRecord,
  type StreamSource,
} from '../../../../src/testing/lambda/stream-source.ts'
import type { LambdaHandler, StreamEvent, StreamRecord } from '../../../../src/testing/lambda-events.ts'
import { waitFor, waitUntilIdle } from '../../../../src/testing/wait.ts'

const SPEED = 200

/** Moves by one step at a time, so a busy machine cannot make a test miss a batching window or a record's maximum age. */
function steppingClock(): Clock {
  const clock = createManualClock()
  let isRunning = true
  onTestFinished(() => {
    isRunning = false
  })
  void (async () => {
    while (isRunning) await systemClock.sleep(1).then(() => clock.advance(SPEED))
  })()
  return clock
}

let current: StreamSource | undefined
afterEach(async () => {
  await current?.stop()
  current = undefined
})

type Settings = StreamSettings & { clock?: Clock; timeoutMs?: number; read?: () => Promise<RawStreamRecord[]> }

/** Starts an emulated event source mapping on an in-memory stream, and records the item keys of each batch. */
function start(settings: Settings, handler: LambdaHandler<StreamEvent> = () => undefined) {
  const batches: string[][] = []
  const discarded: DiscardedRecords[] = []
  const stream: RawStreamRecord[] = []
  let sequence = 0
  let activity = 0
  const recording: LambdaHandler<StreamEvent> = (event, context) => {
    batches.push(event.Records.map(keyOf))
    return handler(event, context)
  }
  const { clock = steppingClock(), timeoutMs = 60_000, read = async () => stream.splice(0) } = settings
  const source = createStreamSource(
    { onFailure: (info) => discarded.push(info), ...settings },
    {
      clock,
      speed: SPEED,
      streamArn: 'arn:aws:dynamodb:us-east-1:000000000000:table/outbox/stream/now',
      reader: { read },
      function: createFunction({ timeoutMs }, { clock, runner: inProcess(recording, clock) }),
      onActivity: () => {
        activity += 1
      },
    },
  )
  current = source
  const push = (...keys: string[]) => {
    for (const key of keys) {
      const number = String(++sequence)
      const dynamodb = { Keys: { pk: { S: key } }, SequenceNumber: number }
      stream.push({ eventID: number, eventName: 'INSERT', dynamodb })
    }
  }
  const idle = () => waitUntilIdle({ sources: () => [source], activity: () => activity })
  return { clock, source, batches, discarded, push, idle }
}

const keyOf = ({ dynamodb }: StreamRecord) => (dynamodb.Keys['pk'] as { S: string }).S
const failing = (...records: readonly (StreamRecord | undefined)[]) => ({
  batchItemFailures: records.map((record) => ({ itemIdentifier: record?.dynamodb.SequenceNumber })),
})
/** Creates a handler that delegates its first invocation to `answer`, and succeeds on all later ones. */
const firstly = (answer: LambdaHandler<StreamEvent>): LambdaHandler<StreamEvent> => {
  let calls = 0
  return (event, context) => (++calls === 1 ? answer(event, context) : undefined)
}
/** A handler that fails for batches with this key. */
const failsFor =
  (key: string): LambdaHandler<StreamEvent> =>
  ({ Records }) => {
    if (Records.map(keyOf).includes(key)) throw new Error('cannot')
  }

describe('an emulated DynamoDB Streams event source mapping', () => {
  const done = () => undefined
  const faults = (records: StreamRecord[]) => {
    const kept = records.filter((record) => keyOf(record) !== 'b')
    return [...kept, ...kept.slice(0, 1)].reverse()
  }
  const partial = { reportBatchItemFailures: true }

  type Example = [title: string, Settings, LambdaHandler<StreamEvent>, batches: string, discarded?: string]
  it.each<Example>([
    ['delivers records in order, in batches of `batchSize`', { batchSize: 3 }, done, 'abc d'],
    [
      'skips records that do not match its filter',
      { filter: { dynamodb: { Keys: { pk: { S: ['b', 'd'] } } } } },
      done,
      'bd',
    ],
    [
      'resumes at the lowest sequence number among the batch item failures',
      partial,
      firstly(({ Records: [, b, , d] }) => failing(d, b)),
      'abcd bcd',
    ],
    ['ignores batch item failures by default', {}, ({ Records }) => failing(...Records), 'abcd'],
    [
      'retries a batch `maxRetries` times, and then discards it',
      { batchSize: 2, maxRetries: 2 },
      failsFor('b'),
      'ab ab ab cd',
      'ab',
    ],
    [
      'bisects a failing batch to find the bad record',
      { bisect: true, maxRetries: 1 },
      failsFor('c'),
      'abcd ab cd c c d',
      'c',
    ],
    ['retries a batch that timed out', { timeoutMs: 1000 }, firstly(() => new Promise(() => {})), 'abcd abcd'],
    [
      'retries from the failed record even if injected faults drop, repeat and shuffle records',
      { ...partial, faults },
      firstly(({ Records }) => failing(Records.find((record) => keyOf(record) === 'c'))),
      'adca dc',
    ],
  ])('%s', async (_, settings, handler, batches, discarded = '') => {
    const run = start(settings, handler)
    run.push('a', 'b', 'c', 'd')
    await run.idle()
    expect(run.batches.map((keys) => keys.join('')).join(' ')).toBe(batches)
    expect(run.discarded.flatMap(({ records }) => records.map(keyOf)).join('')).toBe(discarded)
    for (const { condition } of run.discarded) expect(condition).toBe('RetryAttemptsExhausted')
  })

  it("delivers records in Lambda's event format, with timestamps from the emulated clock", async () => {
    const records: StreamRecord[] = []
    const run = start({}, ({ Records }) => void records.push(...Records))
    const before = run.clock.now()
    run.push('a')
    await run.idle()
    expect(records).toMatchObject([
      {
        eventSource: 'aws:dynamodb',
        awsRegion: 'us-east-1',
        eventSourceARN: expect.stringContaining(':table/outbox/stream/'),
        dynamodb: { SequenceNumber: '000000000000000000001' },
      },
    ])
    expect((records[0]?.dynamodb.ApproximateCreationDateTime ?? 0) * 1000).toBeGreaterThanOrEqual(before - 1000)
  })

  it('collects records into one batch during the batching window', async () => {
    const run = start({ windowMs: 10_000 })
    run.push('a')
    await waitFor(() => run.source.pending().length > 0)
    run.push('b')
    await run.idle()
    expect(run.batches).toEqual([['a', 'b']])
  })

  it('retries a throttled batch without counting it against maxRetries', async () => {
    const run = start({ maxRetries: 0 })
    run.source.function.setConcurrency(0)
    run.push('a')
    await waitFor(() => run.source.function.counts().throttled >= 3)
    run.source.function.setConcurrency(1)
    await run.idle()
    expect(run.batches).toEqual([['a']])
    expect(run.discarded).toEqual([])
  })

  it('discards records that become too old while they are retried', async () => {
    const run = start({ maxAgeMs: 5000 }, failsFor('a'))
    run.push('a')
    await run.idle()
    expect(run.discarded.map(({ condition }) => condition)).toEqual(['MaximumRecordAgeExceeded'])
    expect(run.batches.length).toBeGreaterThan(1)
  })

  it('runs batches concurrently if the parallelization factor is above 1', async () => {
    let most = 0
    const run = start({ parallelization: 4, batchSize: 5 }, async () => {
      most = Math.max(most, run.source.function.running())
      await run.clock.sleep(500)
    })
    run.push(...Array.from({ length: 40 }, (_, n) => `item${n % 8}`))
    await run.idle()
    expect(run.batches.flat()).toHaveLength(40)
    expect(most).toBeGreaterThan(1)
  })

  it('does not report itself as idle while its stream reads fail', async () => {
    let broken = true
    const read = async (): Promise<RawStreamRecord[]> => {
      if (broken) throw new Error('stream is away')
      return []
    }
    const run = start({ read })
    await waitFor(() => run.source.pending().length > 0)
    expect(run.source.pending()).toEqual(['the stream of function, because reading it fails: Error: stream is away'])
    broken = false
    await run.idle()
    expect(run.source.pending()).toEqual([])
  })
})

it('the emulated event source mapping polls less often if stream reads are slow', async () => {
  const begun: number[] = []
  const read = async (): Promise<RawStreamRecord[]> => {
    begun.push(performance.now())
    await systemClock.sleep(20)
    return []
  }
  start({ read, clock: scaledClock({ speed: SPEED, origin: Date.now() }) })
  await waitFor(() => begun.length > 3)
  const gaps = begun.slice(1).map((at, n) => at - (begun[n] ?? at))
  // Allow some tolerance: each interval includes two timers, and each can fire a millisecond early.
  expect(Math.min(...gaps)).toBeGreaterThan(5 * 20 - 10)
})
