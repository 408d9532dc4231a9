import { valuesOf } from '../one-or-many.ts'
import { type Selection, selectsRowsOnly } from '../selection.ts'
import { NO_LEDGER } from '../show/list-retries.ts'
import { type CheckedSystem, hasLedger } from '../system.ts'
import { NO_OUTBOX, type Unchecked } from '../unchecked.ts'

/**
 * Adds to `unchecked` where selected dead letters may be that the system does not name. A system of workers has no DLQ,
 * and the outbox table can be in another account. So those two count only if the selection asks for them.
 */
export function noteUnreadPlaces(system: CheckedSystem, select: Selection, unchecked: Unchecked): void {
  const handlers = valuesOf(select.handler)
  if (system.outboxTable === undefined && handlers.some((handler) => selectsRowsOnly({ handler })))
    unchecked.add(NO_OUTBOX)
  if (selectsRowsOnly(select)) return

  if (!hasLedger(system)) unchecked.add(NO_LEDGER)
  else if (system.consumers.length === 0 && handlers.includes('sqs'))
    unchecked.add('the dead-letter queues: no consumer is known (--consumer)')
}
