import { type Selection, selectsRowsOnly } from '../selection.ts'
import { NO_LEDGER } from '../show/list-retries.ts'
import { type CheckedSystem, hasLedger } from '../system.ts'
import type { SkippedChecks } from '../unchecked.ts'

/** Without a ledger, only dead outbox rows can be read. This adds that to `unchecked`, unless only those are selected. */
export function noteMissingLedger(system: CheckedSystem, select: Selection, unchecked: SkippedChecks): void {
  if (!hasLedger(system) && !selectsRowsOnly(select)) unchecked.add(NO_LEDGER)
}
