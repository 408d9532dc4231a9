import { describe, expect, it } from 'vitest'
import type { PublishOutcome } from '../../../src/destination/destinations.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { eventId } from '../../support/identity.ts'
import { deadRow, orderedRow, unorderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld, numbered, type RelayWorld } from '../../support/setups/relay-world.ts'

/** Returns the recorded metrics and log entries, as an on-call engineer would see them. */

const told = ({ counts, log }: RelayWorld) => ({ counts: Object.fromEntries(counts), log })
const line = (level: string, message: string, fields: object) => ({ level, message, fields })

const failing = (names: readonly ('readRows' | 'readGroup' | 'readIndex' | 'markRelayed')[]) => {
  const world = createRelayWorld()
  for (const name of names) world.store.fail(name)
  return world
}

describe("the relay's metrics and logs", () => {
  it('count sent and relayed events, with no log entry on success', async () => {
    const world = createRelayWorld()
    await world.relay([unorderedRow('a'), orderedRow('g', 1)])
    expect(told(world)).toEqual({ counts: { sent: 2, relayed: 2 }, log: [] })
  })

  it('distinguish a malformed outbox row from one that a newer release wrote', async () => {
    const world = createRelayWorld()
    await world.relay([unorderedRow('a', { body: '' }), unorderedRow('b', { extra: { v: { N: '2' } } })])
    expect(told(world)).toEqual({
      counts: { malformedRows: 1, newerRows: 1, deadRows: 1, leftToSweeper: 1 },
      log: [
        line('error', 'event became a dead letter', { reason: expect.stringMatching(/^malformed: `body` is missing/) }),
      ],
    })
  })

  it('count events that match no route', async () => {
    const world = createRelayWorld({ routes: (queue) => [{ to: queue, type: 'another' }] })
    await world.relay([unorderedRow('a'), orderedRow('g', 1)])
    expect(told(world)).toEqual({ counts: { unroutedRows: 2, leftToSweeper: 2 }, log: [] })
  })

  it('count outbox rows from another program that have no event id', async () => {
    const world = createRelayWorld()
    await world.relay([unorderedRow('a', { extra: { v: undefined, id: undefined } })])
    expect(told(world)).toEqual({ counts: { sent: 1, relayed: 1, foreignRows: 1 }, log: [] })
  })

  it('report a destination that is down', async () => {
    const world = createRelayWorld()
    world.queue.outage = 'AccessDenied'
    const rows = [unorderedRow('a'), unorderedRow('b'), orderedRow('g', 1), orderedRow('g', 2)]
    expect(await world.relay(rows)).toEqual([1, 2, 3, 4].map(numbered))
    expect(told(world)).toEqual({
      counts: { sendFailed: 3 },
      log: [
        line('warn', 'destination keeps failing: paused', {
          seconds: 1,
          destination: 'queue',
          reason: 'AccessDenied',
        }),
        line('warn', 'destination did not accept events', {
          destination: 'queue',
          entries: 3,
          reasons: ['AccessDenied'],
        }),
      ],
    })
  })

  it('report failed sends, and the number of events left to the sweeper', async () => {
    const world = createRelayWorld()
    world.queue.fails = ({ groupId }) => (groupId === 'shop/g' ? 'InternalError' : undefined)
    await world.relay([unorderedRow('a'), unorderedRow('b'), orderedRow('g', 1), orderedRow('g', 2)])
    expect(told(world)).toEqual({
      counts: { sent: 2, sendFailed: 1, relayed: 2, leftToSweeper: 2 },
      log: [
        line('warn', 'destination did not accept events', {
          destination: 'queue',
          entries: 1,
          reasons: ['InternalError'],
        }),
      ],
    })
  })

  it('report the id of an event whose content the queue rejects', async () => {
    const world = createRelayWorld()
    world.queue.refuses = () => 'InvalidMessageContents'
    await world.relay([unorderedRow('a')])
    const id = eventId({ source: 'shop', key: 'a' })
    expect(told(world)).toEqual({
      counts: { refused: 1, deadRows: 1 },
      log: [
        line('error', 'event became a dead letter', { id, destination: 'queue', reason: 'InvalidMessageContents' }),
      ],
    })
  })

  it('report a failed attempt to dead-letter an event that SQS rejected', async () => {
    const world = createRelayWorld()
    world.queue.refuses = () => 'InvalidMessageContents'
    world.store.fail('deadLetter')
    await world.relay([unorderedRow('a')])
    expect(told(world)).toEqual({
      counts: { refused: 1, markFailed: 1, leftToSweeper: 1 },
      log: [line('warn', 'row could not be marked as dead', { reason: 'Error' })],
    })
  })

  it('report sent events that could not be marked as relayed', async () => {
    const world = failing(['markRelayed'])
    await world.relay([unorderedRow('a'), unorderedRow('b')])
    expect(told(world)).toEqual({
      counts: { sent: 2, markFailed: 2 },
      log: Array(3).fill(line('warn', 'rows could not be marked as relayed', { marks: 2, reason: 'Error' })),
    })
  })

  it('report a failure to record which destinations accepted an event', async () => {
    const refusing = async (messages: readonly unknown[]) =>
      messages.map((): PublishOutcome => ({ status: 'failed', reason: 'InternalError' }))
    const world = createRelayWorld({
      routes: (queue) => [{ to: queue }, { to: { ...queue, name: 'other', publish: refusing } }],
    })
    world.store.fail('addProgress')
    await world.relay([unorderedRow('a')])
    expect(told(world)).toEqual({
      counts: { sent: 1, sendFailed: 1, markFailed: 1, leftToSweeper: 1 },
      log: [
        line('warn', 'destination did not accept events', {
          destination: 'other',
          entries: 1,
          reasons: ['InternalError'],
        }),
        line('warn', 'could not store which destinations accepted the event', { reason: 'Error' }),
      ],
    })
  })

  it('report a failed read of the outbox table', async () => {
    const world = failing(['readRows', 'readGroup'])
    expect(await world.relay([orderedRow('g', 1), unorderedRow('a'), orderedRow('g', 2)])).toEqual([1, 3].map(numbered))
    expect(told(world)).toEqual({
      counts: { sent: 1, relayed: 1 },
      log: [line('warn', 'table could not be read', { records: 2, reason: 'Error' })],
    })
  })

  it('report stream records that have no key', async () => {
    const world = createRelayWorld()
    const odd = { newImage: { a: { S: 'x' } } as never, sequence: 1 }
    expect(await world.relayRecords([streamRecord(odd), streamRecord(odd)] as never)).toEqual([])
    expect(told(world)).toEqual({
      counts: { malformedRows: 2 },
      log: [line('error', 'stream records without a readable key', { records: 2 })],
    })
  })
})

describe('the sweeper', () => {
  it('throws without writing its heartbeat if it cannot read the unsent events', async () => {
    const world = failing(['readRows', 'readGroup'])
    world.store.put(unorderedRow('a', { created: 0 }))
    world.store.put(orderedRow('g', 1, { created: 0 }))
    world.store.put(deadRow(unorderedRow('d')))
    await expect(world.sweep()).rejects.toThrow('The sweeper could not read 2 shards or groups of the outbox table.')
    expect(told(world)).toEqual({
      counts: { pendingRows: 2, oldestPendingMs: 1_700_000_000_000, swept: 0 },
      log: [
        line('warn', 'rows could not be read', { rows: 1, reason: 'Error' }),
        line('warn', 'group could not be read', { reason: 'Error' }),
      ],
    })
    expect(world.store.calls.get('writeHeartbeat')).toBeUndefined()
  })

  it('summarizes failed GSI queries instead of logging one line per shard', async () => {
    const world = failing(['readIndex'])
    await expect(world.sweep()).rejects.toThrow('The sweeper could not read 72 shards or groups')
    expect(told(world)).toEqual({
      counts: { swept: 0 },
      log: [
        line('error', 'events that wait for their time could not be read', { shards: 8, reasons: ['Error'] }),
        line('error', 'the index could not be read', { shards: 64, reasons: ['Error'] }),
      ],
    })
    expect(world.store.calls.get('writeHeartbeat')).toBeUndefined()
  })

  it('emits metrics even if writing its heartbeat item fails', async () => {
    const world = createRelayWorld()
    world.store.fail('writeHeartbeat')
    world.store.put(deadRow(unorderedRow('d')))
    expect(await world.sweep()).not.toHaveProperty('deadTotal')
    expect(told(world)).toEqual({
      counts: { pendingRows: 0, oldestPendingMs: 0, deadRowsTotal: 1, swept: 0 },
      log: [line('warn', 'heartbeat could not be written', { reason: 'Error' })],
    })
  })
})
