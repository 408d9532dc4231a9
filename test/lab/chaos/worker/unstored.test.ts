import { describe, expect, it } from 'vitest'
import type { Claim } from '../../../../src/ledger/decide-claim.ts'
import type { Ledger } from '../../../../src/ledger/ledger.ts'
import { createManualClock } from '../../../../src/testing/index.ts'
import type { JournalLine } from '../audit/books.ts'
import { notingUnstored } from './unstored.ts'

const UNAVAILABLE = { status: 'unavailable', reason: 'TimeoutError' }
const rejectedBy = (token: string) => ({ status: 'stale', entry: { token } })

/** Makes each write that ends a claim return `outcome`, and returns the journal lines that these writes produce. */
async function linesAfter(outcome: object, status: Claim['status'], leaseLeftMs: number): Promise<JournalLine[]> {
  const clock = createManualClock()
  const lines: JournalLine[] = []
  const write = async () => outcome
  const inner = { complete: write, decline: write, fail: write, release: write, limits: { awaitTurn: write } }
  const ledger = notingUnstored({ clock, note: (line) => void lines.push(line) }, inner as unknown as Ledger)
  const claim = { id: 'e', name: 'h', token: 'ours', status, lease: clock.now() + leaseLeftMs } as Claim
  for (const end of [ledger.complete, ledger.decline, ledger.fail, ledger.release, ledger.limits?.awaitTurn])
    expect(await end?.(claim, {} as never, 0)).toBe(outcome)
  return lines
}

describe('The chaos test', () => {
  it.each([
    ['the ledger is still unavailable at the deadline', UNAVAILABLE, 8000],
    ["the ledger row has another process's token", rejectedBy('theirs'), 60_000],
  ])('lets a retry in isolation use up an attempt if %s', async (_, outcome, leaseLeftMs) => {
    const line = { kind: 'unstored', id: 'e', handler: 'h', token: 'ours' }
    expect(await linesAfter(outcome, 'alone', leaseLeftMs)).toEqual(Array(5).fill(line))
  })

  it.each([
    ['its result was stored', { status: 'written' }, 'alone', 0],
    ['its consumer has time to retry a failed write', UNAVAILABLE, 'alone', 8001],
    ['its ledger row still has its token', rejectedBy('ours'), 'alone', 0],
    ['it was not a retry in isolation', UNAVAILABLE, 'running', 0],
  ] as const)('does not count a run as a crash if %s', async (_, outcome, status, leaseLeftMs) => {
    expect(await linesAfter(outcome, status, leaseLeftMs)).toEqual([])
  })
})
