import { describe, expect, it } from 'vitest'
import {
  type Cancellation,
  decideCancellation,
  type RowAtKey,
} from '../../../../src/outbox/failures/decide-cancellation.ts'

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
const absent = row('None', 'absent')
const unseen = row('None')
const taken = row(FAILED, 'other', 'number')
const chosen = row(FAILED, 'other', 'own')

const tooLate = row(FAILED, 'other', 'cancel')
const done = row(FAILED, 'own', 'cancel')
const canceled = row(FAILED, 'canceled')

const again = (code: string) => ({ kind: 'again', code })
const conflict = (text: string) => ({ kind: 'conflict', reason: expect.stringContaining(text) })
const conditionFailed = (index: number) => ({ kind: 'condition-failed', index })

describe('a canceled transaction', () => {
  it.each<[string, Partial<Cancellation>, object]>([
    [
      "counts as committed if its own event row is stored, even if a write's condition failed",
      { writes: [FAILED], rows: [own] },
      { kind: 'committed' },
    ],
    [
      'counts as committed if its own event row is stored, even if a condition in `guards` failed',
      { guards: [FAILED], rows: [own] },
      { kind: 'committed' },
    ],
    [
      'reports a failed condition in `guards` rather than a duplicate event',
      { guards: ['None', FAILED], rows: [equal] },
      { kind: 'guard-failed', index: 1 },
    ],
    [
      'is a conflict if the stored event has different content',
      { rows: [equal, other], onExisting: 'commit' },
      conflict('another type'),
    ],
    [
      'is a duplicate if all its events are already stored',
      { rows: [equal, row('None', 'equal')] },
      { kind: 'duplicate' },
    ],
    [
      "is a duplicate if its event is already stored, even if a write's condition failed",
      { writes: [FAILED], rows: [equal] },
      { kind: 'duplicate' },
    ],
    [
      'is a duplicate if its event is already stored, even if its sequence number is taken',
      { rows: [taken, equal] },
      { kind: 'duplicate' },
    ],
    ['is a conflict if it contains both stored and new events', { rows: [equal, absent] }, conflict('stored already')],
    [
      'is retried if one event is stored and another conflicts with a concurrent transaction',
      { rows: [equal, row('TransactionConflict', 'absent')] },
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
    ['is retried without an entry of `cancels` that came too late', { rows: [absent, tooLate] }, { kind: 'change' }],
    [
      'reports a failed condition, even if an entry of `cancels` came too late',
      { writes: [FAILED], rows: [tooLate] },
      conditionFailed(0),
    ],
    [
      'is a duplicate if its event is already stored, even if an entry of `cancels` came too late',
      { rows: [equal, tooLate] },
      { kind: 'duplicate' },
    ],
    [
      'counts as committed if an earlier attempt has already applied its `cancels`',
      { writes: [FAILED], rows: [done] },
      { kind: 'committed' },
    ],
    ['is rebuilt if one of its events was canceled in advance', { rows: [canceled, absent] }, { kind: 'change' }],
    [
      'is a conflict if one event was canceled in advance and another is already stored',
      { rows: [canceled, equal] },
      conflict('stored already'),
    ],
    ['is rebuilt if an automatic sequence number is taken', { rows: [taken, unseen] }, { kind: 'change' }],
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
      'is retried unchanged if the conflicting row no longer exists',
      { rows: [row(FAILED, 'absent')] },
      again('TransactionCanceledException'),
    ],
  ])('%s', (_, given, decision) => {
    expect(decideCancellation(cancellation(given))).toEqual(decision)
  })

  it.each<[string, Partial<Cancellation>]>([
    ['a condition failed, and an event may be stored by this call', { writes: [FAILED], rows: [unseen] }],
    ['a guard failed and no event is reported', { guards: [FAILED], rows: [unseen], onExisting: 'commit' }],
    ['a duplicate and an event that is not reported', { rows: [equal, unseen] }],
    ['a number that the caller gave and a key that is not reported', { rows: [chosen, unseen] }],
    ['a duplicate and a cancel that is not reported', { rows: [equal, row('None', undefined, 'cancel')] }],
    ['an engine that returns no old item', { rows: [row(FAILED)] }],
  ])('requires reading the outbox rows to determine the outcome: %s', (_, given) => {
    expect(decideCancellation(cancellation(given))).toEqual({ kind: 'look' })
  })
})
