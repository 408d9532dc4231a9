import { LONGEST_CALL_MS } from '../base/time-budget.ts'
import type { PendingRow } from '../table/read-row.ts'
import { isDueAt } from '../table/row.ts'
import type { PendingReason } from './decide-retry.ts'
import type { RelayRun } from './run.ts'
import type { InsertedRow } from './stream-record.ts'

/** Says why a row is pending, given the destinations that still need it or an earlier row of its group. */
export function pendingReasonOf(run: RelayRun, heldBack: ReadonlySet<string>): PendingReason {
  // Once all breakers are open, the run ends without trying its remaining rows.
  const wasNotTried = heldBack.size === 0 && run.senders.every((sender) => sender.facts().isTripped)
  const faults = run.senders.filter(({ name }) => wasNotTried || heldBack.has(name)).map(({ facts }) => facts().fault)
  if (faults.includes('brief') && !faults.includes('slow')) return 'brief-fault'
  return heldBack.size > 0 ? 'unsent' : 'other'
}

/**
 * Says why the row of a stream record is pending. A brief fault leads to wake-ups, so the row counts as just `unsent`
 * if it is too old for them.
 */
export function pendingReasonOfRecord(
  run: RelayRun,
  { parsed }: InsertedRow,
  heldBack: ReadonlySet<string>,
): PendingReason {
  const pendingReason = pendingReasonOf(run, heldBack)
  // An old record has no `parsed`. The sweeper may already be sending its row.
  const isTooOld = parsed?.kind !== 'pending' || isNearlyDue(parsed.row, run.clock.now())
  return pendingReason === 'brief-fault' && isTooOld ? 'unsent' : pendingReason
}

/**
 * Whether the sweeper may send a row before a request that starts now has ended. A retry leaves such a row alone. A row
 * without `due` must count too, because the relay adds it to the GSI only if it leaves it to the sweeper.
 */
export function isNearlyDue({ due = 0 }: PendingRow, now: number): boolean {
  return isDueAt(due, now + LONGEST_CALL_MS)
}
