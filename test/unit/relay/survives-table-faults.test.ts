import { describe, expect, it } from 'vitest'
import type { RowImage } from '../../../src/table/read-row.ts'
import type { RowStore } from '../../../src/table/row-store.ts'
import { keyOfRow, orderedRow, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { arrivals, createFakeQueue, type FakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld, numbered, type RelayWorld, records } from '../../support/setups/relay-world.ts'

const rows = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, n) => orderedRow('g', from + n))
const DOWN = new Error('the table does not answer')

type Hint = { body: string; deduplicationId?: string }

function withHints() {
  const hints = { sent: [] as Hint[], refuses: false, hangs: false }
  const send = async (hint: Hint): Promise<void> => {
    if (hints.refuses) throw new Error('refused')
    if (hints.hangs) await new Promise(() => {})
    hints.sent.push(hint)
  }
  const world = createRelayWorld({ hints: { handOver: send, wakeUp: send } })
  const timer = (key: string, inMs: number) => unorderedRow(key, { due: world.clock.now() + inMs, shard: 't#3' })
  return { ...world, hints, timer, deliver: () => world.relayRecords(hints.sent.splice(0)) }
}

/** Intercepts the calls to one method of the store. Returns a function that restores the original method. */
function around(
  { store }: RelayWorld,
  method: keyof RowStore,
  wrap: (call: () => Promise<unknown>, input: never) => Promise<unknown>,
) {
  const real = store[method] as (...given: never[]) => Promise<unknown>
  Object.assign(store, { [method]: (...given: never[]) => wrap(() => real(...given), given[0] as never) })
  return (): void => void Object.assign(store, { [method]: real })
}

const sweepLater = async (world: RelayWorld): Promise<void> => {
  await world.clock.advance(125_000)
  await world.sweep()
}

describe('a timer', () => {
  it.each<[string, (row: RowImage) => RowImage]>([
    ['canceled', (row) => ({ ...relayedRow(row), canceled: { S: 'call' } })],
    [
      'replaced by a later event with the same key',
      (row) => ({ ...row, id: { S: 'another' }, due: { N: '1800000000000' } }),
    ],
  ])('sends no event if, just before firing, it is %s', async (_, change) => {
    const world = withHints()
    const timer = world.timer('a', 0)
    await world.relay([timer, world.timer('beside', 0)])
    around(world, 'fire', (call) => {
      world.store.put(change(timer))
      return call()
    })
    await world.deliver()
    expect(world.queue.accepted.length).toEqual(1)
    expect(world.store.get(keyOfRow(timer))).toEqual(change(timer))
  })
})

describe('the sweeper', () => {
  const statements = (answer: 'failed' | 'busy') => (world: RelayWorld) =>
    around(world, 'fire', (call) => {
      world.store.disturbMarks(answer)
      return call()
    })

  it.each<[string, (world: RelayWorld) => () => void]>([
    ['the relay fails to read the timer', (world) => around(world, 'readRows', () => Promise.reject(DOWN))],
    ["the relay's request to fire the timer fails", (world) => around(world, 'fire', () => Promise.reject(DOWN))],
    ["the relay's PartiQL statement to fire the timer fails", statements('failed')],
    ["the relay's attempts to fire the timer hit transaction conflicts", statements('busy')],
    [
      "the relay fires the timer but loses DynamoDB's response",
      (world) => around(world, 'fire', (call) => call().then(() => Promise.reject(DOWN))),
    ],
  ])('delivers a due timer exactly once after %s', async (_, disturb) => {
    const world = withHints()
    await world.relay([world.timer('a', 0)])
    const end = disturb(world)
    expect(await world.deliver()).toEqual([])
    expect(world.queue.accepted).toEqual([])
    end()
    await sweepLater(world)
    expect(world.queue.accepted).toHaveLength(1)
  })
})

describe("the relay's SQS messages to itself", () => {
  it('are suspended for 30 seconds after a timeout, but only on the queue that failed', async () => {
    const world = withHints()
    world.hints.hangs = true
    await world.relay([world.timer('a', 60_000)])
    world.hints.hangs = false
    await world.clock.advance(29_000)
    await world.relay([world.timer('b', 60_000), ...rows(1, 26)])
    await world.clock.advance(1000)
    await world.relay([world.timer('c', 60_000)])
    expect(world.hints.sent.map(({ body }) => body)).toEqual([
      expect.stringContaining('hand-over'),
      expect.stringContaining('K#shop/c'),
    ])
  })

  it('cause no duplicate events when delivered twice', async () => {
    const world = withHints()
    await world.relay(rows(1, 26))
    await world.relay(rows(27, 27))
    const sent = [...world.hints.sent]
    expect(new Set(sent.map(({ deduplicationId }) => deduplicationId)).size).toBe(2)
    await world.deliver()
    await world.relayRecords(sent)
    expect(world.queue.accepted.length).toEqual(27)
    expect(world.hints.sent).toEqual([])
  })

  it('are not retried after a failed table read, which leaves the events to the sweeper', async () => {
    const world = withHints()
    await world.relay(rows(1, 26))
    world.store.fail('readGroup')
    expect(await world.deliver()).toEqual([])
    expect(world.hints.sent).toEqual([])
    expect(world.counts.get('leftToSweeper')).toEqual(26)
    world.store.fix()
    await sweepLater(world)
    expect(world.queue.accepted).toHaveLength(26)
  })
})

describe("the relay keeps a group's order", () => {
  it('even if it cannot read whether an earlier event was sent', async () => {
    const world = createRelayWorld()
    world.store.put(orderedRow('g', 1))
    world.store.fail('readRows')
    await world.relay(rows(2, 2))
    expect(arrivals(world.queue, 'shop/g')).toEqual([1, 2])
  })

  it('even if the read that checks a gap in the sequence numbers fails', async () => {
    const world = createRelayWorld()
    for (const row of rows(1, 2)) world.store.put(row)
    world.store.tear(keyOfRow(orderedRow('g', 1)), 10_000)
    world.store.fail('readBefore')
    expect(await world.relayRecords(records(rows(2, 2)))).toEqual([numbered(1)])
    expect(world.queue.accepted).toEqual([])
  })

  it("even if the query for the group's earlier unsent events fails", async () => {
    const world = createRelayWorld()
    for (const row of rows(1, 4)) world.store.put(row)
    around(world, 'readGroup', (call, { descending }: { descending?: boolean }) =>
      descending ? Promise.reject(DOWN) : call(),
    )
    expect(await world.relay(rows(5, 5))).toEqual([numbered(1)])
    expect(world.queue.accepted).toEqual([])
  })
})

describe('a relay with two destination queues', () => {
  function withTwo() {
    let other = undefined as unknown as FakeQueue
    const world = createRelayWorld({
      routes: (queue, clock) => {
        other = createFakeQueue('other', clock)
        return [{ to: queue }, { to: other }]
      },
    })
    return { ...world, other }
  }

  it('does not resend an event to one queue if the other queue rejects it and dead-lettering fails', async () => {
    const world = withTwo()
    world.other.refuses = () => 'no'
    world.store.fail('deadLetter')
    await world.relay(rows(1, 1))
    world.store.fix()
    await sweepLater(world)
    expect(world.queue.accepted.length).toEqual(1)
    expect(stateOf(world.store.get(keyOfRow(orderedRow('g', 1))))).toEqual('dead')
  })

  it.each([
    ['both queues are up', undefined],
    ['one queue is down', 'down'],
  ])('stores no rejection reason for an event that `forget` has just erased, while %s', async (_, outage) => {
    const world = withTwo()
    const { body: _body, ...erased } = orderedRow('g', 1)
    world.other.outage = outage
    world.queue.refuses = () => {
      world.store.put({ ...erased, forgotten: { N: '1' } })
      return 'secret'
    }
    await world.relay(rows(1, 1))
    expect(JSON.stringify(world.store.all())).not.toContain('secret')
    await sweepLater(world)
    expect(stateOf(world.store.get(keyOfRow(erased)))).toBe('relayed')
  })
})

describe('a sweeper run', () => {
  const shard = (start: string) => (call: () => Promise<unknown>, range: { shard: string }) =>
    range.shard.startsWith(start) ? Promise.reject(DOWN) : call()

  it.each<[string, keyof RowStore, Parameters<typeof around>[2], number]>([
    ['the GSI shards of unsent events', 'readIndex', shard('p#'), 0],
    ['the GSI shards of timers', 'readIndex', shard('t#'), 2],
    ["a group's outbox rows", 'readGroup', () => Promise.reject(DOWN), 1],
    ['a single outbox row', 'readRows', () => Promise.reject(DOWN), 1],
  ])('sends what it can and then throws if it cannot read %s', async (_, method, wrap, sent) => {
    const world = createRelayWorld()
    for (const row of [orderedRow('g', 1, { due: 1 }), unorderedRow('k', { due: 1 })]) world.store.put(row)
    around(world, method, wrap)
    await expect(world.sweep()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    expect(world.queue.accepted.length).toEqual(sent)
    expect(world.store.all().length).toEqual(2)
  })
})

describe('when global table replication overwrites an outbox row,', () => {
  const ours = orderedRow('g', 1)
  const theirs = orderedRow('g', 1, { region: 'eu-west-1', extra: { id: { S: 'theirs' } } })
  const change = (OldImage: RowImage) => [
    { eventName: 'MODIFY', dynamodb: { OldImage, NewImage: theirs, SequenceNumber: '7' } },
  ]

  it('the relay does not mark the replicated row as relayed', async () => {
    const world = createRelayWorld()
    world.queue.before = async () => world.store.put(theirs)
    await world.relay([ours])
    expect(world.store.all()).toEqual([theirs])
  })

  it('the relay reports a batch item failure until it can restore the overwritten event', async () => {
    const world = createRelayWorld()
    world.store.fail('restore')
    expect(await world.relayRecords(change(ours))).toEqual(['7'])
    expect(world.counts.get('replacedRows')).toEqual(1)
    world.store.fix()
    for (const _ of [1, 2]) {
      expect(await world.relayRecords(change(ours))).toEqual([])
      await sweepLater(world)
    }
    expect(world.queue.accepted).toHaveLength(1)
  })

  it.each([
    ['relayed', relayedRow(ours)],
    ['erased by `forget`', { ...ours, forgotten: { N: '1' } }],
  ])('the relay does not restore an event that was already %s', async (_, old) => {
    const world = createRelayWorld()
    expect(await world.relayRecords(change(old))).toEqual([])
    expect(world.store.all()).toEqual([])
  })
})
