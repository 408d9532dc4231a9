import { expect, test } from 'vitest'
import { type LedgerRow, NEVER } from '../../../src/ledger/ledger-row.ts'
import { nextTry, openState, type State, stateOf } from '../../../src/ledger/state.ts'
import { LEDGER_TABLE } from '../../../src/table/definition.ts'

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

const ROWS: readonly (readonly [State, Pick<LedgerRow, 'status'> & Partial<LedgerRow>, string, number?])[] = [
  ['running', { status: 'running', due: NEVER, waits: true }, 'running', 70],
  ['alone', { status: 'alone' }, 'running', 70],
  ['retrying', { status: 'failed', due: 60 }, 'retrying', 60],
  ['retrying', { status: 'failed', due: 60, position: 0 }, 'retrying', 60],
  ['retrying', { status: 'failed', due: 0 }, 'retrying', 0],
  ['waiting', { status: 'failed', due: 60, waits: true, position: 1 }, 'waiting', 60],
  ['parked', { status: 'failed', position: 0, waits: true }, 'parked', 0],
  ['exhausted', { status: 'failed', due: NEVER, position: 0 }, 'dead'],
  ['dead', { status: 'dead', due: NEVER }, 'dead'],
  // If a crash made the event a dead letter, older releases leave the time of an earlier retry in `due`.
  ['dead', { status: 'dead', due: 50 }, 'dead'],
  ['redriven', { status: 'dead', due: 51 }, 'dead'],
  ['handled', { status: 'done', due: 51 }, 'done'],
  ['discarded', { status: 'done', closed: 'discarded' }, 'done'],
  ['forgotten', { status: 'done', closed: 'forgotten' }, 'done'],
  ['moved', { status: 'done', closed: 'moved' }, 'done'],
]

test.for(ROWS)(
  'a ledger row\'s state is derived from its attributes: "%s" from %j',
  ([state, stored, listed, next]) => {
    const row = { ...base, ...stored }
    expect([stateOf(row), openState(row), nextTry(row)]).toEqual([state, listed, next])
  },
)

test('a missing ledger row has the state "none"', () => {
  expect(stateOf(undefined)).toBe('none')
})

test("an unfinished ledger row's state can be derived from the GSI projection alone", () => {
  for (const [state, stored] of ROWS.filter(([, { status }]) => status !== 'done')) {
    const kept = Object.entries({ ...base, ...stored }).filter(([name]) => LEDGER_TABLE.index?.include?.includes(name))
    expect(stateOf(Object.fromEntries(kept) as LedgerRow)).toBe(state)
  }
})
