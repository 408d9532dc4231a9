import { describe, expect, it, vi } from 'vitest'
import type { Claim } from '../../../../src/ledger/claim/decide-claim.ts'
import type { Ledger } from '../../../../src/ledger/ledger.ts'
import { createManualClock } from '../../../../src/testing/index.ts'
import type { JournalLine } from '../audit/observations.ts'
import { notingUnstored } from './unstored.ts'

const clock = createManualClock()
const lease = clock.now() + 60_000
const TIMEOUT = { status: 'unavailable', reason: 'TimeoutError' }
const rejected = (attempts: number, changed: number) => ({ status: 'stale', entry: { attempts, changed } })
const LAST_TRY = { lease: clock.now() + 8000 }

type Case = [condition: string, outcome: object, claim: Partial<Claim>, claimStatus?: 'unavailable']

/** Makes each write that ends a claim return `outcome`, and returns the journal lines that these writes produce. */
async function linesAfter(...[, outcome, changes, status]: Case): Promise<JournalLine[]> {
  const lines: JournalLine[] = []
  const claim = { id: 'e', name: 'h', token: 't', status: 'alone', attempts: 1, lease, ...changes } as Claim
  const write = vi.fn(async () => outcome)
  const writes = { complete: write, decline: write, fail: write, release: write, limits: { awaitTurn: write } }
  const inner = { ...writes, claim: async () => ({ status: status ?? 'claimed', claim }) } as unknown as Ledger
  const ledger = notingUnstored({ clock, note: (line) => void lines.push(line) }, inner)
  await ledger.claim({} as never)
  for (const end of [ledger.complete, ledger.decline, ledger.fail, ledger.release, ledger.limits?.awaitTurn]) {
    expect(await end?.(claim, 'result' as never, 0)).toBe(outcome)
    expect(write).toHaveBeenLastCalledWith(claim, 'result', 0)
  }
  return lines
}

describe("the chaos test's audit", () => {
  it.each<Case>([
    ['the ledger is still unavailable at the deadline', TIMEOUT, LAST_TRY],
    ['a process with a fast clock has counted it as a crash', rejected(2, lease), {}],
  ])('lets a retry after a crash use up an attempt if %s', async (...given) => {
    expect(await linesAfter(...given)).toEqual(Array(5).fill({ kind: 'unstored', id: 'e', handler: 'h', token: 't' }))
  })

  it.each<Case>([
    ['the result was stored', { status: 'written' }, LAST_TRY, 'unavailable'],
    ['the consumer has time to retry a failed write', TIMEOUT, { lease: LAST_TRY.lease + 1 }],
    ['DynamoDB rejects the write as invalid', { ...TIMEOUT, reason: 'ValidationError' }, LAST_TRY],
    ['another process took over before the lease had expired', rejected(2, lease - 1), {}],
    ['the consumer sent its result only after its lease had expired', rejected(2, lease), { lease: clock.now() }],
    ['an operator has changed the ledger row', rejected(1, lease), {}],
    ['its claim got no response, and its release is rejected', rejected(1, 0), {}, 'unavailable'],
    ['the ledger row is gone', { status: 'stale' }, {}],
    ['the ledger row cannot be parsed', { ...TIMEOUT, reason: 'UnreadableRow' }, LAST_TRY],
    ['the write throws a TypeError', { ...TIMEOUT, reason: 'TypeError' }, LAST_TRY],
    ['the event was not being retried after a crash', TIMEOUT, { ...LAST_TRY, status: 'running' }],
  ])('does not excuse a lost attempt if %s', async (...given) => {
    expect(await linesAfter(...given)).toEqual([])
  })
})
