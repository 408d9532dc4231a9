import { afterEach, describe, expect, it } from 'vitest'
import { createManualClock, scaledClock } from '../../../../src/testing/clocks.ts'
import { createFunction, inProcess } from '../../../../src/testing/lambda/function.ts'
import { createQueueSource, type QueueSettings } from '../../../../src/testing/lambda/queue-source.ts'
import type { LambdaHandler, SqsEvent } from '../../../../src/testing/lambda-events.ts'
import { createQueueRegistry } from '../../../../src/testing/sqs/local-queue.ts'
import { waitFor } from '../../../../src/testing/wait.ts'

const VISIBILITY = 900_000

let end = async () => {}
afterEach(() => end())

type Options = QueueSettings & {
  readonly fifo?: boolean
  readonly maxReceiveCount?: number
  readonly concurrency?: number
}

/**
 * Starts an emulated queue, function and event source mapping. For each message, `send` uses the body's first character
 * as the message group, and `id-<body>` as the message id.
 */
function start(options: Options, handler: LambdaHandler<SqsEvent> = () => undefined) {
  const { fifo = true, maxReceiveCount = 1000, concurrency = 1000, ...settings } = options
  const clock = createManualClock()
  let body = ''
  const registry = createQueueRegistry({ ...clock, id: () => `id-${body}` })
  const suffix = fifo ? '.fifo' : ''
  const dead = registry.create(`dead${suffix}`)
  const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: dead.arn, maxReceiveCount })
  const queue = registry.create(`queue${suffix}`, { VisibilityTimeout: '900', RedrivePolicy })
  const batches: string[][] = []
  const recording: LambdaHandler<SqsEvent> = (event, context) => {
    batches.push(event.Records.map(({ body }) => body))
    return handler(event, context)
  }
  const target = createFunction({ timeoutMs: 60_000, concurrency }, { clock, runner: inProcess(recording, clock) })
  const source = createQueueSource(settings, { clock, queue, function: target, onActivity: () => {} })
  const send = (...bodies: string[]) => {
    for (body of bodies)
      queue.accept({ MessageBody: body, MessageGroupId: body.slice(0, 1), MessageDeduplicationId: body })
  }
  const left = () => queue.depth().visible + queue.depth().invisible
  end = async () => {
    const stopping = source.stop()
    // A handler may still be sleeping on the manual clock, so advance it to let `stop` finish.
    await clock.advance(10 * VISIBILITY)
    await stopping
  }
  return { clock, source, queue, dead, batches, send, left }
}

const failing = (...bodies: string[]) => ({
  batchItemFailures: bodies.map((body) => ({ itemIdentifier: `id-${body}` })),
})
const bad = () => {
  throw new Error('bad')
}
/**
 * Creates a handler that delegates each invocation to the next of `handlers`, and does nothing once they are used up.
 */
const inTurn = (...handlers: LambdaHandler<SqsEvent>[]): LambdaHandler<SqsEvent> => {
  return (event, context) => handlers.shift()?.(event, context)
}

describe('an emulated SQS event source mapping', () => {
  it('batches messages from several groups in FIFO order', async () => {
    const run = start({})
    run.send('a1', 'b1', 'a2', 'a3')
    await run.clock.advance(0)
    expect(run.batches).toEqual([['a1', 'a2', 'a3', 'b1']])
    expect(run.left()).toBe(0)
    expect(run.source.pending()).toEqual([])
  })

  it("delivers records in Lambda's SQS event format", async () => {
    const events: SqsEvent[] = []
    const run = start({}, (event) => void events.push(event))
    run.send('a1')
    await run.clock.advance(0)
    const attributes = {
      MessageGroupId: 'a',
      MessageDeduplicationId: 'a1',
      SequenceNumber: '00000000000000000001',
      ApproximateReceiveCount: '1',
      SentTimestamp: String(run.clock.now()),
    }
    const eventSourceARN = 'arn:aws:sqs:us-east-1:000000000000:queue.fifo'
    const record = { messageId: 'id-a1', body: 'a1', eventSource: 'aws:sqs', eventSourceARN, attributes }
    expect(events).toMatchObject([{ Records: [record] }])
  })

  it('never processes a message group in two batches concurrently', async () => {
    const run = start({ batchSize: 1 }, (_, context) => run.clock.sleep(context.getRemainingTimeInMillis() / 2))
    run.send('a1', 'a2', 'b1')
    await run.clock.advance(0)
    expect(run.batches).toEqual([['a1'], ['b1']])
    await run.clock.advance(30_000)
    expect(run.batches).toEqual([['a1'], ['b1'], ['a2']])
  })

  it('runs at most `maxConcurrency` batches at the same time', async () => {
    const run = start({ batchSize: 1, maxConcurrency: 2 }, () => run.clock.sleep(1000))
    run.send('a1', 'b1', 'c1')
    await run.clock.advance(0)
    expect(run.batches).toHaveLength(2)
    await run.clock.advance(1000)
    expect(run.batches).toHaveLength(3)
  })

  it('redelivers only the batch item failures, after their visibility timeout', async () => {
    const answer = inTurn(() => failing('a2', 'a3'))
    const run = start({ reportBatchItemFailures: true }, answer)
    run.send('a1', 'a2', 'a3', 'b1')
    await run.clock.advance(0)
    expect(run.left()).toBe(2)
    run.send('a4')
    await run.clock.advance(VISIBILITY - 1)
    expect(run.batches).toHaveLength(1)
    await run.clock.advance(1)
    expect(run.batches[1]).toEqual(['a2', 'a3', 'a4'])
    expect(run.left()).toBe(0)
  })

  it('redelivers the whole batch if the handler throws or times out', async () => {
    const never = () => new Promise(() => {})
    const run = start({}, inTurn(bad, never))
    run.send('a1', 'a2')
    await run.clock.advance(2 * VISIBILITY)
    expect(run.batches).toEqual(Array(3).fill(['a1', 'a2']))
    expect(run.source.function.counts()).toMatchObject({ error: 1, timeout: 1, ok: 1 })
    expect(run.left()).toBe(0)
  })

  it('redelivers a FIFO message whose visibility timeout expires while the handler is running', async () => {
    const outlive = ({ Records: [record] }: SqsEvent) => {
      run.queue.changeVisibility(record?.receiptHandle ?? '', 5000)
      return run.clock.sleep(20_000)
    }
    const run = start({}, inTurn(outlive))
    run.send('a1')
    await run.clock.advance(20_000)
    expect(run.batches).toEqual([['a1'], ['a1']])
    expect(run.left()).toBe(0)
  })

  it('unblocks a group by moving a message to the DLQ after maxReceiveCount', async () => {
    const run = start({ batchSize: 1, maxReceiveCount: 2 }, ({ Records }) => {
      if (Records.some(({ body }) => body === 'a1')) throw new Error('bad')
    })
    run.send('a1', 'a2')
    await run.clock.advance(2 * VISIBILITY)
    expect(run.batches).toEqual([['a1'], ['a1'], ['a2']])
    expect(run.left()).toEqual(0)
    const ids = { messageId: 'id-a1', groupId: 'a', deduplicationId: 'id-a1' }
    expect(run.dead.receive(10)).toMatchObject([{ ...ids, deadLetterSource: run.queue.arn }])
  })

  it('moves a message to the DLQ if the function stays throttled', async () => {
    const run = start({ concurrency: 0, maxReceiveCount: 2 })
    run.send('a1')
    await run.clock.advance(2 * VISIBILITY)
    expect(run.batches).toEqual([])
    expect(run.source.function.counts().throttled).toBeGreaterThan(100)
    expect(run.dead.depth().visible).toBe(1)
  })

  it('retries a briefly throttled batch without raising the receive count', async () => {
    const counts: string[] = []
    const run = start({ concurrency: 0 }, ({ Records }) => {
      counts.push(...Records.map(({ attributes }) => attributes.ApproximateReceiveCount))
    })
    run.send('a1')
    await run.clock.advance(10_000)
    run.source.function.setConcurrency(1)
    await run.clock.advance(1000)
    expect(counts).toEqual(['1'])
  })

  it('deletes filtered-out messages without passing them to the function', async () => {
    const run = start({ filter: { body: { type: ['wanted'] } } })
    run.send('{"type":"other"}', '{"type":"wanted"}')
    await run.clock.advance(0)
    expect(run.batches).toEqual([['{"type":"wanted"}']])
    expect(run.left()).toBe(0)
  })

  it('collects standard queue messages into one batch during the batching window', async () => {
    const run = start({ fifo: false, windowMs: 2000, reportBatchItemFailures: true }, () => failing('a1'))
    run.send('a1')
    await run.clock.advance(1000)
    run.send('a2')
    await run.clock.advance(1000)
    expect(run.batches).toEqual([['a1', 'a2']])
    expect(run.left()).toBe(1)
  })

  it('misses no message that becomes visible during a receive', async () => {
    // This clock advances 2,000 ms per real millisecond, so the message can become visible between any two statements
    // of the poller.
    const clock = scaledClock({ speed: 2000, origin: Date.now() })
    const queue = createQueueRegistry(clock).create('queue.fifo', { VisibilityTimeout: '43200' })
    let calls = 0
    const handler: LambdaHandler<SqsEvent> = ({ Records }) => {
      calls += 1
      if (calls === 100) return
      for (const { receiptHandle } of Records) queue.changeVisibility(receiptHandle, 1000)
      throw new Error('again')
    }
    const target = createFunction({ timeoutMs: 900_000 }, { clock, runner: inProcess(handler, clock) })
    const source = createQueueSource({}, { clock, queue, function: target, onActivity: () => {} })
    queue.accept({ MessageBody: 'x', MessageGroupId: 'g' })
    await waitFor(() => calls >= 100)
    await source.stop()
    expect(calls).toBe(100)
  })
})
