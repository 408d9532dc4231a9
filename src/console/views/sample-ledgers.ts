import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { scanLedger } from '../../ops/ledger/open-lists.ts'
import { type CheckedSystem, ledgers } from '../../ops/system.ts'

type Sample = { readonly rows: (LedgerRow & { readonly ledger: LedgerTable })[]; readonly sampled: boolean }

/** Reads the first 1 MB of each ledger, or with `all` everything. `sampled`: some rows were not read. */
export async function sampleLedgers(system: CheckedSystem, all: boolean): Promise<Sample> {
  const rows: Sample['rows'] = []
  const whole = await Promise.all(
    ledgers(system).map((ledger) => scanLedger(ledger, (row) => rows.push({ ...row, ledger }), { all })),
  )
  return { rows, sampled: whole.includes(false) }
}
