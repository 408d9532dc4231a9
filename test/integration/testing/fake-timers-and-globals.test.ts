import { afterEach, describe, expect, it, vi } from 'vitest'
import { createConsumer, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { type LocalAws, startLocalAws, waitFor } from '../../../src/testing/index.ts'

afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllGlobals()
  vi.unstubAllEnvs()
})

const order = (data: unknown, more: object = {}) => ({ source: 'shop', type: 'order.placed', data, ...more })
const outboxOf = (aws: LocalAws) => createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })

describe('the test kit under fake timers', () => {
  it('shows the fake time to a handler that `runHandler` calls', async () => {
    vi.useFakeTimers({ now: Date.UTC(2031, 0) })
    await using aws = await startLocalAws({ tables: { days: ['day'] } })
    const ship = on('order.placed', 'ship', async (_, { commit }) => {
      const Put = { TableName: 'days', Item: { day: new Date().toISOString() } }
      await commit([{ Put: { ...Put, ConditionExpression: 'attribute_exists(nothing)' } }]).catch(() => {})
      await commit([{ Put }])
    })
    const { items } = await aws.runHandler(ship, { data: {} })
    expect(items).toMatchObject([{ Put: { Item: { day: '2031-01-01T00:00:00.000Z' } } }])
    await expect(
      aws.runHandler(
        on('t', 'fail', () => BigInt(0.5)),
        { data: {} },
      ),
    ).rejects.toThrow(RangeError)
  })

  it('retries a failed handler once the test advances the timers', async () => {
    await using aws = await startLocalAws()
    const queue = await aws.createQueue('shop', { deadLetter: true })
    vi.useFakeTimers()
    const attempts: number[] = []
    const fail = (_: unknown, { attempt }: { attempt: number }) => attempts.push(attempt) === 1 && BigInt(0.5)
    const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
    const handlers = [on('order.placed', 'ship', fail, { backoff: { firstSeconds: 600 } })]
    await aws.startRelay({ queue })
    const consumer = aws.startConsumer({ queue, name: 'shop', handlers, logger })
    await outboxOf(aws).transact({ events: [order(1)] })
    await waitFor(() => attempts.length === 1 && consumer.function.running() === 0)
    await expect(aws.idle({ timeoutMs: 100 })).rejects.toMatchObject({ code: 'TIMED_OUT' })
    vi.advanceTimersByTime(601_000)
    await aws.idle()
    expect(attempts).toEqual([1, 2])
  })
})

it.each([
  ['fake timers', () => vi.useFakeTimers()],
  ['a global `fetch` stub', () => vi.stubGlobal('fetch', async () => Response.json({}))],
])('the test kit still delivers events when a test installs %s', async (_, replace) => {
  for (const isEarly of [true, false]) {
    if (isEarly) replace()
    await using aws = await startLocalAws()
    for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)
    const handled: unknown[] = []
    const note = on('order.placed', 'note', ({ data }) => handled.push(data))
    await aws.deliverTo(createConsumer({ name: 'shop', handlers: [note] }))
    if (!isEarly) replace()
    await Promise.all([1, 2].map((n) => createOutbox().transact({ events: [order(n, { group: 'ann' })] })))
    await aws.idle()
    expect(handled).toEqual([1, 2])
    vi.useRealTimers()
    vi.unstubAllGlobals()
  }
})
