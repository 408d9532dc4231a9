import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { createRelay } from '../../../src/relay/relay.ts'
import { readRecord, type StreamRecord } from '../../../src/relay/stream-record.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { runs } from '../../model/runs.ts'
import { json } from '../../support/any-event.ts'
import { keyOfRow, orderedRow, REGION, stateOf, unorderedRow } from '../../support/outbox-rows.ts'
import { proves } from '../../support/project/cases.ts'
import { createFakeQueue } from '../../support/services/fake-queue.ts'
import { createRelayWorld, numbered } from '../../support/setups/relay-world.ts'
import { fail } from './hostile-things.ts'

const GOOD = unorderedRow('good')
const recordOf = (image: object, parts: object = {}): StreamRecord =>
  ({ ...streamRecord({ newImage: image as never, sequence: 7 }), ...parts }) as StreamRecord
const change = (parts: object): StreamRecord => {
  const record = recordOf(unorderedRow('odd'))
  return { ...record, dynamodb: { ...record.dynamodb, ...parts } }
}

const named = (eventName: unknown) => recordOf(unorderedRow('odd'), { eventName })

/** Stream records that the relay must ignore, because they are malformed or do not describe a new outbox row. */
const IGNORED: ReadonlyArray<[title: string, ...records: unknown[]]> = [
  ['that is null, a primitive value or empty', null, undefined, 'INSERT', 5, {}],
  [
    'without a valid `dynamodb` property',
    ...[undefined, null, 'text'].map((dynamodb) => ({ eventName: 'INSERT', dynamodb })),
  ],
  ['with an unknown `eventName`', ...[undefined, 'UPSERT', 'insert', {}].map(named)],
  ['without keys', change({ Keys: {}, NewImage: {} }), change({ Keys: null, NewImage: null })],
  [
    'with keys that are not strings',
    change({ Keys: 'pk', NewImage: 'sk' }),
    change({ Keys: { pk: null, sk: null }, NewImage: { pk: null, sk: null } }),
    change({ Keys: { pk: { N: '1' }, sk: { N: '2' } }, NewImage: null }),
    change({ Keys: { pk: { S: 5 }, sk: { S: {} } }, NewImage: { pk: { S: [] } } }),
  ],
  [
    'for an item that is not an outbox row',
    recordOf({ id: { S: 'customer-1' }, pk: { S: 'a' }, sk: { S: 'b' }, shard: { N: '3' } }),
    recordOf({ pk: { S: 'a' }, email: { S: 'x' } }),
  ],
  ['for a TTL deletion', streamRecord({ eventName: 'REMOVE', oldImage: unorderedRow('odd') as never, ttl: true })],
]

/** Partly malformed stream records that still identify an outbox row. The relay must send that row exactly once. */
const TAKEN: ReadonlyArray<[title: string, ...records: StreamRecord[]]> = [
  ['without a `NewImage`', change({ NewImage: undefined }), change({ NewImage: null })],
  ['with a `NewImage` but no `Keys`', change({ Keys: undefined })],
  [
    'with an invalid creation time',
    ...['noon', null, 1_700_000_000_000, { toString: 0 }].map((at) => change({ ApproximateCreationDateTime: at })),
  ],
  [
    'with an unexpected source ARN and Region',
    recordOf(unorderedRow('odd'), { eventSourceARN: 'arn:aws:s3:::x', awsRegion: 'mars-1' }),
  ],
  ['with a malformed `OldImage`', change({ OldImage: { shard: 'text' } })],
]

describe('a DynamoDB stream record', () => {
  it.each(IGNORED)('%s is ignored by the relay', proves('poison-record'), async (_, ...odd) => {
    const world = createRelayWorld()
    world.store.put(GOOD)
    expect(await world.relayRecords([...(odd as StreamRecord[]), recordOf(GOOD)])).toEqual([])
    expect(world.queue.delivered).toHaveLength(1)
    expect(stateOf(world.store.get(keyOfRow(GOOD)))).toBe('relayed')
  })

  it.each(TAKEN)('%s is relayed exactly once', proves('hint-before-row'), async (_, ...odd) => {
    for (const record of odd) {
      const world = createRelayWorld()
      world.store.put(unorderedRow('odd'))
      expect(await world.relayRecords([record, record, record])).toEqual([])
      expect(world.queue.accepted).toHaveLength(1)
      expect(stateOf(world.store.get(keyOfRow(unorderedRow('odd'))))).toBe('relayed')
    }
  })

  it("from a different outbox table causes no write to the relay's table", async () => {
    const world = createRelayWorld()
    expect(await world.relayRecords([recordOf(unorderedRow('not-here')), recordOf(orderedRow('g', 1))])).toEqual([])
    expect(world.store.all()).toEqual([])
  })

  it('without a `SequenceNumber` makes Lambda retry the whole batch if relaying fails', async () => {
    const world = createRelayWorld()
    world.store.fail('readGroup')
    const record = recordOf(orderedRow('g', 1))
    const unnumbered = { ...record, dynamodb: { ...record.dynamodb, SequenceNumber: undefined } }
    expect(await world.relayRecords([unnumbered, recordOf(orderedRow('h', 1))])).toEqual(['', numbered(7)])
  })

  it.each([
    [undefined, 'image'],
    ['1700000000', 'image'],
    ['1699996400', 'read-back'],
    [{ toString: 0 }, 'read-back'],
  ])('with the creation time %j is sent from its image only if it is recent', (time, kind) => {
    const now = 1_700_000_000_000
    const NewImage = { ...unorderedRow('odd'), created: { N: String(now) } }
    const record = change({ NewImage, ApproximateCreationDateTime: time })
    expect(readRecord(record, { regions: new Set([REGION]), now }).kind).toBe(kind)
  })

  it('with arbitrary content never makes `readRecord` throw', async () => {
    const attribute = fc.oneof(json, fc.record({ S: json }), fc.record({ N: json }), fc.constant(undefined))
    const names = fc.constantFrom('pk', 'sk', 'shard', 'region', 'due', 'created')
    const image = fc.oneof(json, fc.dictionary(names, attribute))
    const parts = { Keys: image, NewImage: image, SequenceNumber: json, ApproximateCreationDateTime: json }
    const eventName = fc.oneof(fc.constant('INSERT'), json)
    const given = fc.oneof(json, fc.record({ eventName, dynamodb: fc.oneof(json, fc.record(parts)) }))
    const at = { regions: new Set([REGION]), now: 1_700_000_000_000 }
    await fc.assert(
      fc.property(given, (record) => typeof readRecord(record as StreamRecord, at).kind === 'string'),
      { ...runs(1), numRuns: 1000 },
    )
  })
})

describe('invoking the relay', () => {
  it.each([undefined, null, {}, { Records: {} }])(
    'with the non-stream payload %j throws INVALID_USE',
    async (event) => {
      const client = { send: fail, config: { region: async () => REGION } }
      const to = createFakeQueue('queue', { now: () => 0 })
      const relay = createRelay({ client: client as never, tableName: 'outbox', routes: [{ to }] })
      await expect(relay(event as never)).rejects.toMatchObject({ code: 'INVALID_USE' })
    },
  )
})
