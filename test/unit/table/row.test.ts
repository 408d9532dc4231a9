import { describe, expect, it } from 'vitest'
import {
  ALL_DEAD_SHARDS,
  ALL_PENDING_SHARDS,
  deadShard,
  isDueAt,
  isOrderedKey,
  keyText,
  pendingShard,
  rowKey,
  rowNames,
  rowState,
} from '../../../src/table/row.ts'
import type { Identity } from '../../support/identity.ts'

const unordered: Identity = { source: 'shop', key: 'a/bc' }
const ordered: Identity = { source: 'shop', group: 'order/7', sequence: 42 }

describe("an outbox row's primary key", () => {
  it("round-trips the event's key, or its group and sequence number", () => {
    expect(rowKey(unordered)).toEqual({ pk: 'K#shop/a/bc', sk: '-' })
    expect(rowKey(ordered)).toEqual({ pk: 'G#shop/order/7', sk: '0000000000000042' })
    for (const identity of [unordered, ordered]) expect(rowNames(rowKey(identity))).toEqual(identity)
  })

  it.each([
    ['pk has no slash after the event source', { pk: 'K#shop', sk: '-' }],
    ['pk has an empty event source', { pk: 'K#/k', sk: '-' }],
    ['pk has an empty event key', { pk: 'K#shop/', sk: '-' }],
    ['an ungrouped event has a sequence number', { pk: 'K#shop/k', sk: '0000000000000042' }],
    ['a grouped event has no sequence number', { pk: 'G#shop/g', sk: '-' }],
    ['the sequence number has fewer than 16 digits', { pk: 'G#shop/g', sk: '000000000000042' }],
    ['the sequence number has more than 16 digits', { pk: 'G#shop/g', sk: '00000000000000042' }],
    ['the sequence number contains a letter', { pk: 'G#shop/g', sk: '00000000000000x2' }],
    ['the sequence number exceeds Number.MAX_SAFE_INTEGER', { pk: 'G#shop/g', sk: '9007199254740992' }],
    ['pk has an unknown prefix', { pk: 'X#shop/g', sk: '0000000000000042' }],
  ])('is parsed as undefined if %s', (_, key) => {
    expect(rowNames(key)).toBeUndefined()
  })

  it('denotes a grouped event if pk starts with G# and sk has 16 digits', () => {
    expect(isOrderedKey({ pk: 'G#x', sk: '9999999999999999' })).toBe(true)
    expect(isOrderedKey({ pk: 'K#x', sk: '9999999999999999' })).toBe(false)
    expect(isOrderedKey({ pk: 'xG#', sk: '9999999999999999' })).toBe(false)
  })

  it('converts to a unique string, even if pk or sk contains spaces', () => {
    const keys = [
      { pk: 'a', sk: 'b c' },
      { pk: 'a b', sk: 'c' },
      { pk: 'a ', sk: 'b c' },
      { pk: '1 a', sk: 'b' },
    ]
    expect(new Set(keys.map(keyText)).size).toBe(keys.length)
  })
})

describe("an outbox row's GSI partition key (`shard`)", () => {
  it("shows the event's state, such as pending, scheduled or dead", () => {
    expect([undefined, 'p#00', 'd#0', 'w#shop#0', 't#0'].map((shard) => rowState(shard))).toEqual([
      'relayed',
      'pending',
      'dead',
      'worker',
      'scheduled',
    ])
    expect(rowState(undefined, 'by a call')).toBe('canceled')
  })

  it('has one of 64 values for unsent events, and one of 8 for dead letters', () => {
    expect(ALL_PENDING_SHARDS).toHaveLength(64)
    expect([ALL_PENDING_SHARDS[0], ALL_PENDING_SHARDS[7], ALL_PENDING_SHARDS[63]]).toEqual(['p#00', 'p#07', 'p#63'])
    expect(ALL_DEAD_SHARDS).toEqual(Array.from({ length: 8 }, (_, n) => `d#${n}`))
    const keys = Array.from({ length: 2000 }, (_, n) => rowKey({ source: 'shop', key: `k${n}` }))
    expect([...new Set(keys.map(pendingShard))].toSorted()).toEqual(ALL_PENDING_SHARDS)
    expect([...new Set(keys.map(deadShard))].toSorted()).toEqual(ALL_DEAD_SHARDS)
  })

  it('is the same for all events of a group, but varies across unrelated events', () => {
    const group = [1, 2, 3].map((sequence) => rowKey({ source: 'shop', group: 'g', sequence }))
    expect(new Set(group.map(pendingShard)).size).toBe(1)
    const foreign = Array.from({ length: 500 }, (_, n) => ({ pk: `table ${n}`, sk: 'x' }))
    expect(new Set(foreign.map(pendingShard)).size).toBeGreaterThan(50)
    expect(pendingShard({ pk: 'a|b', sk: 'c' })).toBe(pendingShard({ pk: 'a|b', sk: 'c' }))
  })
})

describe('a pending outbox row', () => {
  it('is due immediately if its due time is over 10 minutes ahead, which indicates clock skew', () => {
    const now = 1_800_000_000_000
    expect([now, now + 1, now + 600_000, now + 600_001].map((due) => isDueAt(due, now))).toEqual([
      true,
      false,
      false,
      true,
    ])
  })
})
