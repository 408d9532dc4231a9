import { describe, expect, it } from 'vitest'
import { DEFAULT_BACKOFF } from '../../../../src/base/backoff.ts'
import { type ClaimRequest, decideClaim } from '../../../../src/ledger/claim/decide-claim.ts'
import { type LedgerRow, NEVER_DUE } from '../../../../src/ledger/format/ledger-row.ts'

const NOW = 1_800_000_000_000
const LIFE = NOW - 60_000

const entry = (fields: Partial<LedgerRow>): LedgerRow => ({
  id: 'e1',
  name: 'shop/reserve',
  status: 'running',
  token: 't1',
  lease: NOW - 1,
  attempts: 0,
  runs: 1,
  changed: NOW - 30_000,
  due: 0,
  round: LIFE,
  expires: NOW / 1000 + 1000,
  ...fields,
})

const request = (fields: Partial<ClaimRequest> = {}): ClaimRequest => ({
  id: 'e1',
  name: 'shop/reserve',
  round: LIFE,
  lease: NOW + 30_000,
  alone: false,
  maxAttempts: 8,
  backoff: DEFAULT_BACKOFF,
  ...fields,
})

const ANEW = { status: 'free', state: { status: 'running', attempts: 0, round: LIFE, runs: 2 } }

describe('deciding whether to run a handler for an event', () => {
  it('allows the run if the event has no ledger row', () => {
    expect(decideClaim(undefined, request(), NOW)).toEqual({ ...ANEW, state: { ...ANEW.state, runs: 1 } })
  })

  it('ignores an expired ledger row that TTL has not deleted yet', () => {
    for (const status of ['running', 'alone', 'failed', 'dead', 'done'] as const) {
      const expired = entry({ status, attempts: 8, lease: NOW + 1, expires: NOW / 1000 })
      expect(decideClaim(expired, request(), NOW)).toEqual(ANEW)
    }
  })

  it('skips a duplicate of an event that is already handled or dead-lettered', () => {
    expect(decideClaim(entry({ status: 'done' }), request(), NOW)).toEqual({ status: 'done' })
    expect(decideClaim(entry({ status: 'dead' }), request(), NOW)).toEqual({ status: 'dead' })
  })

  it('skips a late copy of the original message after a redrive or replay has finished', () => {
    const old = request({ round: LIFE - 1 })
    expect(decideClaim(entry({ status: 'done' }), old, NOW)).toEqual({ status: 'done' })
    expect(decideClaim(entry({ status: 'dead' }), old, NOW)).toEqual({ status: 'dead' })
  })

  it('resets the attempt count on a redrive or replay', () => {
    const later = request({ round: LIFE + 1 })
    const anew = { status: 'free', state: { status: 'running', attempts: 0, round: LIFE + 1, runs: 2 } }
    expect(decideClaim(entry({ status: 'done', attempts: 3 }), later, NOW)).toEqual(anew)
    expect(decideClaim(entry({ status: 'dead', attempts: 8 }), later, NOW)).toEqual(anew)
    expect(decideClaim(entry({ status: 'failed', due: NEVER_DUE }), later, NOW)).toEqual(anew)
    expect(decideClaim(entry({ status: 'alone', attempts: 7 }), later, NOW)).toEqual(anew)
  })

  it("waits for another process's lease to expire, even for a redrive or replay", () => {
    for (const status of ['running', 'alone'] as const) {
      const live = entry({ status, lease: NOW + 1 })
      expect(decideClaim(live, request({ alone: true, round: LIFE + 1 }), NOW)).toEqual({
        status: 'deferred',
        until: NOW + 1,
      })
    }
  })

  it('requires a retry in isolation from other events after a process crash', () => {
    const lapsed = entry({ status: 'running', lease: NOW, attempts: 2 })
    expect(decideClaim(lapsed, request(), NOW)).toEqual({ status: 'suspect' })
    expect(decideClaim(lapsed, request({ alone: true }), NOW)).toEqual({
      status: 'free',
      state: { status: 'alone', attempts: 2, round: LIFE, runs: 2 },
      takenOver: 'lapsed',
    })
  })

  it.each([
    ['running', 2, 'lapsed'],
    ['alone', 3, 'crashed'],
  ] as const)(
    'lets a crashed `%s` event be dead-lettered as soon as its lease has expired',
    (status, attempts, takenOver) => {
      const crashed = entry({ status, lease: NOW, attempts: 2 })
      const early = request({ early: true })
      expect(decideClaim(crashed, request(), NOW).status).toBe(status === 'alone' ? 'deferred' : 'suspect')
      expect(decideClaim(crashed, early, NOW - 1)).toEqual({ status: 'deferred', until: NOW })
      expect(decideClaim(crashed, early, NOW)).toEqual({
        status: 'free',
        state: { status: 'running', attempts, round: LIFE, runs: 2 },
        takenOver,
      })
    },
  )

  it("measures the backoff after a crash from the lease's expiry time", () => {
    const lapsed = entry({ status: 'alone', lease: NOW })
    expect(decideClaim(lapsed, request({ alone: true }), NOW)).toEqual({ status: 'deferred', until: NOW + 5000 })
  })

  it('counts a crash as a failed attempt if no other event was running in the process', () => {
    const crashed = entry({ status: 'alone', lease: NOW - 4999, attempts: 0 })
    expect(decideClaim(crashed, request({ alone: true }), NOW)).toEqual({ status: 'deferred', until: NOW + 1 })
    expect(decideClaim(crashed, request({ alone: true }), NOW + 1)).toEqual({
      status: 'free',
      state: { status: 'alone', attempts: 1, round: LIFE, runs: 2 },
      takenOver: 'crashed',
    })
    expect(decideClaim(crashed, request(), NOW + 1)).toEqual({ status: 'suspect' })
  })

  it('makes the event a dead letter if a crash used up its last attempt', () => {
    const decision = decideClaim(entry({ status: 'alone', attempts: 7 }), request({ alone: true }), NOW)
    expect(decision).toMatchObject({
      status: 'exhausted',
      exhausted: { status: 'alone', token: 't1', attempts: 8, failure: expect.stringContaining('the process ended') },
    })
  })

  it('allows a retry only after its backoff has elapsed, and keeps the attempt count', () => {
    const failed = entry({ status: 'failed', due: NOW + 1, attempts: 3 })
    expect(decideClaim(failed, request(), NOW)).toEqual({ status: 'deferred', until: NOW + 1 })
    expect(decideClaim(failed, request(), NOW + 1)).toEqual({
      status: 'free',
      state: { status: 'running', attempts: 3, round: LIFE, runs: 2 },
    })
  })

  it('keeps the latest redrive in the ledger row if a message from before that redrive arrives', () => {
    const failed = entry({ status: 'failed', round: LIFE + 9 })
    expect(decideClaim(failed, request(), NOW)).toMatchObject({ state: { round: LIFE + 9 } })
    expect(decideClaim(failed, request({ round: LIFE + 10 }), NOW)).toMatchObject({ state: { round: LIFE + 10 } })
  })

  it('refuses the run if the event has used up its attempts', () => {
    const { failure, ...silent } = entry({ status: 'failed', attempts: 1, due: NEVER_DUE, failure: 'no stock' })
    expect(decideClaim({ ...silent, failure: 'no stock' }, request(), NOW)).toMatchObject({
      status: 'exhausted',
      exhausted: { attempts: 1, failure, status: 'failed' },
    })
    expect(decideClaim(silent, request(), NOW)).toMatchObject({ exhausted: { failure: 'no reason stored' } })
  })

  it('ignores a lease or retry time from a clock more than ten minutes ahead', () => {
    const ahead = { lease: NOW + 86_400_000, due: NOW + 86_400_000, changed: NOW + 600_001 }
    const inTime = { ...ahead, changed: NOW + 600_000 }
    for (const status of ['running', 'alone', 'failed'] as const) {
      expect(decideClaim(entry({ ...ahead, status }), request({ alone: true }), NOW)).toMatchObject({ status: 'free' })
      expect(decideClaim(entry({ ...inTime, status }), request({ alone: true }), NOW).status).toBe('deferred')
    }
  })
})
