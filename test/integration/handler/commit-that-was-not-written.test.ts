import { expect, it } from 'vitest'
import { silentTelemetry } from '../../../src/base/telemetry.ts'
import { outcomeOfFailedWrite } from '../../../src/handler/result/ledger-writes.ts'
import { memoryOf } from '../../../src/handler/task/memory.ts'
import type { Task } from '../../../src/handler/task/task.ts'
import type { LedgerRow } from '../../../src/ledger/format/ledger-row.ts'
import type { Ledger, LedgerWriteOutcome } from '../../../src/ledger/ledger.ts'
import { testClock } from '../../support/clock.ts'
import { silent } from '../../support/setups/pipeline.ts'

const NOW = 1_800_000_000_000
const claim = {
  id: 'e',
  name: 'c/h',
  token: 'ours',
  status: 'running',
  lease: NOW + 30_000,
  attempts: 2,
  round: 1,
} as const
const lost = (fields: Partial<LedgerRow>): Unwritten => ({
  status: 'stale',
  entry: { ...claim, token: 'another', runs: 1, changed: NOW, due: 0, expires: NOW, ...fields },
})
type Unwritten = Exclude<LedgerWriteOutcome, { status: 'written' }>

it.each<[string, Unwritten, seconds: number]>([
  ['the ledger does not respond, the retry waits for the lease to expire', { status: 'unavailable', reason: 'x' }, 30],
  [
    "another process has taken over, the retry waits for that process's lease to expire",
    lost({ lease: NOW + 60_000, due: NOW + 90_000 }),
    60,
  ],
  ['another process holds an almost expired lease, the retry waits 5 seconds', lost({ lease: NOW + 1 }), 5],
  [
    'another process has recorded a failure, the retry waits until the stored retry time',
    lost({ status: 'failed', lease: NOW + 90_000, due: NOW + 20_000 }),
    20,
  ],
  ['the ledger row is gone, the retry waits 5 seconds', { status: 'stale', entry: undefined }, 5],
])("when a handler's result cannot be saved because %s", (_, outcome, seconds) => {
  const due = NOW + seconds * 1000
  const clock = testClock(NOW)
  const ledger = { tableName: 'ledger' } as Ledger
  const dependencies = { telemetry: silentTelemetry, logger: silent, clock, ledger, memory: memoryOf(ledger, clock) }
  const task = { job: { name: 'c/h' }, arrival: { id: 'e', receiveCount: 1 } } as Task
  const because = outcome.status === 'unavailable' ? 'ledger' : 'row'
  expect(outcomeOfFailedWrite(dependencies, task, { ...claim, runs: 1 }, outcome)).toEqual({
    status: 'retry',
    due,
    because,
  })
})
