import { describe, expect, it } from 'vitest'
import { groupDeadLetters } from '../../../../src/ops/dead-letters/list-dead-letters.ts'
import { failureKind } from '../../../../src/ops/failure-kind.ts'
import type { DeadItem } from '../../../../src/ops/stored-messages/dead-item.ts'

describe('grouping dead letters by error message', () => {
  it.each([
    [
      'order and customer ids',
      'Error: order 17 of customer-9 has no stock',
      'Error: order 18 of customer-12 has no stock',
    ],
    [
      'durations and IP addresses',
      'Error: timeout after 3000ms at 10.0.0.7:5432',
      'Error: timeout after 2999ms at 10.0.0.8:5432',
    ],
    ['quoted names', 'no such user "ann"', 'no such user "bob"'],
    ['email addresses', 'bounced: ann@example.org', 'bounced: bob@example.org'],
    ['a number that only looks like an HTTP status', 'mailbox 450 is full', 'mailbox 7 is full'],
    [
      'a trailing id that only looks like an HTTP status',
      'Error: no stock for order 599',
      'Error: no stock for order 600',
    ],
    ['UUIDs', 'item 550e8400-e29b-41d4-a716-446655440000 gone', 'item 00000000-e29b-41d4-a716-446655440000 gone'],
  ])('ignores differences in %s', (_, one, other) => {
    expect(failureKind(one)).toBe(failureKind(other))
    expect(failureKind(one)).not.toBe('')
  })

  it('keeps different errors apart, even if only the HTTP status differs', () => {
    const reasons = [
      'upstream answered 404',
      'upstream answered 503.',
      'upstream answered 503',
      'Error: 503 Service Unavailable',
      'Error: 502 Service Unavailable',
      'Request failed with status code 404',
      'Request failed with status code 409',
      'no answer (504)',
      'no answer (502)',
      'no stock for 7',
      'no stock',
    ]
    expect(new Set(reasons.map(failureKind)).size).toBe(reasons.length)
  })
})

describe('groupDeadLetters', () => {
  const item = (id: string, since: number, members: Partial<DeadItem> = {}): DeadItem => ({
    where: 'message',
    id,
    handler: 'shop/mail',
    reason: 'mailbox 7 is full',
    since,
    ...members,
  })

  it('counts dead letters by handler and kind of failure', () => {
    const items = [
      item('a', 300, { handler: 'shop/stock' }),
      item('b', 200),
      item('c', 100, { reason: 'mailbox 8 is full' }),
      item('d', 400, { reason: 'no such address' }),
    ]
    expect(groupDeadLetters(items)).toEqual([
      { handler: 'shop/mail', failure: 'mailbox # is full', count: 2, firstSince: 100, lastSince: 200, example: 'c' },
      { handler: 'shop/stock', failure: 'mailbox # is full', count: 1, firstSince: 300, lastSince: 300, example: 'a' },
      { handler: 'shop/mail', failure: 'no such address', count: 1, firstSince: 400, lastSince: 400, example: 'd' },
    ])
    expect(groupDeadLetters([])).toEqual([])
  })
})
