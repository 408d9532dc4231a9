import { inspect } from 'node:util'
import { afterEach, expect, it, vi } from 'vitest'
import { type Consumer, createConsumer, on } from '../../../src/consumer/index.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'

afterEach(() => vi.unstubAllEnvs())

type Wrapper = (consumer: Consumer, ...given: Parameters<Consumer>) => Promise<unknown>
const returns: Wrapper = (consumer, event, context) => consumer(event, context)
const drops: Wrapper = async (...given) => void (await returns(...given))

/** A consumer whose handler fails once for each event from number 10 on. */
function open({ isOnLambda = true, isMapped = true } = {}) {
  if (isOnLambda) vi.stubEnv('AWS_LAMBDA_RUNTIME_API', '127.0.0.1:9')
  const handled: number[] = []
  const handler = on('order.placed', 'ship', ({ data }, { attempt }) => {
    const { n } = Object(data)
    if (n >= 10 && attempt === 1) throw new Error('not yet')
    handled.push(n)
  })
  const kit = createConsumerKit({ handlers: [handler] })
  const consumer = createConsumer(kit.options)
  /** Sends events of one group, invokes the wrapper, and serializes its result as the runtime does. */
  const invoke = async (wrapper: Wrapper, ...numbers: number[]) => {
    await kit.send(...numbers.map((n) => ({ group: `g${numbers}`, n })))
    return kit.invoke(10, async (event) => {
      const Records = event.Records.map((record) => ({ ...record, awsRegion: isMapped ? 'us-east-1' : undefined }))
      const context = { getRemainingTimeInMillis: () => 60_000, awsRequestId: kit.clock.id() }
      const result = await wrapper(consumer, { Records }, context)
      return JSON.parse(JSON.stringify(result ?? { batchItemFailures: [] }))
    })
  }
  const logged = () => kit.lines.filter(({ message }) => message.includes('did not reach Lambda'))
  return { kit, invoke, handled, logged }
}

it.each<[string, Wrapper]>([
  ['drops', drops],
  ['only logs', async (...given) => void inspect(await returns(...given))],
])('after the first invocation, no event is lost behind a wrapper that %s the response', async (_, wrapper) => {
  const { kit, invoke, handled, logged } = open()
  await invoke(wrapper, 1)
  await invoke(wrapper, 2)
  expect(logged()).toHaveLength(1)
  await expect(invoke(wrapper, 3, 10, 4)).rejects.toThrow(/^2 of 3 messages must stay.*return await consumer/)
  expect(kit.left()).toBe(3)
  // The finished message does not delay its group's retry until the function's timeout.
  await kit.clock.advance(10_000)
  await invoke(wrapper)
  expect(handled).toEqual([1, 2, 3, 10, 4])
  expect(kit.left()).toEqual(0)
  expect(logged().length).toEqual(1)
})

it.each<[string, Wrapper]>([
  ['returns the response', returns],
  ['copies the response', async (...given) => ({ ...Object(await returns(...given)) })],
  ['clones the response', async (...given) => structuredClone(await returns(...given))],
  ['freezes the response', async (...given) => Object.freeze(await returns(...given))],
  [
    'calls the consumer twice before it reads a response',
    async (consumer, { Records }, context) => {
      const first = await consumer({ Records: Records.slice(0, 1) }, { ...context })
      const second = await consumer({ Records: Records.slice(1) }, { ...context })
      return { batchItemFailures: [...first.batchItemFailures, ...second.batchItemFailures] }
    },
  ],
])('a wrapper that %s gets partial batch responses', async (_, wrapper) => {
  const { invoke, logged } = open()
  expect((await invoke(wrapper, 1, 10)).kept).toEqual(1)
  expect((await invoke(wrapper, 2, 11)).kept).toEqual(1)
  expect(logged()).toEqual([])
})

it('an invocation does not fail because a concurrent one has yet to return its response', async () => {
  const { invoke, logged } = open()
  const overlapping: Wrapper = async (consumer, { Records }, context) => {
    const responses = await Promise.all(
      Records.map((record) => consumer({ Records: [record] }, { ...context, ...{ awsRequestId: record.messageId } })),
    )
    return { batchItemFailures: responses.flatMap(({ batchItemFailures }) => batchItemFailures) }
  }
  expect((await invoke(overlapping, 10, 11)).kept).toEqual(2)
  expect(logged()).toEqual([])
})

it('the first read ends the guard, if a wrapper has thrown after the consumer returned', async () => {
  const { invoke, logged } = open()
  const throws: Wrapper = (...given) => drops(...given).then(() => Promise.reject(new Error('no flush')))
  await expect(invoke(throws, 1)).rejects.toThrow('no flush')
  await invoke(returns, 2)
  expect(logged()).toMatchObject([{ message: expect.stringMatching(/does not return it, or it threw or timed out/) }])
  expect((await invoke(expectsPlain, 10)).kept).toBe(1)
})

it("a wrapper's step after the consumer gets every message, although it threw in the first invocation", async () => {
  const { kit, invoke, handled } = open()
  const archived = new Set<number>()
  const archive = vi.fn((numbers: number[]) => {
    for (const n of numbers) archived.add(n)
  })
  archive.mockRejectedValueOnce(new Error('no archive'))
  const archives: Wrapper = async (consumer, event, context) => {
    const response = await consumer(event, context)
    await archive(event.Records.map(({ body }) => JSON.parse(body).data.n))
    return response
  }
  await expect(invoke(archives, 1)).rejects.toThrow('no archive')
  await expect(invoke(archives, 2, 10)).rejects.toThrow('must stay')
  await expect(invoke(archives, 3, 11)).rejects.toThrow('must stay')
  await kit.clock.advance(900_000)
  await invoke(archives)
  expect(archived).toEqual(new Set([1, 2, 3, 10, 11]))
  expect(handled).toEqual([1, 2, 3, 10, 11])
  expect(kit.left()).toEqual(0)
  expect((await invoke(archives, 4, 12)).kept).toBe(1)
})

it('a finished message that has come back many times is delayed, so that SQS does not move it to the DLQ', async () => {
  const { kit, invoke, handled } = open()
  const hundredthReceive: Wrapper = (consumer, { Records }, context) => {
    Object.assign(Records[0]?.attributes ?? {}, { ApproximateReceiveCount: '100' })
    return drops(consumer, { Records }, context)
  }
  await invoke(drops, 1)
  await kit.send({ group: 'finished', n: 2 })
  await expect(invoke(hundredthReceive, 10)).rejects.toThrow('1 of 2 messages must stay')
  await kit.clock.advance(10_000)
  await invoke(drops)
  expect(handled).toEqual([1, 2, 10])
  expect(kit.left()).toEqual(1)
  await kit.clock.advance(300_000)
  await invoke(drops)
  expect(handled).toEqual([1, 2, 10])
  expect(kit.left()).toEqual(0)
})

it('a watched response can be logged, compared and changed like a plain one', async () => {
  await open().invoke(async (...given) => {
    const response = await returns(...given)
    const plain = { batchItemFailures: [{ itemIdentifier: given[1].Records[0]?.messageId }] }
    expect(inspect(response)).toBe(inspect(plain))
    expect(response).toStrictEqual(plain)
    expect(JSON.stringify(Object.assign(Object(response), { batchItemFailures: [] }))).toBe('{"batchItemFailures":[]}')
  }, 10)
})

it.each([
  ["a user's test", { isOnLambda: false }],
  ['a custom poller on Lambda', { isMapped: false }],
])('%s gets plain responses, and may ignore them', async (_, where) => {
  const { invoke, logged } = open(where)
  for (const n of [1, 10, 11]) await invoke(async (...given) => void (await expectsPlain(...given)), n)
  expect(logged()).toEqual([])
})

async function expectsPlain(...given: Parameters<Wrapper>): Promise<unknown> {
  const response = await returns(...given)
  expect(Object.getOwnPropertyDescriptor(response, 'batchItemFailures')).toHaveProperty('value')
  return response
}
