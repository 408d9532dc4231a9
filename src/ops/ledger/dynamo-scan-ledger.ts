import { type AttributeValue, ScanCommand } from '@aws-sdk/client-dynamodb'
import { plainItem } from '../../aws/marshal.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import { type LedgerRow, parseLedgerRow } from '../../ledger/ledger-row.ts'
import { isDenied } from '../unchecked.ts'

/**
 * Reads the rows of a ledger: all of them with `all`, otherwise its first 1 MB. Returns whether that was the whole
 * table. A role that may not scan it sees no rows.
 */
export async function scanLedger(
  { client, tableName }: LedgerTable,
  visit: (row: LedgerRow) => void,
  { all = false, signal }: { readonly all?: boolean | undefined; readonly signal?: AbortSignal | undefined } = {},
): Promise<boolean> {
  let from: Record<string, AttributeValue> | undefined
  try {
    do {
      const page = await client.send(new ScanCommand({ TableName: tableName, ExclusiveStartKey: from }))
      for (const row of (page.Items ?? []).flatMap((item) => parseLedgerRow(plainItem(item)) ?? [])) visit(row)
      from = page.LastEvaluatedKey
    } while (from !== undefined && all && !signal?.aborted)
    return from === undefined
  } catch (error) {
    if (isDenied(error)) return false
    throw error
  }
}
