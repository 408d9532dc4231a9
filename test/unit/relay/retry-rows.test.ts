import { describe, expect, it, vi } from 'vitest'
import { keyOfRow, orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { arrivals, createFakeQueue, type FakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

type Message = { readonly body: string; readonly delaySeconds?: number }

/** A failing queue beside an idle one. */
function setUp() {
  const wakeUps: Message[] = []
  const handOvers: Message[] = []
  const sqs = { before: async (_: Message): Promise<unknown> => undefined }
  const into = (queue: Message[]) => (message: Message) => sqs.before(message).then(() => queue.push(message))
  let other!: FakeQueue
  const world = createRelayWorld({
    hints: { wakeUp: into(wakeUps), handOver: into(handOvers) },
    routes: (queue, clock) => {
      other = createFakeQueue('idle', clock)
      return [{ to: queue }, { type: 'idle', to: other }]
    },
  })
  world.queue.outage = 'RequestThrottled'
  const recover = async (ms = 2000): Promise<void> => {
    world.queue.outage = undefined
    await world.clock.advance(ms)
  }
  const timer = (key: string) => unorderedRow(key, { shard: 't#1', due: world.clock.now() })
  return { ...world, other, wakeUps, handOvers, sqs, recover, timer }
}

const refuse = (): Promise<never> => Promise.reject(new Error('refused'))

describe('after a fast failure, the relay', () => {
  it.each([
    ['without a group', unorderedRow('a')],
    ['in a group', orderedRow('g', 1)],
  ])('retries a row %s five times, and only then counts it as left to the sweeper', async (_, row) => {
    const { relay, relayRecords, wakeUps, handOvers, counts } = setUp()
    expect(await relay([row])).toEqual([])
    expect(wakeUps.map(({ delaySeconds }) => delaySeconds)).toEqual([2, 7, 18, 41, 88])
    for (const message of wakeUps.splice(0)) {
      expect(counts.get('leftToSweeper')).toBeUndefined()
      await relayRecords([message])
      await relayRecords(handOvers.splice(0))
    }
    expect(wakeUps).toEqual([])
    expect(counts.get('sendFailed')).toEqual(6)
    expect(counts.get('leftToSweeper')).toEqual(1)
  })

  it.each([
    ['without a group', unorderedRow('a')],
    ['in a group', orderedRow('g', 1)],
  ])("adds another program's row %s to the index, because all its retries could fail", async (_, { due, ...row }) => {
    const { relay, sweep, store, recover } = setUp()
    expect(await relay([row, unorderedRow('own')])).toEqual([])
    await recover(180_000)
    await sweep()
    expect(stateOf(store.get(keyOfRow(row)))).toBe('relayed')
  })

  it('reads the rows of a retry consistently', async () => {
    const { relay, relayRecords, wakeUps, store } = setUp()
    await relay([unorderedRow('a')])
    const readRows = vi.spyOn(store, 'readRows')
    await relayRecords(wakeUps.slice(0, 1))
    expect(readRows.mock.calls.map(([, , mode]) => mode)).toEqual(['consistent'])
  })

  it('queues no later retry if the first is refused, because Lambda may then retry the row', async () => {
    const { relay, wakeUps, sqs } = setUp()
    sqs.before = async ({ delaySeconds }) => delaySeconds === 2 && refuse()
    await relay([unorderedRow('a')])
    expect(wakeUps).toEqual([])
  })

  it('counts a group as left to the sweeper if its last retry cannot hand it over', async () => {
    const { relay, relayRecords, wakeUps, counts, recover, sqs } = setUp()
    await relay([orderedRow('g', 1)])
    await recover()
    sqs.before = refuse
    for (const message of wakeUps) await relayRecords([message])
    expect(counts.get('leftToSweeper')).toBe(1)
  })

  it('does not send a row if reading it has taken until the next retry is near', async () => {
    const { relay, relayRecords, wakeUps, store, queue, clock, recover } = setUp()
    await relay([unorderedRow('a')])
    await recover()
    const { readRows } = store
    vi.spyOn(store, 'readRows').mockImplementationOnce((...args) => clock.sleep(3000).then(() => readRows(...args)))
    await relayRecords(wakeUps.slice(0, 1))
    expect(queue.accepted).toEqual([])
  })

  it('does not hand over a group that the sweeper may send', async () => {
    const { relay, relayRecords, wakeUps, handOvers, recover } = setUp()
    await relay([orderedRow('g', 1)])
    await recover(116_000)
    await relayRecords(wakeUps.slice(-1))
    expect(handOvers).toEqual([])
  })

  it('forgets after 30 seconds that a group has failed', async () => {
    const { relay, relayRecords, wakeUps, handOvers, recover, deps } = setUp()
    await relay([orderedRow('g', 1)])
    await relayRecords(wakeUps.slice(0, 1))
    await relayRecords(handOvers)
    expect(deps.hints?.failedAt.size).toBe(1)
    await recover(31_000)
    await relayRecords(wakeUps.slice(0, 1))
    expect(deps.hints?.failedAt.size).toBe(0)
  })

  it('does not hand over a group while the breaker is open', async () => {
    const { relay, relayRecords, wakeUps, handOvers } = setUp()
    await relay(['a', 'b', 'c'].map((group) => orderedRow(group, 1)))
    await relayRecords(wakeUps.slice(0, 1))
    expect(wakeUps.length).toEqual(5)
    expect(handOvers).toEqual([])
  })

  it('marks a retried row while another row of the batch is still being sent', async () => {
    const { relay, relayRecords, wakeUps, store, other, clock, recover } = setUp()
    const row = unorderedRow('a')
    other.outage = 'RequestThrottled'
    await relay([row, unorderedRow('b', { type: 'idle' })])
    other.outage = undefined
    await recover()
    const states: unknown[] = []
    other.before = () => clock.sleep(200).then(() => void states.push(stateOf(store.get(keyOfRow(row)))))
    await relayRecords(wakeUps.slice(0, 1))
    expect(states).toEqual(['relayed'])
  })

  it('schedules no retry of a row that a hanging destination needs too', async () => {
    const { relay, wakeUps, other, clock } = setUp()
    other.before = () => clock.sleep(60_000)
    await relay([unorderedRow('a', { type: 'idle' })])
    expect(wakeUps).toEqual([])
  })

  it.each([
    [10, [41, 88]],
    [11, []],
  ])('as invocation %d of a chain, schedules the retries %j', async (hop, delays) => {
    const { relay, relayRecords, wakeUps, timer } = setUp()
    await relay([timer('a')])
    const body = JSON.stringify({ kind: 'wake-up', keys: [], retry: { hop: hop - 1, until: 0, isLast: false } })
    await relayRecords([...wakeUps.splice(0), { body }])
    expect(wakeUps.map(({ delaySeconds }) => delaySeconds)).toEqual(delays)
  })

  it('sends a row once if its retries arrive together or twice', async () => {
    const { relay, relayRecords, wakeUps, queue, recover } = setUp()
    await relay([unorderedRow('a')])
    await recover()
    await relayRecords([...wakeUps, ...wakeUps])
    await relayRecords(wakeUps)
    expect(queue.accepted).toHaveLength(1)
  })

  it("does not take a timer's second wake-up for a retry", async () => {
    const { relay, relayRecords, wakeUps, queue, recover, timer } = setUp()
    await relay([timer('a')])
    const first = wakeUps.splice(0)
    await relayRecords(first)
    await recover()
    await relayRecords(first)
    expect(queue.accepted).toHaveLength(0)
    await relayRecords(wakeUps.slice(0, 1))
    expect(queue.accepted).toHaveLength(1)
  })

  it.each([
    ['the next one may run beside it', 0, 7000],
    ['the sweeper may send the row', 4, 116_000],
  ])('drops a retry that is so late that %s', async (_, n, ms) => {
    const { relay, relayRecords, wakeUps, queue, recover } = setUp()
    await relay([unorderedRow('a')])
    await recover(ms)
    await relayRecords(wakeUps.slice(n, n + 1))
    expect(queue.accepted).toEqual([])
  })

  it('hands a group over, and does not send it itself if that fails', async () => {
    const { relay, relayRecords, wakeUps, handOvers, queue, recover, sqs } = setUp()
    await relay([1, 2, 3].map((n) => orderedRow('g', n)))
    await recover()
    await relayRecords(wakeUps.slice(0, 1))
    expect(handOvers.length).toEqual(1)
    expect(queue.accepted).toEqual([])
    sqs.before = refuse
    await relayRecords(wakeUps.slice(1, 2))
    expect(queue.accepted).toEqual([])
    await relayRecords(handOvers)
    expect(arrivals(queue, 'shop/g')).toEqual([1, 2, 3])
  })

  it('hands a group over with its next retry if SQS has refused one hand-over', async () => {
    const { relay, relayRecords, wakeUps, handOvers, queue, recover, sqs } = setUp()
    await relay([orderedRow('g', 1)])
    await recover()
    vi.spyOn(sqs, 'before').mockImplementationOnce(refuse)
    await relayRecords(wakeUps.slice(0, 1))
    await recover(5000)
    await relayRecords(wakeUps.slice(1, 2))
    await relayRecords(handOvers)
    expect(arrivals(queue, 'shop/g')).toEqual([1])
  })

  it("retries a group after SQS has refused a stream invocation's hand-over", async () => {
    const { relay, relayRecords, wakeUps, handOvers, queue, recover, sqs } = setUp()
    await relay([orderedRow('g', 1)])
    vi.spyOn(sqs, 'before').mockImplementationOnce(refuse)
    await relay([orderedRow('g', 2)])
    await recover()
    await relayRecords(wakeUps.filter(({ delaySeconds }) => delaySeconds === 2))
    await relayRecords(handOvers)
    expect(arrivals(queue, 'shop/g')).toEqual([1, 2])
  })

  it("still schedules other groups' retries after a retry's hand-over has timed out", async () => {
    const { relay, relayRecords, wakeUps, sqs } = setUp()
    await relay([orderedRow('g', 1)])
    vi.spyOn(sqs, 'before').mockImplementationOnce(() => new Promise(() => {}))
    await relayRecords(wakeUps.splice(0).slice(0, 1))
    await relay([orderedRow('h', 1)])
    expect(wakeUps).toHaveLength(5)
  })

  it.each([
    ['hands the next group over at once', 'was refused', refuse, 0, 1],
    ['pauses the hand-overs of retries', 'has timed out', () => new Promise(() => {}), 20_000, 0],
  ])("%s after a retry's hand-over %s", async (_does, _after, fail, laterMs, expected) => {
    const { relay, relayRecords, wakeUps, handOvers, sqs, clock } = setUp()
    await relay([orderedRow('g', 1)])
    await relay([orderedRow('h', 1)])
    const lastRetries = wakeUps.filter(({ delaySeconds }) => delaySeconds === 88)
    vi.spyOn(sqs, 'before').mockImplementationOnce(fail)
    await relayRecords(lastRetries.slice(0, 1))
    await clock.advance(laterMs)
    await relayRecords(lastRetries.slice(1))
    expect(handOvers).toHaveLength(expected)
  })

  it("does not send beside a group's retry if the sequence numbers have gaps", async () => {
    const { relay, handOvers, queue, recover, store } = setUp()
    store.put(relayedRow(orderedRow('g', 2)))
    await relay([orderedRow('g', 4)])
    await recover()
    await relay([orderedRow('g', 6)])
    expect(handOvers.length).toEqual(1)
    expect(queue.accepted).toEqual([])
  })

  it('leaves a row to its next retry if the table cannot be read', async () => {
    const { relay, relayRecords, wakeUps, store, recover } = setUp()
    const row = unorderedRow('a')
    await relay([row])
    await recover()
    store.fail('readRows')
    expect(await relayRecords(wakeUps.slice(0, 1))).toEqual([])
    store.fix()
    await relayRecords(wakeUps.slice(1, 2))
    expect(stateOf(store.get(keyOfRow(row)))).toBe('relayed')
  })

  it.each([
    ['fails', refuse, 6],
    ['hangs', () => new Promise(() => {}), 1],
  ])('still wakes up timers after the queuing of a retry %s', async (_, fault, messages) => {
    const { relay, wakeUps, sqs, timer, log } = setUp()
    sqs.before = fault
    await relay([unorderedRow('a')])
    expect(log.at(-1)?.fields).toMatchObject({ hint: 'retry' })
    sqs.before = async () => {}
    await relay([timer('b'), unorderedRow('c')])
    expect(wakeUps[0]?.delaySeconds).toEqual(0)
    expect(wakeUps.length).toEqual(messages)
  })
})

it.each([
  ['a slow error', 1600, 'destination keeps failing: paused'],
  ['a hang', 60_000, 'destination does not answer: paused for 30 seconds'],
])('after %s, the relay pauses for 30 seconds, and leaves the rows to the sweeper', async (_, ms, message) => {
  const { relay, wakeUps, queue, clock, log, counts } = setUp()
  queue.before = () => clock.sleep(ms)
  expect(await relay(['a', 'b', 'c'].map((key) => unorderedRow(key)))).toEqual([])
  const { length } = queue.requests
  await clock.advance(25_000)
  await relay([unorderedRow('d')])
  expect(wakeUps).toEqual([])
  expect(queue.requests.length).toEqual(length)
  expect(counts.get('leftToSweeper')).toEqual(4)
  expect(log[0]?.message).toBe(message)
})

it('timers get wake-ups again a second after SQS has refused one', async () => {
  const { relay, wakeUps, sqs, timer, clock } = setUp()
  sqs.before = refuse
  await relay([timer('a')])
  sqs.before = async () => {}
  await clock.advance(1000)
  await relay([timer('b')])
  expect(wakeUps).toHaveLength(1)
})

it('the sweeper schedules no retries', async () => {
  const { store, sweep, wakeUps, timer, clock, counts } = setUp()
  for (const row of [unorderedRow('a'), timer('b')]) store.put(row)
  await clock.advance(121_000)
  await sweep()
  expect(counts.get('sendFailed')).toEqual(2)
  expect(wakeUps).toEqual([])
})
