import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isIndexMissing, listOpen, type OpenEntry } from '../../ledger/operations/list-open.ts'
import { scanLedgerRows } from '../../ledger/store/dynamo-reads.ts'
import { isDenied, type Unchecked } from '../unchecked.ts'

/**
 * Lists unfinished events from the ledger's GSI. If the GSI is missing or IAM denies access, it stops and adds a
 * warning to `unchecked`. It also stops when the signal aborts.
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

/**
 * Awaits a read of the ledger's GSI. If the GSI is missing or IAM denies access, returns undefined and adds a warning
 * to `unchecked`.
 */
export function ifIndexReadable<Result>(
  read: Promise<Result>,
  ledger: LedgerTable,
  unchecked: Unchecked,
): Promise<Result | undefined> {
  return read.catch((error: unknown) => noteUnlisted(error, ledger, unchecked))
}

/** Adds a warning to `unchecked` for a missing GSI or denied access. Rethrows any other error. */
function noteUnlisted(error: unknown, ledger: LedgerTable, unchecked: Unchecked): undefined {
  if (!isIndexMissing(error) && !isDenied(error)) throw error
  const why = isDenied(error)
    ? 'that needs dynamodb:Query on its index `open`, and dynamodb:BatchGetItem'
    : 'it has no index `open` yet. `doctor` says how to add it'
  unchecked.add(`${UNLISTED} ${ledger.tableName}: ${why}`)
}

const UNLISTED = 'retries and stored dead letters in table'

/** Returns those entries of `unchecked` that are about a ledger's GSI. Such a ledger may have any number of dead letters. */
export function unlistedLedgers(unchecked: Iterable<string> = []): readonly string[] {
  return [...unchecked].filter((what) => what.startsWith(UNLISTED))
}

/**
 * Scans the first 1 MB of a ledger, or the whole table with `all`. Returns true if every row was read. If IAM denies
 * the scan, returns false instead of throwing.
 */
export async function scanLedger(
  ledger: LedgerTable,
  visit: (row: LedgerRow) => void,
  { all = false, signal }: { readonly all?: boolean | undefined; readonly signal?: AbortSignal | undefined } = {},
): Promise<boolean> {
  try {
    for await (const { rows, isLast } of scanLedgerRows(ledger)) {
      for (const row of rows) visit(row)
      if (!all || signal?.aborted) return isLast
    }
    return true
  } catch (error) {
    if (isDenied(error)) return false
    throw error
  }
}
