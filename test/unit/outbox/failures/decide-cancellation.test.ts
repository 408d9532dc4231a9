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
    ['a row of this call comes before a failed condition', { writes: [FAILED], rows: [own] }, { kind: 'committed' }],
    ['a row of this call comes before a failed guard', { guards: [FAILED], rows: [own] }, { kind: 'committed' }],
    [
      'a guard comes before a duplicate',
      { guards: ['None', FAILED], rows: [equal] },
      { kind: 'guard-failed', index: 1 },
    ],
    ['other content is a conflict', { rows: [equal, other], onExisting: 'commit' }, conflict('another type')],
    ['if all are stored, it is a duplicate', { rows: [equal, row('None', 'equal')] }, { kind: 'duplicate' }],
    ['a duplicate comes before the caller’s condition', { writes: [FAILED], rows: [equal] }, { kind: 'duplicate' }],
    ['a duplicate comes before a taken number', { rows: [taken, equal] }, { kind: 'duplicate' }],
    ['duplicates and new events are a conflict', { rows: [equal, absent] }, conflict('stored already')],
    [
      'some events are stored while another transaction is running',
      { rows: [equal, row('TransactionConflict', 'absent')] },
      again('TransactionConflict'),
    ],
    [
      'a condition failed while another transaction is running',
      { writes: [FAILED], rows: [row('TransactionConflict')] },
      again('TransactionConflict'),
    ],
    ['with `commit`, duplicates are left out', { rows: [absent, equal], onExisting: 'commit' }, { kind: 'change' }],
    [
      'with `commit`, a failed condition comes before a duplicate',
      { writes: ['None', FAILED], rows: [equal], onExisting: 'commit' },
      conditionFailed(1),
    ],
    ['a cancel that is too late is left out', { rows: [absent, tooLate] }, { kind: 'change' }],
    ['a condition comes before a cancel that is too late', { writes: [FAILED], rows: [tooLate] }, conditionFailed(0)],
    ['a duplicate with a cancel that is too late', { rows: [equal, tooLate] }, { kind: 'duplicate' }],
    ['a cancel of this call was applied before', { writes: [FAILED], rows: [done] }, { kind: 'committed' }],
    ['an event that was canceled before is written as canceled', { rows: [canceled, absent] }, { kind: 'change' }],
    ['a canceled event and a duplicate are a conflict', { rows: [canceled, equal] }, conflict('stored already')],
    ['a taken number is replaced by the next', { rows: [taken, unseen] }, { kind: 'change' }],
    ['a taken number that the caller gave is a conflict', { rows: [chosen] }, conflict('sequence')],
    ['the caller’s condition failed, and no row is stored', { writes: [FAILED], rows: [absent] }, conditionFailed(0)],
    ['the caller’s condition failed, and there are no events', { writes: ['None', FAILED] }, conditionFailed(1)],
    ['the caller’s condition comes before a taken number', { writes: [FAILED], rows: [taken] }, conditionFailed(0)],
    [
      'an action that DynamoDB calls wrong',
      { writes: ['None', 'ValidationError'] },
      { kind: 'invalid', index: 1, code: 'ValidationError' },
    ],
    ['after throttling, the same request is sent again', { writes: ['ThrottlingError'] }, again('ThrottlingError')],
    [
      'if the row has disappeared, the same request is sent again',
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
