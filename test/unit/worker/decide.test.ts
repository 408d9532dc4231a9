import { describe, expect, it } from 'vitest'
import type { Retry, TaskOutcome } from '../../../src/handler/task/task.ts'
import { decideRow, decideStall, decideWait } from '../../../src/worker/decide.ts'

const now = 1_000_000
const retry = (because: Retry['because'], inMs: number): Retry => ({ status: 'retry', because, due: now + inMs })
const [HANDLED, DONE, DEAD, SUSPECT] = [
  { status: 'handled' },
  { status: 'done' },
  { status: 'dead' },
  { status: 'suspect' },
] as const
const OWNER = { row: { due: now }, now, isOwner: true, isNoted: true }
const OTHER = { ...OWNER, isOwner: false }

describe('decideRow', () => {
  it.each<[string, readonly TaskOutcome[]]>([
    ['accepted', []],
    ['accepted', [HANDLED, DONE]],
    ['refused', [HANDLED, DEAD]],
  ])('says %s for %j', (status, outcomes) => {
    expect(decideRow({ ...OWNER, outcomes })).toEqual({ status })
  })

  it.each<[string, typeof OWNER, readonly (TaskOutcome | undefined)[], number, string, boolean]>([
    ['the earliest retry', OWNER, [retry('stored', 9000), retry('stored', 7000)], 7000, 'always', false],
    ['a retry beside a dead letter', OWNER, [DEAD, retry('stored', 9000)], 9000, 'always', false],
    ['a short backoff', OWNER, [retry('stored', 1000)], 1000, 'always', false],
    ['a retry that is due at once', OWNER, [retry('stored', 0)], 250, 'always', false],
    ['a near turn or page', OWNER, [retry('turn', 5000), retry('page', 6000)], 5000, 'at-shutdown', false],
    ['a far turn', OWNER, [retry('turn', 5001)], 5001, 'always', false],
    ['a near turn beside a failure', OWNER, [retry('turn', 1000), retry('stored', 9000)], 1000, 'always', false],
    ["another process's near turn", OTHER, [retry('turn', 1000)], 1000, 'never', false],
    ["another process's lease", OTHER, [retry('row', 60_000)], 60_000, 'if-unchanged', false],
    ['a lease that was seen before a run', OWNER, [retry('row', 60_000), HANDLED], 250, 'always', false],
    ['the stored end of a pause', { ...OTHER, row: { due: now + 9000 } }, [retry('pause', 8000)], 9000, 'never', false],
    ['the first seconds of a pause', OTHER, [retry('pause', 6000)], 5000, 'never', false],
    ['a longer pause', OTHER, [retry('pause', 20_000)], 20_000, 'if-unchanged', false],
    ['a suspect', OWNER, [SUSPECT, retry('turn', 1000)], 250, 'always', false],
    ['an unavailable ledger', OTHER, [retry('ledger', 5000)], 5000, 'never', true],
    ['a handler that did not get to run', OWNER, [DEAD, undefined], 250, 'always', true],
    ['an unrecorded success', { ...OWNER, isNoted: false }, [HANDLED, DEAD], 250, 'always', true],
  ])('waits for %s', (_, facts, outcomes, inMs, write, isStall) => {
    expect(decideRow({ ...facts, outcomes })).toEqual({ status: 'waits', due: now + inMs, write, isStall })
  })
})

it.each([
  ['never', 'a short wait', now, 5000],
  ['if-unchanged', 'a longer wait', now, 5001],
  ['never', 'a wait that the row already shows', now + 30_000, 60_000],
  ['if-unchanged', 'a wait that ends before the one on the row', now + 90_000, 60_000],
  ['if-unchanged', "a wait if the row's time comes from a wrong clock", now + 700_000, 800_000],
])('a process without a claim decides "%s" about writing %s', (write, _, due, inMs) => {
  expect(decideWait({ ...OTHER, row: { due } }, now + inMs).write).toBe(write)
})

it('a stall does not hide the row from other processes', () => {
  expect(decideStall(OTHER)).toEqual({ status: 'waits', due: now + 5000, write: 'never', isStall: true })
})
