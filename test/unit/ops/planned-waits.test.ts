import { describe, expect, it } from 'vitest'
import type { LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import { plannedWait, reasonOf } from '../../../src/ops/planned-waits.ts'
import { isPlanned, type OpenEvent } from '../../../src/ops/status/open-events.ts'

const NOW = 1_800_000_000_000
const LIMIT = { name: 'provider', runs: 1, perSeconds: 60 }
const WAIT = 'waits for its turn'

const waiting = (fields: Partial<LedgerRow> = {}): LedgerRow => ({
  id: 'e1',
  name: 'shop/pay',
  status: 'failed',
  waits: true,
  failure: WAIT,
  token: 't1',
  turn: { ...LIMIT, at: NOW + 60_000, token: 't1' },
  lease: 0,
  attempts: 0,
  runs: 0,
  changed: NOW,
  due: NOW + 60_000,
  round: 0,
  expires: NOW / 1000 + 1000,
  ...fields,
})

const threwAt = (at: number): Partial<LedgerRow> => ({
  attempts: 1,
  runs: 2,
  errors: [{ name: 'Error', message: 'no stock', frames: [], causes: [], at, attempt: 1 }],
})

const deferredAt = (at: number): Partial<LedgerRow> => ({
  deferral: { reason: 'not ready', isRequested: true, round: 0, runs: 1, count: 1, since: at, at },
})

describe('an event that waits for its turn', () => {
  it('gives that wait as its reason if it has not run', () => {
    expect(reasonOf(waiting())).toBe(WAIT)
  })

  it('gives the later of its error and its deferral as its reason', () => {
    expect(reasonOf(waiting({ ...deferredAt(NOW - 2000), ...threwAt(NOW - 1000) }))).toBe('Error: no stock')
    expect(reasonOf(waiting({ ...threwAt(NOW - 2000), ...deferredAt(NOW - 1000) }))).toBe('not ready')
  })

  it('is part of a normal backlog until its third failed attempt', () => {
    const isPlannedAfter = (attempts: number): boolean =>
      isPlanned({ plan: { limit: LIMIT }, row: waiting({ attempts }) } as OpenEvent)
    expect([2, 3].map(isPlannedAfter)).toEqual([true, false])
  })
})

describe('an event that runs after its turn', () => {
  const RUNNING = { status: 'running', token: 't2', lease: NOW + 30_000 } as const

  it('no longer gives the wait as its reason', () => {
    const row = waiting({ ...RUNNING, runs: 1 })
    expect(plannedWait(row)).toBe('turn')
    expect(reasonOf(row)).toBeUndefined()
  })

  it('still gives the error from before the wait', () => {
    expect(reasonOf(waiting({ ...RUNNING, ...threwAt(NOW - 1000) }))).toBe('Error: no stock')
  })
})
