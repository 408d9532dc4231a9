import { describe, expect, it } from 'vitest'
import {
  type Cancellation,
  decideCancellation,
  type RowAtKey,
} from '../../../../src/transaction/failures/decide-cancellation.ts'

const FAILED = 'ConditionalCheckFailed'

type Row = Cancellation['rows'][number]

function row(code: string, found?: RowAtKey, holds: Row['holds'] = 'key'): Row {
  return found === undefined ? { code, holds } : { code, holds, found }
}

function cancellation(given: Partial<Cancellation>): Cancellation {
  return { writes: [], guards: [], rows: [], onExisting: 'cancel', ...given }
}

const own = row(FAILED, 'own')
const equal = row(FAILED, 'equal')
const other = row(FAILED, 'other')
const absent = row('None', 'as-expected')
const unseen = row('None')
const taken = row(FAILED, 'other', 'number')
const chosen = row(FAILED, 'other', 'own')

const tooLate = row(FAILED, 'other', 'cancel')
const done = row(FAILED, 'own', 'cancel')
const canceled = row(FAILED, 'canceled')

const again = (code: string) => ({ kind: 'again', code })
const conflict = (text: string) => ({ kind: 'conflict', reason: expect.stringContaining(text) })
const conditionFailed = (index: number) => ({ kind: 'condition-failed', index })

describe('after a TransactionCanceledException, the transaction', () => {
  it.each<[string, Partial<Cancellation>, object]>([
    [
      'succeeds despite a failed write condition if an earlier attempt stored its event',
      { writes: [FAILED], rows: [own] },
      { kind: 'committed' },
    ],
    [
      'succeeds despite a failed ledger condition if an earlier attempt stored its event',
      { guards: [FAILED], rows: [own] },
      { kind: 'committed' },
    ],
    [
      'reports a failed ledger condition rather than a duplicate event',
      { guards: ['None', FAILED], rows: [equal] },
      { kind: 'guard-failed', index: 1 },
    ],
    [
      'is a conflict if a stored event has the same key but different content',
      { rows: [equal, other], onExisting: 'commit' },
      conflict('another type'),
    ],
    [
      'is a duplicate if all its events are already stored',
      { rows: [equal, row('None', 'equal')] },
      { kind: 'duplicate' },
    ],
    [
      'reports a duplicate event rather than a failed write condition',
      { writes: [FAILED], rows: [equal] },
      { kind: 'duplicate' },
    ],
    ['reports a duplicate event rather than a taken sequence number', { rows: [taken, equal] }, { kind: 'duplicate' }],
    ['is a conflict if it contains both stored and new events', { rows: [equal, absent] }, conflict('stored already')],
    [
      'is retried if one event is stored and another conflicts with a concurrent transaction',
      { rows: [equal, row('TransactionConflict', 'as-expected')] },
      again('TransactionConflict'),
    ],
    [
      "is retried if a write's condition failed and an event conflicts with a concurrent transaction",
      { writes: [FAILED], rows: [row('TransactionConflict')] },
      again('TransactionConflict'),
    ],
    [
      'is retried without its duplicate events if `onExisting` is `commit`',
      { rows: [absent, equal], onExisting: 'commit' },
      { kind: 'change' },
    ],
    [
      'reports a failed condition rather than a duplicate if `onExisting` is `commit`',
      { writes: ['None', FAILED], rows: [equal], onExisting: 'commit' },
      conditionFailed(1),
    ],
    [
      'is retried without the cancellation of a timer that has already fired',
      { rows: [absent, tooLate] },
      { kind: 'change' },
    ],
    [
      'reports a failed condition rather than a late timer cancellation',
      { writes: [FAILED], rows: [tooLate] },
      conditionFailed(0),
    ],
    [
      'reports a duplicate event rather than a late timer cancellation',
      { rows: [equal, tooLate] },
      { kind: 'duplicate' },
    ],
    [
      'succeeds if an earlier attempt has already canceled its timers',
      { writes: [FAILED], rows: [done] },
      { kind: 'committed' },
    ],
    [
      'is rebuilt and retried if it sets a timer that was canceled in advance',
      { rows: [canceled, absent] },
      { kind: 'change' },
    ],
    [
      'is a conflict if it contains both a stored event and a timer that was canceled in advance',
      { rows: [canceled, equal] },
      conflict('stored already'),
    ],
    [
      'is retried with a new sequence number if the automatically assigned one is taken',
      { rows: [taken, unseen] },
      { kind: 'change' },
    ],
    ['is a conflict if an explicit sequence number is taken', { rows: [chosen] }, conflict('sequence')],
    [
      "reports a write's failed condition if its event is not stored yet",
      { writes: [FAILED], rows: [absent] },
      conditionFailed(0),
    ],
    ["reports a write's failed condition if it contains no events", { writes: ['None', FAILED] }, conditionFailed(1)],
    [
      "reports a write's failed condition, even if a sequence number is taken",
      { writes: [FAILED], rows: [taken] },
      conditionFailed(0),
    ],
    [
      'reports the index of a write that failed with ValidationError',
      { writes: ['None', 'ValidationError'] },
      { kind: 'invalid', index: 1, code: 'ValidationError' },
    ],
    ['is retried unchanged after throttling', { writes: ['ThrottlingError'] }, again('ThrottlingError')],
    [
      'is retried unchanged if the outbox row that it collided with no longer exists',
      { rows: [row(FAILED, 'as-expected')] },
      again('TransactionCanceledException'),
    ],
  ])('%s', (_, given, decision) => {
    expect(decideCancellation(cancellation(given))).toEqual(decision)
  })

  it.each<[string, Partial<Cancellation>]>([
    ["a write's condition failed and DynamoDB reports nothing about the event", { writes: [FAILED], rows: [unseen] }],
    [
      'a ledger condition failed and DynamoDB reports nothing about the event',
      { guards: [FAILED], rows: [unseen], onExisting: 'commit' },
    ],
    ['one event is a duplicate and DynamoDB reports nothing about the other', { rows: [equal, unseen] }],
    [
      "an explicit sequence number is taken and DynamoDB reports nothing about the event's key",
      { rows: [chosen, unseen] },
    ],
    [
      'an event is a duplicate and DynamoDB reports nothing about a timer cancellation',
      { rows: [equal, row('None', undefined, 'cancel')] },
    ],
    ['the error omits the existing item', { rows: [row(FAILED)] }],
  ])('needs a read of the outbox table if %s', (_, given) => {
    expect(decideCancellation(cancellation(given))).toEqual({ kind: 'look' })
  })
})
