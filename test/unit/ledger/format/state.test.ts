import { expect, test } from 'vitest'
import { type LedgerRow, NEVER_DUE } from '../../../../src/ledger/format/ledger-row.ts'
import { type LedgerState, nextTry, openState, stateOf } from '../../../../src/ledger/format/state.ts'
import { LEDGER_TABLE } from '../../../../src/table/definition.ts'

const base = {
  id: 'e',
  name: 'c/h',
  token: 't',
  lease: 70,
  attempts: 1,
  runs: 1,
  due: 0,
  changed: 50,
  round: 0,
  expires: 9,
}

const ROWS: readonly (readonly [
  LedgerState,
  string,
  Pick<LedgerRow, 'status'> & Partial<LedgerRow>,
  string,
  number?,
])[] = [
  ['running', 'a process has claimed the event', { status: 'running', due: NEVER_DUE, waits: true }, 'running', 70],
  ['alone', 'the event is claimed for an isolated retry after a crash', { status: 'alone' }, 'running', 70],
  ['retrying', 'a failed event has a retry time', { status: 'failed', due: 60 }, 'retrying', 60],
  [
    'retrying',
    'a failed event has both a retry time and a position in its group',
    { status: 'failed', due: 60, position: 0 },
    'retrying',
    60,
  ],
  ['retrying', 'a failed event can be retried immediately', { status: 'failed', due: 0 }, 'retrying', 0],
  [
    'waiting',
    'the event is postponed without using up an attempt',
    { status: 'failed', due: 60, waits: true, position: 1 },
    'waiting',
    60,
  ],
  [
    'parked',
    'the event is queued behind a dead letter of its group',
    { status: 'failed', position: 0, waits: true },
    'parked',
    0,
  ],
  ['exhausted', 'a failed event has no attempts left', { status: 'failed', due: NEVER_DUE, position: 0 }, 'dead'],
  ['dead', 'the event is a dead letter', { status: 'dead', due: NEVER_DUE }, 'dead'],
  // If a crash made the event a dead letter, older releases leave the time of an earlier retry in `due`.
  ['dead', 'an older release left a past retry time on a dead letter', { status: 'dead', due: 50 }, 'dead'],
  ['redriven', 'a dead letter has a retry time later than its last change', { status: 'dead', due: 51 }, 'dead'],
  ['handled', 'the handler has finished', { status: 'done', due: 51 }, 'handled'],
  ['discarded', 'an operator has discarded the event', { status: 'done', closed: 'discarded' }, 'handled'],
  ['forgotten', '`forget` has erased the event', { status: 'done', closed: 'forgotten' }, 'handled'],
  ['moved', 'the event was redriven under another id or handler name', { status: 'done', closed: 'moved' }, 'handled'],
]

test.for(ROWS)('a ledger row has the state "%s" if %s', ([state, _, stored, listed, next]) => {
  const row = { ...base, ...stored }
  expect(stateOf(row)).toEqual(state)
  expect(openState(row)).toEqual(listed)
  expect(nextTry(row)).toEqual(next)
})

test('a missing ledger row has the state "none"', () => {
  expect(stateOf(undefined)).toBe('none')
})

test("an unfinished ledger row's state can be derived from the GSI projection alone", () => {
  for (const [state, , stored] of ROWS.filter(([, , { status }]) => status !== 'done')) {
    const kept = Object.entries({ ...base, ...stored }).filter(([name]) => LEDGER_TABLE.index?.include?.includes(name))
    expect(stateOf(Object.fromEntries(kept) as LedgerRow)).toBe(state)
  }
})
