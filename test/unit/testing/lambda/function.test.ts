import type { SQSHandler } from 'aws-lambda'
import { describe, expect, it } from 'vitest'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import {
  createFunction,
  describeFailure,
  type FunctionOptions,
  inProcess,
} from '../../../../src/testing/lambda/function.ts'
import type { LambdaContext, LambdaHandler, SqsEvent } from '../../../../src/testing/lambda-events.ts'

function setup(handler: LambdaHandler<object>, options: FunctionOptions = {}) {
  const clock = createManualClock()
  return { clock, target: createFunction(options, { clock, runner: inProcess(handler, clock) }) }
}

const forever = () => new Promise(() => {})

describe('an emulated Lambda function', () => {
  it('passes the event and the response through JSON serialization', async () => {
    const event = { n: 1 }
    const { target } = setup((given: { n?: number }) => {
      given.n = 2
      return { when: new Date(0), gone: undefined }
    })
    expect(await target.invoke(event)).toEqual({ status: 'ok', response: { when: '1970-01-01T00:00:00.000Z' } })
    expect(event).toEqual({ n: 1 })
    expect(await setup(() => undefined).target.invoke({})).toEqual({ status: 'ok', response: null })
  })

  const circular: Record<string, unknown> = {}
  circular['self'] = circular

  it.each([
    ['a BigInt', { n: 1n }],
    ['a cycle', circular],
    ['a `toJSON` that throws', { toJSON: () => JSON.parse('{') }],
    ['no JSON form', () => {}],
  ])('rejects an event with %s, and keeps its concurrency slot free', async (_, event) => {
    const { target } = setup(() => 'done', { concurrency: 1 })
    await expect(target.invoke(event)).rejects.toThrow()

    expect(target.running()).toBe(0)
    expect(await target.invoke({})).toEqual({ status: 'ok', response: 'done' })
    expect(target.counts()).toMatchObject({ invoked: 1, ok: 1 })
  })

  it('runs a handler typed with @types/aws-lambda', async () => {
    const handler: SQSHandler = async (event, context) => {
      if (context.functionName !== 'stock' || event.Records.length !== 0) throw new Error('Not what was sent')
    }
    const clock = createManualClock()
    const target = createFunction({ name: 'stock' }, { clock, runner: inProcess<SqsEvent>(handler, clock) })
    expect(await target.invoke({ Records: [] })).toEqual({ status: 'ok', response: null })
  })

  it('times out when getRemainingTimeInMillis reaches 0', async () => {
    let left = () => Number.NaN
    const handler = (_: object, { getRemainingTimeInMillis }: LambdaContext) => {
      left = getRemainingTimeInMillis
      return forever()
    }
    const { clock, target } = setup(handler, { timeoutMs: 10_000 })
    const running = target.invoke({})
    await clock.advance(9999)
    expect(left()).toEqual(1)
    expect(target.running()).toEqual(1)
    await clock.advance(1)
    expect(await running).toEqual({ status: 'timeout' })
    await clock.advance(60_000)
    expect(left()).toBe(0)
    expect(target.running()).toBe(0)
    expect(clock.sleepers()).toBe(0)
  })

  it('returns the error that the handler throws', async () => {
    const { clock, target } = setup(() => {
      throw new TypeError('bad')
    })
    const outcome = await target.invoke({})
    expect(outcome).toMatchObject({ status: 'error', error: { message: 'bad' } })
    expect(describeFailure(outcome)).toBe('TypeError: bad')
    expect(clock.sleepers()).toBe(0)
  })

  it('throttles invocations above the concurrency limit', async () => {
    const { target } = setup(async () => 'fine', { concurrency: 2 })
    const outcomes = await Promise.all([1, 2, 3].map(() => target.invoke({})))
    expect(outcomes.map(({ status }) => status)).toEqual(['ok', 'ok', 'throttled'])
    target.setConcurrency(0)
    expect(await target.invoke({})).toEqual({ status: 'throttled' })
    expect(target.counts()).toEqual({ invoked: 2, ok: 2, error: 0, timeout: 0, throttled: 2 })
  })
})
