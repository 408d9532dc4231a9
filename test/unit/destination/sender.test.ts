import { describe, expect, it } from 'vitest'
import type { MetricKey } from '../../../src/base/telemetry.ts'
import { createTimeBudget } from '../../../src/base/time-budget.ts'
import { createBreaker } from '../../../src/destination/breaker.ts'
import type { OutgoingMessage } from '../../../src/destination/destinations.ts'
import { createSender } from '../../../src/destination/sender.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'
import { proves } from '../../support/project/cases.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { driven } from '../../support/setups/relay-world.ts'

const message = (n: number | string, groupId = `g${n}`, body = '{}'): OutgoingMessage => ({
  deduplicationId: `d${n}`,
  groupId,
  body,
})

function setUp(remainingMs = 120_000) {
  const clock = createManualClock()
  const queue = createFakeQueue('q', clock)
  const counts = new Map<MetricKey, number>()
  const telemetry = {
    count: (metric: MetricKey, value = 1) => void counts.set(metric, (counts.get(metric) ?? 0) + value),
  }
  const silent = () => {}
  const logger = { info: silent, warn: silent, error: silent }
  const sender = createSender({
    publisher: queue,
    breaker: createBreaker(clock),
    clock,
    budget: createTimeBudget(clock, remainingMs),
    telemetry,
    logger,
  })
  const sendAll = (messages: readonly OutgoingMessage[], notAfter = Number.POSITIVE_INFINITY) =>
    driven(clock, Promise.all(messages.map((one) => sender.send(one, notAfter))))
  return { clock, queue, sender, sendAll, counts }
}

describe("the relay's batch sender", () => {
  it('sends full batches, with at most ten requests in flight', async () => {
    const { queue, sendAll } = setUp()
    await sendAll(Array.from({ length: 205 }, (_, n) => message(n)))
    expect(queue.requests.map((request) => request.length)).toEqual([...Array(20).fill(10), 5])
    expect(queue.concurrent()).toBe(10)
  })

  it("starts a new request where a batch would exceed the destination's size limit", async () => {
    const { queue, sendAll } = setUp()
    const half = 'x'.repeat(queue.maxBytes / 2)
    const outcomes = await sendAll([half, half, half, `${half}x`].map((body, n) => message(n, `g${n}`, body)))
    expect(queue.requests.map((request) => request.length)).toEqual([2, 1, 1])
    expect(outcomes).toEqual(Array(4).fill({ status: 'accepted' }))
  })

  it("hides the credentials in a URL of a publisher's reason", async () => {
    const { queue, sendAll } = setUp()
    queue.fails = () => 'POST /hook?token=abc: Timeout'
    expect(await sendAll([message(0)])).toEqual([{ status: 'failed', reason: 'POST /hook?token=[hidden]: Timeout' }])
  })

  it('keeps batches full when many groups each send one message at a time', async () => {
    const { queue, sender, clock } = setUp()
    const lane = async (group: string) => {
      for (let n = 0; n < 7; n += 1) await sender.send(message(`${group}${n}`, group), Number.POSITIVE_INFINITY)
    }
    await driven(clock, Promise.all(Array.from({ length: 20 }, (_, n) => lane(`g${n}`))))
    expect(queue.requests.map((request) => request.length)).toEqual(Array(14).fill(10))
  })

  it(
    'sends the messages of a group one after the other, even if all are ready',
    proves('group-never-overtaken'),
    async () => {
      const { queue, sendAll } = setUp()
      await sendAll(Array.from({ length: 5 }, (_, n) => message(n, 'same')))
      expect(queue.requests.map((request) => request.map(({ deduplicationId }) => deduplicationId))).toEqual([
        ['d0'],
        ['d1'],
        ['d2'],
        ['d3'],
        ['d4'],
      ])
    },
  )

  it("tries a failing message three times before sending the group's next message", async () => {
    const { queue, sendAll, counts } = setUp()
    queue.fails = ({ deduplicationId }) => (deduplicationId === 'd0' ? 'InternalError' : undefined)
    expect(await sendAll([message(0, 'same'), message(1, 'same'), message(2)])).toEqual([
      { status: 'failed', reason: 'InternalError' },
      { status: 'accepted' },
      { status: 'accepted' },
    ])
    expect(queue.requests.map((request) => request.map(({ deduplicationId }) => deduplicationId))).toEqual([
      ['d0', 'd2'],
      ['d0'],
      ['d0'],
      ['d1'],
    ])
    expect(counts).toEqual(
      new Map([
        ['sent', 2],
        ['sendFailed', 1],
      ]),
    )
  })

  it('returns a failure instead of throwing if the publisher throws or hangs', async () => {
    const { queue, sendAll } = setUp()
    const { publish } = queue
    const answers = [
      async () => Promise.reject(Object.assign(new Error('x'), { name: 'Odd' })),
      async () => [],
      async () => new Promise<never>(() => {}),
    ]
    Object.assign(queue, {
      publish: async (...given: Parameters<typeof publish>) => (answers.shift() ?? publish)(...given),
    })
    expect(await sendAll([message(0)])).toEqual([{ status: 'failed', reason: 'TimeoutError' }])
  })

  it('aborts a request that times out', async () => {
    const { queue, sendAll } = setUp()
    const reasons: unknown[] = []
    queue.before = (_, signal) =>
      new Promise((__, reject) => signal?.addEventListener('abort', () => reject(reasons.push(signal.reason))))
    await sendAll([message(0)])
    expect(reasons).toMatchObject([{ name: 'TimeoutError' }, { name: 'TimeoutError' }])
  })

  it('probes a failing destination with one request every 30 seconds', async () => {
    const { queue, sendAll, sender, clock } = setUp()
    queue.outage = 'AccessDenied'
    const outcomes = await sendAll(Array.from({ length: 500 }, (_, n) => message(n)))
    expect(outcomes.filter(({ status }) => status === 'unsent').length).toBeGreaterThan(300)
    expect(sender.paused()).toEqual(true)
    expect(sender.answered()).toEqual(false)
    expect(await sendAll([message(1)])).toEqual([{ status: 'unsent', reason: 'paused' }])
    const many = Array.from({ length: 50 }, (_, n) => message(1000 + n))
    const { length } = queue.requests
    await clock.advance(30_000)
    await sendAll(many)
    expect(queue.requests.slice(length).map((request) => request.length)).toEqual([10])
    queue.outage = undefined
    await clock.advance(30_000)
    expect(new Set((await sendAll(many)).map(({ status }) => status))).toEqual(new Set(['accepted']))
  })

  it('does not let a message that the circuit breaker stops wait for a probe', async () => {
    const { queue, sendAll, sender, clock } = setUp()
    queue.outage = 'AccessDenied'
    await sendAll(Array.from({ length: 50 }, (_, n) => message(n)))
    queue.outage = undefined
    queue.before = () => clock.sleep(1000)
    const probe = sender.send(message('probe'), Number.POSITIVE_INFINITY, 'another class')
    await clock.advance(20)
    expect(await sendAll([message('stopped')])).toEqual([{ status: 'unsent', reason: 'paused' }])
    expect(await driven(clock, probe)).toEqual({ status: 'accepted' })
  })

  it('opens the circuit breaker if a previously healthy destination starts failing', async () => {
    const { queue, sendAll, sender } = setUp()
    await sendAll([message(0)])
    queue.outage = 'AccessDenied'
    await sendAll(Array.from({ length: 50 }, (_, n) => message(n + 1)))
    expect(sender.paused()).toEqual(true)
    expect(sender.answered()).toEqual(true)
  })

  it('does not open the circuit breaker for a single message that keeps failing', async () => {
    const { queue, sendAll, sender } = setUp()
    queue.fails = ({ deduplicationId }) => (deduplicationId === 'dbad' ? 'SomethingNew' : undefined)
    for (let n = 0; n < 5; n += 1) await sendAll([message('bad')])
    expect(sender.paused()).toBe(false)
    expect(await sendAll([message(1)])).toEqual([{ status: 'accepted' }])
  })

  it('does not send a message after its deadline or when the invocation runs out of time', async () => {
    const { queue, sendAll, clock } = setUp(10_000)
    expect(await sendAll([message(0)], clock.now() - 1)).toEqual([{ status: 'unsent', reason: 'stale' }])
    await clock.advance(8_000)
    expect(await sendAll([message(1)])).toEqual([{ status: 'unsent', reason: 'time' }])
    expect(queue.requests).toEqual([])
  })

  it('does not retry a permanently rejected message', async () => {
    const { queue, sendAll, counts } = setUp()
    queue.refuses = () => 'too long'
    expect(await sendAll([message(0)])).toEqual([{ status: 'refused', reason: 'too long' }])
    expect(queue.requests).toHaveLength(1)
    expect(counts.get('refused')).toBe(1)
  })
})
