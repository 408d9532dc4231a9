import { isGivenUp } from '../../ledger/format/state.ts'
import { handlerInFailure } from '../../table/worker-failure.ts'
import { eventIdOf, mayHaveOtherId } from '../find/find-event.ts'
import { valuesOf } from '../one-or-many.ts'
import type { RowSummary } from '../row-summary.ts'
import type { Selection } from '../selection.ts'
import { readRow } from '../store/dynamo-outbox-rows.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import { type DeadItem, rowItem } from '../stored-messages/dead-item.ts'
import { type CheckedSystem, consumerPart, selectsHandler } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'

type SelectContext = { readonly system: CheckedSystem; readonly select: Selection; readonly unchecked: Unchecked }

/**
 * A dead outbox row as a list item. When a worker polls the outbox, all its handlers share one outbox row per event.
 * `isShared` is true if several of those handlers may have failed. Discarding the row could then affect a handler that
 * the operator did not select.
 */
type NamedRow = { readonly item: DeadItem; readonly isShared: boolean }

/**
 * Converts a dead outbox row to a list item, with the event id and handler names that the operator's filters need. Two
 * cases take an extra read:
 *
 * - If another program wrote the row, the event id in its body can differ from the row's id.
 * - If several handlers of a worker failed, the row names only one. The others are in the ledger.
 */
export async function identifyDeadRow(
  { system, select, unchecked }: SelectContext,
  row: RowSummary,
): Promise<NamedRow> {
  const { ids } = select
  const id = ids === undefined || ids.includes(row.id) ? row.id : await readEventId(system, row)
  const item = { ...rowItem(row), id }

  const stated = item.handler === 'worker' ? handlerInFailure(row.failure) : undefined
  if (stated === undefined) return { item, isShared: false }

  const consumer = consumerPart(stated)
  const named = valuesOf(select.handler).filter((name) => selectsHandler(consumer, name))
  if (named.length === 0) return { item, isShared: false }
  if (named.includes(consumer)) return { item: { ...item, handlers: [stated] }, isShared: false }

  const { ledgerEntries } = await readFromAllLedgers(system, await readEventId(system, row))
  const dead = ledgerEntries.filter((one) => isGivenUp(one.row)).map(({ name }) => name)
  if (dead.length === 0 && !named.includes(stated))
    unchecked.add('which handlers gave up the dead rows of workers: add --ledger-table, or use --handler worker')

  // The row still names a handler for which the event was discarded since. The only dead one is then another handler.
  const isShared = dead.length !== 1 || dead.some((name) => !named.includes(name))
  return { item: { ...item, handlers: [...new Set([stated, ...dead])] }, isShared }
}

/** The id under which the ledger stores the row's event. */
export async function readEventId(system: CheckedSystem, row: RowSummary): Promise<string> {
  const found = mayHaveOtherId(row) ? await readRow(system, row) : undefined
  return found === undefined ? row.id : eventIdOf(found)
}
