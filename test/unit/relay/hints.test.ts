import { describe, expect, it, vi } from 'vitest'
import { createSqsHints } from '../../../src/relay/index.ts'
import { keyOfRow, orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { arrivals } from '../../support/services/fake-queue.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => from + n)
const rows = (from: number, to: number, more = {}) => range(from, to).map((n) => orderedRow('g', n, more))

function withHints(refuses = false) {
  const sent: { body: string; delaySeconds?: number; groupId?: string }[] = []
  const send = async (message: (typeof sent)[number]) => {
    sent.push(message)
    if (refuses) throw Object.assign(new Error(message.body), { name: 'AccessDenied' })
  }
  const world = createRelayWorld({ hints: { handOver: send, wakeUp: send } })
  const timer = (key: string, inMs: number, more = {}) =>
    unorderedRow(key, { due: world.clock.now() + inMs, shard: 't#3', ...more })
  return { ...world, sent, timer, deliver: () => world.relayRecords(sent.splice(0, 1)) }
}

describe('a burst of events in one group', () => {
  it('is handed off to other relay invocations through an internal SQS queue', async () => {
    const world = withHints()
    await world.relay(rows(1, 25))
    await world.relay([...rows(26, 51), unorderedRow('other')])
    await world.relay(rows(52, 53))
    expect(world.queue.accepted.length).toEqual(26)
    expect(world.sent.length).toEqual(2)
    await world.deliver()
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 51))
    await world.deliver()
    await world.relay(rows(54, 54))
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 54))
    expect(world.queue.accepted.length).toEqual(55)
    expect(world.sent.length).toEqual(0)
    expect(world.counts.get('leftToSweeper')).toEqual(undefined)
  })

  it('is delivered in order even with a long non-ASCII group name', async () => {
    const world = withHints()
    const row = (n: number) => orderedRow('客 "7"'.repeat(60), n * 10)
    await world.relay(range(1, 30).map(row))
    await world.relay([row(31)])
    expect(world.sent.map(({ groupId }) => groupId)).toEqual(Array(2).fill(expect.stringMatching(/^\w{64}$/)))
    await world.relayRecords(world.sent.toReversed())
    expect(world.queue.accepted.map(({ body }) => body)).toEqual(range(1, 31).map((n) => row(n)['body']?.S))
  })

  it('is sent by the sweeper if the hand-off to another relay invocation is lost', async () => {
    const world = withHints()
    await world.relay(rows(1, 40))
    await world.clock.advance(121_000)
    await world.sweep()
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 40))
  })

  it('is sent by the current relay invocation if IAM denies the hand-off to another', async () => {
    const world = withHints(true)
    await world.relay(rows(1, 40))
    await world.relay(rows(41, 80))
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 80))
    expect(world.counts.get('hintFailed')).toBe(1)
    expect(world.log.map(({ fields }) => fields)).toEqual([{ hint: 'hand-over', reason: 'AccessDenied' }])
  })

  it('is offered to another relay invocation again a second after SQS has refused that', async () => {
    const world = withHints(true)
    await world.relay(rows(1, 40))
    await world.clock.advance(1000)
    await world.relay(rows(41, 80))
    expect(world.sent).toHaveLength(2)
  })

  it('does not wait for SQS again 20 seconds after a hand-over has timed out', async () => {
    const handOver = vi.fn(() => new Promise(() => {}))
    const world = createRelayWorld({ hints: { handOver } })
    await world.relay(rows(1, 40))
    await world.clock.advance(20_000)
    await world.relay(rows(41, 80))
    expect(handOver).toHaveBeenCalledOnce()
  })

  it("is sent after the group's older unsent events if IAM denies the hand-off to another relay invocation", async () => {
    const world = withHints(true)
    for (const row of rows(1, 2)) world.store.put(row)
    await world.relay(rows(3, 4))
    expect(world.sent.length).toEqual(1)
    expect(arrivals(world.queue, 'shop/g')).toEqual(range(1, 4))
  })

  it('is not handed off to another relay invocation if its rows are missing from the GSI', async () => {
    // The sweeper could not find these rows if the hand-off were lost.
    const world = withHints()
    await world.relay(rows(1, 40, { extra: { due: undefined, v: undefined } }))
    expect(world.queue.accepted.length).toEqual(40)
    expect(world.sent.length).toEqual(0)
  })

  it('is skipped by the sweeper for five seconds after the relay sends part of it', async () => {
    const world = withHints()
    await world.relay(rows(1, 30, { due: 1 }))
    await world.relay(rows(31, 60, { due: 1 }))
    await world.deliver()
    expect(await world.sweep()).toMatchObject({ pending: 30, relayed: 0 })
    await world.clock.advance(5_000)
    expect(await world.sweep()).toMatchObject({ relayed: 30 })
  })

  it('is sent across two sweeps without duplicates if the first sweep runs out of time', async () => {
    const world = withHints()
    for (const row of rows(1, 1500, { due: 1 })) world.store.put(row)
    world.queue.before = () => world.clock.sleep(40)
    const begun = world.clock.now()
    expect(await world.sweep({ remainingMs: 75_000 })).toMatchObject({ timeIsUp: true })
    await world.clock.advance(begun + 60_000 - world.clock.now())
    await world.sweep()
    expect(world.queue.accepted).toHaveLength(1500)
  })
})

describe('a timer', () => {
  it('shares one delayed SQS message with other timers due in the same second', async () => {
    const world = withHints()
    const { timer } = world
    await world.relay([
      timer('a', 4100),
      timer('b', 5000),
      timer('c', 9000),
      timer('far', 71_000),
      timer('x', 1, { region: 'eu-west-1' }),
    ])
    expect(world.sent.map(({ delaySeconds }) => delaySeconds)).toEqual([5, 9])
    await world.clock.advance(5000)
    await world.deliver()
    expect(world.counts.get('relayed')).toEqual(2)
    expect(world.sent.length).toEqual(1)
  })

  it('fires on time through a delayed SQS message that the sweeper sends', async () => {
    const world = withHints()
    for (const n of range(1, 250)) world.store.put(world.timer(`k${n}`, 40_000))
    const begun = world.clock.now()
    expect(await world.sweep()).not.toHaveProperty('overdueTimerMs')
    expect(world.clock.now() - begun).toBeLessThan(1000)
    await world.clock.advance(40_000)
    await world.relayRecords([...world.sent, ...world.sent])
    expect(world.queue.accepted).toHaveLength(250)
    expect(world.store.calls.get('fire')).toBeLessThanOrEqual(15)
  })

  it('is fired by the sweeper itself if IAM denies sending the delayed SQS message', async () => {
    const world = withHints(true)
    world.store.put(world.timer('a', 40_000))
    expect(await world.sweep()).toMatchObject({ relayed: 1 })
  })

  it('never fires early or after cancellation', async () => {
    const world = withHints()
    const [soon, canceled] = [world.timer('soon', 800), world.timer('canceled', 0)]
    await world.relay([soon, canceled, world.timer('later', 30_000)])
    world.store.put({ ...relayedRow(canceled), canceled: { S: 'call' } })
    const times: number[] = []
    world.queue.before = async () => times.push(world.clock.now())
    await world.relayRecords(world.sent)
    expect(world.queue.accepted.map(({ body }) => body)).toEqual([soon['body']?.S])
    expect(times[0]).toBeGreaterThanOrEqual(Number(soon['due']?.N))
  })

  it.each([
    ['fire it', 'fire'],
    ['read its outbox row', 'readRows'],
  ] as const)('is reported as overdue while the sweeper cannot %s', async (_, method) => {
    const world = withHints()
    world.store.put(world.timer('a', -3_600_000))
    world.store.fail(method)
    expect(await world.sweep()).toMatchObject({ relayed: 0, overdueTimerMs: 3_600_000 })
    expect(world.counts.get('overdueTimerMs')).toBe(3_600_000)
    expect(world.counts.get('oldestPendingMs')).toBe(3_600_000)
    world.store.fix()
    await world.sweep()
    world.store.put(world.timer('elsewhere', -3_600_000, { region: 'eu-west-1' }))
    expect(await world.sweep()).not.toHaveProperty('overdueTimerMs')
  })

  it('becomes a dead letter if its outbox row has no `region` attribute', async () => {
    const world = withHints()
    const row = world.timer('a', -5000, { extra: { region: undefined } })
    world.store.put(row)
    await world.sweep()
    expect(stateOf(world.store.get(keyOfRow(row)))).toBe('dead')
  })
})

it('the relay drops malformed messages from its internal SQS queues without logging their bodies', async () => {
  const world = withHints()
  const bodies = [
    'secret',
    'null',
    '{"kind":"wake-up","keys":[null]}',
    '{"kind":"hand-over","pk":"G#s/g","sequences":["1"]}',
  ]
  expect(await world.relayRecords(bodies.map((body) => ({ body })))).toEqual([])
  expect(world.log.map(({ fields }) => fields)).toEqual([{ messages: 4 }])
})

it.each([
  ['a standard queue as `handOverQueueUrl`', { handOverQueueUrl: 'http://127.0.0.1/0/q' }, /FIFO queue/],
  ['a FIFO queue as `wakeUpQueueUrl`', { wakeUpQueueUrl: 'http://127.0.0.1/0/q.fifo' }, /standard queue/],
  ['an unknown option', { queueUrl: 'http://127.0.0.1/0/q' }, /queueUrl/],
])("createSqsHints, which configures the relay's internal queues, rejects %s", (_, options, message) => {
  const client = { send: () => {}, config: { serviceId: 'SQS' } } as never
  expect(() => createSqsHints({ client, ...options })).toThrow(message)
})
