import { allowNewName } from '../../ledger/operations/change-ledger-entry.ts'
import type { RowSummary } from '../row-summary.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import { readEventId } from './identify-dead-row.ts'

/** Prepares `redrive --as` of a worker's dead row. Without this, the new name would make it a dead letter again. */
export async function renameInRow(
  system: CheckedSystem,
  row: RowSummary,
  { from, as }: { readonly from: readonly string[]; readonly as: string },
): Promise<void> {
  const { ledgerEntries } = await readFromAllLedgers(system, await readEventId(system, row))
  for (const entry of ledgerEntries) if (from.includes(entry.name)) await allowNewName(entry, as)
}
