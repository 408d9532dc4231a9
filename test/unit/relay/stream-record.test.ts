import { describe, expect, it } from 'vitest'
import { readRecord } from '../../../src/relay/stream-record.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { orderedRow, REGION, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'

const NOW = 1_700_000_000_000
const at = { regions: new Set([REGION]), now: NOW }
const record = (newImage: object | undefined, options: object = {}) =>
  streamRecord({ newImage: newImage as never, sequence: 4, createdAt: NOW, ...options }) as never

describe("the relay's parser for DynamoDB stream records", () => {
  it('reads a new, ungrouped event directly from the NewImage', () => {
    const hint = readRecord(record(unorderedRow('k')), at)
    expect(hint).toMatchObject({
      kind: 'image',
      key: { pk: 'K#shop/k', sk: '-' },
      number: '000000000000000000004',
      parsed: { kind: 'pending' },
    })
    expect(hint).not.toHaveProperty('notInIndex')
  })

  it('recognizes a grouped event by its key, even if the NewImage is malformed', () => {
    expect(readRecord(record(orderedRow('g', 1)), at).kind).toBe('group')
    expect(readRecord(record(orderedRow('g', 1, { extra: { body: undefined } })), at).kind).toBe('group')
    expect(readRecord(record(orderedRow('g', 1, { extra: { v: { N: '9' } } })), at).kind).toBe('group')
  })

  it('uses the NewImage if the record has no timestamp', () => {
    const ageless = unorderedRow('k', { extra: { created: undefined } })
    expect(readRecord(record(ageless, { createdAt: undefined }), at).kind).toBe('image')
    const { dynamodb, ...rest } = record(ageless) as { dynamodb: object }
    const undated = { ...rest, dynamodb: { ...dynamodb, ApproximateCreationDateTime: undefined } }
    expect(readRecord(undated as never, at).kind).toBe('image')
    const unnumbered = { ...rest, dynamodb: { ...dynamodb, SequenceNumber: undefined } }
    expect(readRecord(unnumbered as never, at)).toMatchObject({ number: '' })
  })

  it('takes the row key from Keys, falling back to NewImage', () => {
    const { pk, sk, ...image } = unorderedRow('k')
    const { dynamodb, ...rest } = record(unorderedRow('k')) as { dynamodb: object }
    const bare = { ...rest, dynamodb: { ...dynamodb, NewImage: image, Keys: { pk, sk } } }
    expect(readRecord(bare as never, at)).toMatchObject({
      kind: 'image',
      key: { pk: 'K#shop/k', sk: '-' },
      parsed: { kind: 'pending' },
    })
    const keyless = { ...rest, dynamodb: { ...dynamodb, Keys: undefined } }
    expect(readRecord(keyless as never, at)).toMatchObject({ kind: 'image', key: { pk: 'K#shop/k', sk: '-' } })
  })

  it('recognizes a grouped event by its key, even without a NewImage', () => {
    const { dynamodb, ...rest } = record(orderedRow('g', 1)) as { dynamodb: object }
    expect(readRecord({ ...rest, dynamodb: { ...dynamodb, NewImage: undefined } } as never, at).kind).toBe('group')
  })

  it('requests a table read if the event is over two minutes old', () => {
    const old = NOW - 121_000
    expect(readRecord(record(unorderedRow('k', { created: old })), at).kind).toBe('read-back')
    expect(readRecord(record(unorderedRow('k', { created: NOW + 9e9 }), { createdAt: old }), at).kind).toBe('read-back')
    expect(readRecord(record(unorderedRow('k', { created: NOW - 119_000 })), at).kind).toBe('image')
  })

  it('requests a table read if the record has no NewImage', () => {
    const keys = { pk: { S: 'K#shop/k' }, sk: { S: '-' } }
    expect(readRecord(record(undefined, { keys }), at).kind).toBe('read-back')
    const nulled = { eventName: 'INSERT', dynamodb: { Keys: keys, NewImage: null } }
    expect(readRecord(nulled as never, at).kind).toBe('read-back')
  })

  it.each([
    ['a MODIFY record', record(unorderedRow('k'), { eventName: 'MODIFY' })],
    ['a REMOVE record', record(undefined, { eventName: 'REMOVE', keys: { pk: { S: 'a' }, sk: { S: 'b' } } })],
    ['an event that is already marked as relayed', record(relayedRow(unorderedRow('k')))],
    ['an event that was written in another Region', record(unorderedRow('k', { region: 'eu-west-1' }))],
    ['an event that is meant for polling workers', record(unorderedRow('k', { shard: 'w#shop#1' }))],
    ['an empty record', {} as never],
    ['a null record', null as never],
    ['a record whose `dynamodb` property is null', { eventName: 'INSERT', dynamodb: null } as never],
  ])('skips %s', (_, odd) => {
    expect(readRecord(odd, at).kind).toBe('ignored')
  })

  it('returns "unreadable" if the key is missing or malformed', () => {
    expect(readRecord(record({ pk: { N: '1' } }), at).kind).toBe('unreadable')
    expect(readRecord({ eventName: 'INSERT', dynamodb: {} }, at).kind).toBe('unreadable')
  })

  it('flags a row as missing from the GSI if it lacks the sort key `due`', () => {
    // The sweeper cannot find such a row.
    expect(
      readRecord(record(unorderedRow('k', { shard: 'p#09', extra: { due: undefined, v: undefined } })), at),
    ).toMatchObject({ notInIndex: { shard: 'p#09' } })
  })
})
