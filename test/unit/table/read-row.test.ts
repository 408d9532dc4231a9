import { describe, expect, it } from 'vitest'
import { parseRow } from '../../../src/table/read-row.ts'
import { eventId } from '../../support/identity.ts'
import { deadRow, orderedRow, REGION, relayedRow, unorderedRow } from '../../support/outbox-rows.ts'

const OWN = new Set([REGION])
const read = (image: Parameters<typeof parseRow>[0]) => parseRow(image, OWN)

describe('parsing an outbox row', () => {
  it('returns all fields of an unsent event without a group', () => {
    const image = unorderedRow('k', { redrives: 2, accepted: ['a', 'b'], body: '{}' })
    expect(read(image)).toEqual({
      kind: 'pending',
      key: { pk: 'K#shop/k', sk: '-' },
      row: {
        pk: 'K#shop/k',
        sk: '-',
        id: eventId({ source: 'shop', key: 'k' }),
        storedId: image['id']?.S,
        region: REGION,
        derivedId: false,
        source: 'shop',
        type: 'order.placed',
        body: '{}',
        shard: image['shard']?.S,
        redrives: 2,
        redrivesStored: true,
        accepted: new Set(['a', 'b']),
        created: 1_700_000_000_000,
        due: 1_700_000_120_000,
        forgotten: false,
      },
    })
  })

  it('returns the group and event id of an event in a group', () => {
    expect(read(orderedRow('g/1', 5))).toMatchObject({
      kind: 'pending',
      row: { group: 'shop/g/1', id: eventId({ source: 'shop', group: 'g/1', sequence: 5 }) },
    })
  })

  it('recognizes rows that the relay must not send, such as those from another Region', () => {
    expect(read(relayedRow(unorderedRow('k'))).kind).toBe('settled')
    expect(read(deadRow(unorderedRow('k'))).kind).toBe('settled')
    expect(read(unorderedRow('k', { shard: 'w#shop#0' })).kind).toBe('left-out')
    expect(read(unorderedRow('k', { extra: { v: { N: '2' } } })).kind).toBe('newer')
    expect(read(unorderedRow('k', { region: 'eu-west-1' })).kind).toBe('elsewhere')
    expect(parseRow(unorderedRow('k', { region: 'eu-west-1' }), new Set([REGION, 'eu-west-1'])).kind).toBe('pending')
  })

  it('returns the redrive count even if the rest of the row is malformed', () => {
    const malformed = (redrives?: object) => read(unorderedRow('k', { extra: { body: undefined, redrives } }))
    expect(malformed({ N: '2' })).toMatchObject({ kind: 'malformed', redrives: 2 })
    expect(malformed()).toMatchObject({ kind: 'malformed', redrives: 0 })
    expect(malformed({ S: '2' })).not.toHaveProperty('redrives')
  })

  it('distinguishes a stored redrive count of 0 from a missing attribute', () => {
    const reading = read(unorderedRow('k', { extra: { redrives: { N: '0' } } }))
    expect(reading).toMatchObject({ row: { redrives: 0, redrivesStored: true } })
    expect(read(unorderedRow('k'))).toMatchObject({ row: { redrives: 0, redrivesStored: false } })
  })

  it('returns "unreadable" if the key is missing or not a string', () => {
    expect(read({}).kind).toBe('unreadable')
    expect(read(unorderedRow('k', { extra: { sk: { N: '1' } } })).kind).toBe('unreadable')
  })
})
