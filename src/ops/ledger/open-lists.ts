import type { LedgerTable } from '../../ledger/items.ts'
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
    if (!isIndexMissing(error) && !isDenied(error)) throw error
    const why = isDenied(error)
      ? 'that needs dynamodb:Query on its index `open`, and dynamodb:BatchGetItem'
      : 'it has no index `open` yet. `dynamodb-outbox doctor` says how to add it'
    unchecked.add(`retries and stored dead letters in table ${ledger.tableName}: ${why}`)
  }
}
