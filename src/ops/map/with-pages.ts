import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerRow, WrittenEvent } from '../../ledger/format/ledger-row.ts'
import { readEffects } from '../../ledger/operations/dynamo-pages.ts'
import { emptyLedgerEntry } from '../../ledger/store/ledger-entries.ts'

/**
 * Completes `row.wrote`, the events that a handler wrote. For a paginated handler, the row lists only those of the last
 * page. This adds up to `most` events from earlier pages.
 */
export async function withPages<Row extends LedgerRow>(
  ledger: LedgerTable,
  row: Row,
  most = Number.POSITIVE_INFINITY,
): Promise<Row> {
  if (row.paged === undefined) return row

  const earlier: WrittenEvent[] = []
  const withoutLastPage = { ...emptyLedgerEntry(ledger, row), row: { ...row, wrote: [], history: [] } }
  for await (const { names } of readEffects([withoutLastPage])) {
    earlier.push(names)
    if (earlier.length >= most) break
  }
  return { ...row, wrote: [...earlier, ...(row.wrote ?? [])] }
}
