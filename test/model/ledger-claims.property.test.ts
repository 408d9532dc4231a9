import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { DEFAULT_BACKOFF } from '../../src/base/backoff.ts'
import type { Claim } from '../../src/ledger/claim/decide-claim.ts'
import { NEVER } from '../../src/ledger/format/ledger-row.ts'
import { createClaims } from '../../src/ledger/ledger.ts'
import { proves } from '../support/cases.ts'
import { testClock } from '../support/clock.ts'
import { createLedgerRows } from '../support/ledger-rows.ts'
import { runs } from './runs.ts'

const WORKERS = 4
const MAX_ATTEMPTS = 3
const LEASE_MS = 10_000

/**
 * A random action of one worker. A worker keeps its claim object after the lease has expired, so it can attempt a stale
 * write.
 */
const step = fc.record({
  worker: fc.nat({ max: WORKERS - 1 }),
  action: fc.constantFrom('claim', 'claim-alone', 'claim-alone', 'complete', 'fail', 'fail', 'release', 'forget'),
  /** The milliseconds that pass before the action. */
  pause: fc.constantFrom(0, 0, 0, 100, 6000, 11_000, 30_000),
  later: fc.integer({ min: 0, max: 5 }).map((n) => n === 0),
})

describe('the claim on an event in the ledger', () => {
  it('is held by only one process at a time when several compete for it', proves('late-worker'), async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 60, size: 'max' }), async (steps) => {
        const clock = testClock(1_800_000_000_000)
        const store = createLedgerRows(clock)
        const ledger = createClaims({ store, clock, keepSeconds: 30 * 86_400 })
        const key = { id: 'e', name: 'c/h' }
        const held = new Map<number, Claim>()
        let round = 1
        for (const { worker, action, pause, later } of steps) {
          clock.advance(pause)
          const before = store.row(key)
          const mine = held.get(worker)
          const owns = mine !== undefined && before?.token === mine.token && before.status === mine.status
          if (action === 'claim' || action === 'claim-alone') {
            if (later) round++
            const lease = clock.now() + LEASE_MS
            const request = {
              ...key,
              round,
              lease,
              alone: action === 'claim-alone',
              maxAttempts: MAX_ATTEMPTS,
              backoff: DEFAULT_BACKOFF,
            }
            const outcome = await ledger.claim(request)
            if (outcome.status === 'claimed') {
              // A claim may succeed only if the previous owner has finished or its lease has expired.
              const held = before?.status === 'running' || before?.status === 'alone'
              expect(held && before.lease > clock.now()).toBe(false)
              expect(outcome.claim.attempts).toBeLessThan(MAX_ATTEMPTS)
              // After an expired lease, the event is normally retried in isolation (`alone`). The exception is a
              // crash on the last attempt followed by a redrive, which starts as a normal run.
              const anew = before?.status === 'alone' && before.attempts + 1 >= MAX_ATTEMPTS && round > before.round
              if (held) expect(outcome.claim.status).toBe(anew ? 'running' : 'alone')
            } else if (outcome.status === 'exhausted' && before?.status === 'alone') {
              // The process of the last attempt may be frozen rather than dead. Marking the row as failed keeps it
              // from completing later.
              expect(store.row(key)).toMatchObject({ status: 'failed', due: NEVER, attempts: MAX_ATTEMPTS })
            } else {
              expect(store.row(key)).toEqual(before)
            }
            if (outcome.status === 'claimed') held.set(worker, outcome.claim)
            if (outcome.status === 'exhausted') {
              // Attempts that were used before a redrive must not make the redriven message a dead letter.
              expect(outcome.exhausted.round).toBeGreaterThanOrEqual(round)
              await ledger.markDead(outcome.exhausted)
            }
          } else if (action === 'forget') {
            held.delete(worker)
          } else if (mine !== undefined) {
            const attempts = mine.attempts + 1
            const outcome =
              action === 'complete'
                ? await ledger.complete(mine)
                : action === 'release'
                  ? await ledger.release(mine, { due: clock.now() + 1000, reason: 'busy' })
                  : await ledger.fail(mine, {
                      attempts,
                      due: attempts >= MAX_ATTEMPTS ? NEVER : clock.now() + 1000,
                      reason: 'failed',
                    })
            const after = store.row(key)
            if (!owns) expect(after).toEqual(before)
            else expect(outcome.status).toBe('written')
            expect(after?.attempts ?? 0).toBeLessThanOrEqual(MAX_ATTEMPTS)
          }
        }
      }),
      runs(300),
    )
  })
})
