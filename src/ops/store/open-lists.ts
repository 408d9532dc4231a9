import { scanRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { isIndexMissing, listOpen, type OpenEntry } from '../../ledger/list-open.ts'
import { isDenied, type Unchecked } from '../unchecked.ts'

/**
 * Lists open failures. If the ledger has no index or the role may not read it, the list ends, and `unchecked` says so.
 * It also ends if the signal aborts.
 */
export async function* openEntries(
  ledger: LedgerTable,
  options: Parameters<typeof listOpen>[1],
  unchecked: Unchecked,
): AsyncGenerator<OpenEntry> {
  try {
    yield* listOpen(ledger, options)
  } catch (error) {
    if (options.signal?.aborted) return
    noteUnlisted(error, ledger, unchecked)
  }
}

/** Awaits a read of the index. If it is missing or may not be read, the result is undefined, and `unchecked` says so. */
export function ifListed<Result>(
  read: Promise<Result>,
  ledger: LedgerTable,
  unchecked: Unchecked,
): Promise<Result | undefined> {
  return read.catch((error: unknown) => noteUnlisted(error, ledger, unchecked))
}

/** Throws any other error again. */
function noteUnlisted(error: unknown, ledger: LedgerTable, unchecked: Unchecked): undefined {
  if (!isIndexMissing(error) && !isDenied(error)) throw error
  const why = isDenied(error)
    ? 'that needs dynamodb:Query on its index `open`, and dynamodb:BatchGetItem'
    : 'it has no index `open` yet. `doctor` says how to add it'
  unchecked.add(`retries and stored dead letters in table ${ledger.tableName}: ${why}`)
}

/**
 * Reads the rows of a ledger: all of them with `all`, otherwise its first 1 MB. Returns whether that was the whole
 * table. A role that may not scan it sees no rows.
 */
export async function scanLedger(
  ledger: LedgerTable,
  visit: (row: LedgerRow) => void,
  { all = false, signal }: { readonly all?: boolean | undefined; readonly signal?: AbortSignal | undefined } = {},
): Promise<boolean> {
  try {
    for await (const { rows, isLast } of scanRows(ledger)) {
      for (const row of rows) visit(row)
      if (!all || signal?.aborted) return isLast
    }
    return true
  } catch (error) {
    if (isDenied(error)) return false
    throw error
  }
}
