import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { scanLedger } from '../../ops/store/open-lists.ts'
import { type CheckedSystem, ledgers } from '../../ops/system.ts'

/** Reads all rows of all ledgers. Only for `dev`, where a scan costs nothing. */
export async function readLocalLedgers(system: CheckedSystem): Promise<readonly LedgerRow[]> {
  const rows: LedgerRow[] = []
  await Promise.all(ledgers(system).map((ledger) => scanLedger(ledger, (row) => rows.push(row), { all: true })))
  return rows
}
