import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { inProcess } from '../../../src/testing/lambda/function.ts'
import { fault } from '../../../src/testing/sqs/sqs-rules.ts'
import { createConsumerKit, type KitOptions, type TestEvent } from '../../support/setups/consumer-kit.ts'

type Script = { readonly ms?: number; readonly fails?: boolean }

const event = (group: string | undefined, n: number, script: Script = {}): TestEvent => ({
  ...(group === undefined ? {} : { group }),
  n,
  data: { name: `${group ?? 'k'}${n}`, ...script },
})
const SLOW = event('a', 1, { ms: 20_000 })

function setUp(options: Omit<KitOptions, 'handlers'> = {}) {
  const started: string[] = []
  const handler = on('order.placed', 'h', async ({ data }, { attempt }) => {
    const { name, ms, fails } = data as Script & { name: string }
    started.push(name)
    if (ms !== undefined) await kit.clock.sleep(ms)
    if (fails && attempt === 1) throw new Error('no')
  })
  const kit: ReturnType<typeof createConsumerKit> = createConsumerKit({ handlers: [handler], ...options })
  return {
    ...kit,
    started,
    /**
     * Sends these events and starts an invocation. The returned `end` advances the clock and waits for the invocation's
     * result.
     */
    begin: async (events: readonly TestEvent[], consumer = kit.consumer) => {
      await kit.send(...events)
      const invoked = kit.invoke(10, consumer)
      return { end: () => kit.pass(29_000).then(() => invoked) }
    },
    asked: (action: string) => kit.sqs.requests.filter((request) => request.action === action).length,
  }
}

describe('while one slow group holds up an SQS batch,', () => {
  it('a group that has finished gets its next event without waiting for the batch', async () => {
    const kit = setUp()
    const batch = await kit.begin([SLOW, event('b', 1), event('c', 1)])
    await kit.send(event('a', 2), event('b', 2))
    await kit.pass(1500)
    expect(await kit.invoke()).toMatchObject({ received: 1, kept: 0 })
    expect(kit.started).toEqual(['a1', 'b1', 'c1', 'b2'])
    expect(await batch.end()).toMatchObject({ received: 3, kept: 0 })
    await kit.drain()
    expect(kit.started.slice(4)).toEqual(['a2'])
    expect(kit.left()).toEqual(0)
    expect(kit.asked('DeleteMessageBatch')).toEqual(1)
  })

  it.each([
    ['a custom poller does not delete finished messages early', {}, true, 0],
    [
      'a custom poller on Lambda does not delete finished messages early',
      { AWS_LAMBDA_RUNTIME_API: '127.0.0.1:9' },
      false,
      0,
    ],
    [
      "Lambda's event source mapping deletes finished messages early",
      { AWS_LAMBDA_RUNTIME_API: '127.0.0.1:9' },
      true,
      1,
    ],
  ])('a consumer called by %s', async (_, env, isWhole, deletes) => {
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
    onTestFinished(() => void vi.unstubAllEnvs())
    const kit = setUp()
    const batch = await kit.begin([SLOW, event('b', 1)], ({ Records }, { getRemainingTimeInMillis }) =>
      kit.consumer(
        { Records: Records.map((record) => (isWhole ? record : ({ ...record, awsRegion: undefined } as never))) },
        { getRemainingTimeInMillis },
      ),
    )
    expect(await batch.end()).toMatchObject({ received: 2, kept: 0 })
    expect(kit.left()).toEqual(0)
    expect(kit.asked('DeleteMessageBatch')).toEqual(deletes)
  })

  it("a consumer in the test kit's emulated Lambda deletes finished messages early", async () => {
    const kit = setUp()
    const invoke = await inProcess(kit.consumer, kit.clock).prepare()
    const batch = await kit.begin([SLOW, event('b', 1)], (event, { getRemainingTimeInMillis }) => {
      const deadline = kit.clock.now() + getRemainingTimeInMillis()
      return invoke({ event, deadline } as never) as never
    })
    await batch.end()
    expect(kit.asked('DeleteMessageBatch')).toBe(1)
  })

  it('a failed event in another group is retried after the normal backoff', async () => {
    const kit = setUp()
    const batch = await kit.begin([SLOW, event('b', 1), event('b', 2, { fails: true }), event('b', 3)])
    await kit.send(event('b', 4))
    await kit.pass(4000)
    expect(await kit.invoke()).toMatchObject({ received: 0 })
    await kit.pass(3000)
    expect(await kit.invoke()).toMatchObject({ received: 3, kept: 0 })
    expect(kit.started).toEqual(['a1', 'b1', 'b2', 'b2', 'b3', 'b4'])
    const asked = kit.asked('ChangeMessageVisibilityBatch')
    expect(await batch.end()).toMatchObject({ kept: 2 })
    expect(kit.left()).toEqual(0)
    expect(kit.asked('ChangeMessageVisibilityBatch')).toEqual(asked)
  })

  it("another group's messages are not deleted until all of them have finished", async () => {
    const kit = setUp()
    const batch = await kit.begin([SLOW, event('b', 1), event('b', 2, { ms: 5000 })])
    await kit.pass(4000)
    expect(kit.left()).toBe(3)
    await kit.pass(2000)
    expect(kit.left()).toBe(1)
    await batch.end()
  })

  it.each([
    ['finished', {}, 'c2'],
    ['failed', { fails: true }, 'c1'],
  ])('another slow group stops waiting for the batch once its own event has %s', async (_, script, next) => {
    const kit = setUp()
    const batch = await kit.begin([SLOW, event('b', 1), event('c', 1, { ms: 3000, ...script })])
    await kit.send(event('c', 2))
    await kit.pass(2000)
    expect(kit.asked('DeleteMessageBatch')).toBe(1)
    await kit.pass(9000)
    const later = kit.invoke(1)
    await kit.pass(4000)
    expect((await later).received).toEqual(1)
    expect(kit.started.at(-1)).toEqual(next)
    await batch.end()
  })

  it('a failed request to delete finished messages is logged once and retried', async () => {
    let isDown = true
    const failRequest = (action: string) =>
      isDown && action === 'DeleteMessageBatch' ? fault('InternalError', 'try again', false) : undefined
    const kit = setUp({ sqs: { failRequest } })
    const batch = await kit.begin([SLOW, event('b', 1)])
    await kit.pass(4000)
    expect(kit.left()).toEqual(2)
    expect(kit.lines.map(({ fields }) => fields)).toEqual([{ messages: 1 }])
    isDown = false
    await kit.pass(11_000)
    expect(kit.left()).toBe(1)
    expect(await batch.end()).toMatchObject({ kept: 0 })
  })

  it('a failed request to change a visibility timeout is retried when the batch ends', async () => {
    let isDown = false
    const kit = setUp({ sqs: { failRequest: () => (isDown ? fault('InternalError', 'try again', false) : undefined) } })
    const batch = await kit.begin([SLOW, event('b', 1, { fails: true })])
    await kit.pass(500)
    isDown = true
    await kit.pass(19_000)
    isDown = false
    await kit.pass(1500)
    expect(await kit.invoke()).toMatchObject({ received: 1, kept: 0 })
    expect(await batch.end()).toMatchObject({ kept: 1 })
  })

  it.each([
    ['never returns', { deleteMessages: () => new Promise<never>(() => {}) }],
    ['throws', { deleteMessages: () => Promise.reject(new Error('no')) }],
    ['is not implemented by a custom queue adapter', {}],
  ])('the batch still completes if the call to delete finished messages %s', async (_, deleting) => {
    const kit = setUp()
    const { setVisibility, deadLetter } = kit.options.queue
    const consumer = kit.consumerWith({ queue: { setVisibility, deadLetter, ...deleting } })
    const batch = await kit.begin([SLOW, event('b', 1)], consumer)
    expect(await batch.end()).toMatchObject({ received: 2, kept: 0 })
    expect(kit.left()).toBe(0)
  })

  it('the consumer stops deleting finished messages just before the Lambda timeout', async () => {
    const kit = setUp()
    const batch = await kit.begin([event('a', 1, { ms: 31_000 }), event('b', 1, { ms: 29_500 })])
    await kit.pass(30_500)
    await batch.end()
    expect(kit.asked('DeleteMessageBatch')).toBe(0)
  })
})

it.each<[string, TestEvent[], string?]>([
  ['a fast batch', [event('a', 1, { ms: 800 }), event('b', 1)]],
  ['a batch whose slow groups finish together', [event('a', 1, { ms: 2000 }), event('b', 1, { ms: 2000 })]],
  ['a batch of ungrouped events', [event(undefined, 1, { ms: 20_000 }), event(undefined, 2)]],
  ['a batch from a standard queue', [SLOW, event('b', 1)], 'queue'],
])(
  'the consumer does not delete finished messages before the end of %s',
  async (_, events, queueName = 'queue.fifo') => {
    const kit = setUp({ sqs: { queueName } })
    const batch = await kit.begin(events)
    await kit.pass(1000)
    expect(await batch.end()).toMatchObject({ received: 2, kept: 0 })
    expect(kit.asked('DeleteMessageBatch')).toEqual(0)
    expect(kit.asked('ChangeMessageVisibilityBatch')).toEqual(1)
  },
)
