import { describe, expect, it } from 'vitest'
import { createSendState, relayRows } from '../../../src/dispatch/relay-rows.ts'
import { beginRun } from '../../../src/relay/run.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { HOUR } from '../../support/durations.ts'
import { eventId } from '../../support/identity.ts'
import { deadRow, keyOfRow, orderedRow, REGION, relayedRow, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld, driven, numbered, records } from '../../support/setups/relay-world.ts'

describe('for events without a group, the relay', () => {
  it('sends 1,000 events in 100 full batches, ten batches at a time', async () => {
    const world = createRelayWorld()
    const rows = Array.from({ length: 1000 }, (_, n) => unorderedRow(`order-${n}`))
    expect(await world.relay(rows)).toEqual([])
    expect(world.queue.requests.map((request) => request.length)).toEqual(Array(100).fill(10))
    expect(world.queue.concurrent()).toBe(10)
    expect(world.store.calls.get('markRelayed')).toBe(40)
    expect(world.store.calls.get('readRows')).toBeUndefined()
    expect(world.store.all().every((row) => stateOf(row) === 'relayed')).toBe(true)
    expect(world.counts.get('relayed')).toBe(1000)
    expect(world.counts.get('sent')).toBe(1000)
  })

  it('ignores every stream record except the INSERT of a pending row', proves('not-an-insert'), async () => {
    const world = createRelayWorld()
    const image = unorderedRow('a') as never
    const relayed = relayedRow(unorderedRow('b')) as never
    const dead = deadRow(unorderedRow('c')) as never
    const others = unorderedRow('d', { shard: 'w#shop#0' }) as never
    const failures = await world.relayRecords([
      streamRecord({ eventName: 'MODIFY', newImage: image }),
      streamRecord({ eventName: 'REMOVE', oldImage: image }),
      streamRecord({ eventName: 'REMOVE', oldImage: image, ttl: true }),
      streamRecord({ eventName: 'MODIFY', newImage: image, oldImage: image }),
      streamRecord({ newImage: relayed }),
      streamRecord({ newImage: dead }),
      streamRecord({ newImage: others }),
      streamRecord({ newImage: { pk: { S: 'H#sweeper' }, sk: { S: 'us-east-1' }, at: { N: '1' } } }),
      streamRecord({ newImage: { pk: { S: 'x' }, sk: { S: 'y' }, data: { B: 'AAAA' } } }),
    ] as never)
    expect(failures).toEqual([])
    expect(world.queue.requests).toEqual([])
  })

  it("sends another Region's events only if configured to take over that Region", async () => {
    const world = createRelayWorld()
    await world.relay([unorderedRow('a', { region: 'eu-west-1' })])
    expect(world.queue.requests).toEqual([])
    const heir = createRelayWorld({ regions: ['us-east-1', 'eu-west-1'] })
    await heir.relay([unorderedRow('a', { region: 'eu-west-1' })])
    expect(heir.queue.delivered).toHaveLength(1)
  })

  it(
    'sends only the events that are still unsent when old stream records are delivered again',
    proves('stream-from-the-start', 'records-dropped-or-doubled'),
    async () => {
      const world = createRelayWorld()
      const yesterday = world.clock.now() - 23 * HOUR
      const rows = Array.from({ length: 200 }, (_, n) => unorderedRow(`k${n}`, { created: yesterday }))
      const pending = rows[7] ?? {}
      for (const row of rows) world.store.put(row === pending ? row : relayedRow(row))
      const old = rows.map((row, n) => streamRecord({ newImage: row as never, sequence: n, createdAt: yesterday }))
      expect(await world.relayRecords(old as never)).toEqual([])
      expect(world.queue.delivered.map(({ body }) => body)).toEqual([pending['body']?.S])
      expect(await world.relayRecords([...old, ...old] as never)).toEqual([])
      expect(world.queue.accepted).toHaveLength(1)
    },
  )

  it('does not resend an already relayed event from an old stream record, despite producer clock skew', async () => {
    const world = createRelayWorld()
    const row = unorderedRow('a', { created: world.clock.now() + HOUR })
    world.store.put(relayedRow(row))
    await world.relayRecords([streamRecord({ newImage: row as never, createdAt: world.clock.now() - HOUR })] as never)
    expect(world.queue.requests).toEqual([])
  })

  it('sends a redriven event with a new deduplication id', async () => {
    const world = createRelayWorld()
    const old = world.clock.now() - HOUR
    const row = unorderedRow('a', { created: old })
    world.store.put({ ...row, redrives: { N: '2' } })
    await world.relayRecords([streamRecord({ newImage: row as never, createdAt: old })] as never)
    expect(world.queue.delivered[0]?.deduplicationId).toBe(`${eventId({ source: 'shop', key: 'a' })}-r2`)
    expect(stateOf(world.store.get(keyOfRow(row)))).toBe('relayed')
  })
})

describe('after a destination has failed, `relayRows`', () => {
  const OWN = `https://sqs.${REGION}.amazonaws.com/111111111111/orders.fifo`

  it.each([
    ['goes on for another queue', 'https://sqs.invalid/111111111111/other.fifo', true],
    ['stops if the other destination is the same FIFO queue', OWN, false],
    ["stops if it is that queue's URL without a Region", 'https://sqs.invalid/111111111111/orders.fifo', false],
  ])('%s', async (_, queueUrl, goesOn) => {
    const { queue, store, clock, deps } = createRelayWorld({
      routes: (first, time) => [
        { to: { ...first, queueUrl: OWN } },
        { to: { ...createFakeQueue('second', time), queueUrl } },
      ],
    })
    queue.outage = 'AccessDenied'
    const row = orderedRow('g', 1)
    store.put(row)
    const run = beginRun(deps, 120_000)
    const sending = relayRows(run, createSendState(), { parsedRows: [run.read(row)], readAt: clock.now() })
    expect(await driven(clock, sending)).toBe(goesOn)
  })
})

describe('when something fails, the relay', () => {
  it(
    'dead-letters only the event whose content SQS rejects, and sends the rest of the batch',
    proves('refused-for-content', 'entry-refused-in-200'),
    async () => {
      const world = createRelayWorld()
      world.queue.refuses = ({ body }) => (body.includes('bad') ? 'InvalidMessageContents: no\u0007good' : undefined)
      const bad = unorderedRow('bad', { body: '"bad"' })
      expect(await world.relay([unorderedRow('a'), bad, unorderedRow('b')])).toEqual([])
      expect(stateOf(world.store.get(keyOfRow(bad)))).toBe('dead')
      expect(world.store.get(keyOfRow(bad))?.['failure']?.S).toBe('InvalidMessageContents: no good')
      expect(world.store.get(keyOfRow(bad))?.['expires']).toBeUndefined()
      expect(world.queue.delivered).toHaveLength(2)
      expect(world.counts.get('deadRows')).toBe(1)
      expect(world.log.find(({ message }) => message === 'event became a dead letter')?.level).toBe('error')
    },
  )

  it(
    'marks the events that it has sent as relayed, even if a later send throws',
    proves('later-chunk-throws'),
    async () => {
      const world = createRelayWorld()
      const rows = Array.from({ length: 30 }, (_, n) => unorderedRow(`k${n}`))
      world.queue.before = async (messages) => {
        if (messages.some(({ body }) => body.includes('k25'))) throw new Error('socket hang up')
      }
      expect(await world.relay(rows)).toEqual([])
      expect(world.queue.requests.length).toBeGreaterThanOrEqual(5)
      const states = rows.map((row) => stateOf(world.store.get(keyOfRow(row))))
      expect(states.slice(0, 20)).toEqual(Array(20).fill('relayed'))
      expect(states[25]).toBe('pending')
      expect(world.counts.get('leftToSweeper')).toBe(10)
    },
  )

  it('lets Lambda retry every stream record if all destinations are down', proves('outage-of-permission'), async () => {
    const world = createRelayWorld()
    world.queue.outage = 'AccessDenied'
    const rows = [unorderedRow('a'), unorderedRow('b'), orderedRow('g', 1)]
    expect((await world.relay(rows)).sort()).toEqual([1, 2, 3].map(numbered))
    expect(world.store.all().map(stateOf)).toEqual(['pending', 'pending', 'pending'])
    expect(world.store.calls.get('addProgress')).toBeUndefined()
    expect(world.store.calls.get('deadLetter')).toBeUndefined()
  })

  it('lets Lambda retry old stream records if the outbox table cannot be read', async () => {
    const world = createRelayWorld()
    const old = unorderedRow('old', { created: world.clock.now() - 600_000 })
    const gone = unorderedRow('gone', { created: world.clock.now() - 600_000 })
    world.store.put(old)
    world.store.fail('readRows')
    expect(await world.relayRecords(records([old, gone]))).toEqual([1, 2].map(numbered))
    expect(world.log).toEqual([
      { level: 'warn', message: 'table could not be read', fields: { records: 2, reason: 'Error' } },
    ])
    world.store.fix()
    expect(await world.relayRecords(records([old, gone]))).toEqual([])
    expect(world.queue.delivered).toHaveLength(1)
    expect(world.counts.get('leftToSweeper')).toBe(1)
  })

  it('leaves old stream records to the sweeper if the invocation has no time left', async () => {
    const world = createRelayWorld()
    const old = unorderedRow('old', { created: world.clock.now() - 600_000 })
    expect(await world.relay([old], { remainingMs: 0 })).toEqual([])
    expect(world.store.calls.get('readRows')).toBeUndefined()
    expect(world.counts.get('leftToSweeper')).toBe(1)
  })

  it('leaves the remaining events to the sweeper near the Lambda timeout', async () => {
    const world = createRelayWorld()
    world.queue.before = () => world.clock.sleep(1000)
    const rows = Array.from({ length: 1000 }, (_, n) => unorderedRow(`k${n}`))
    const start = world.clock.now()
    expect(await world.relay(rows, { remainingMs: 8_000 })).toEqual([])
    expect(world.clock.now() - start).toBeLessThan(8_000)
    expect(world.counts.get('relayed')).toBeGreaterThan(100)
    expect(world.counts.get('relayed')).toBeLessThan(1000)
    expect(world.counts.get('relayed') ?? 0).toBe(1000 - (world.counts.get('leftToSweeper') ?? 0))
  })

  it('keeps sending other groups while one SQS request is slow', proves('slow-send'), async () => {
    const world = createRelayWorld()
    const release = Promise.withResolvers<void>()
    const arrived = Promise.withResolvers<void>()
    world.queue.before = async (messages) => {
      if (messages.some(({ groupId }) => groupId === 'shop/slow')) await release.promise
      else if (world.queue.delivered.length >= 180) arrived.resolve()
    }
    const groups = Array.from({ length: 30 }, (_, n) => (n === 0 ? 'slow' : `g${n}`))
    const rows = groups.flatMap((group) => Array.from({ length: 10 }, (_, n) => orderedRow(group, n + 1)))
    const relayed = world.relay(rows)
    await arrived.promise
    expect(world.queue.delivered.filter(({ groupId }) => groupId === 'shop/slow')).toEqual([])
    release.resolve()
    expect(await relayed).toEqual([])
    expect(world.store.all().every((row) => stateOf(row) === 'relayed')).toBe(true)
  })
})
