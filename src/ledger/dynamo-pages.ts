import { marshalItem } from '../aws/marshal.ts'
import { queryPages } from './dynamo-reads.ts'
import { pageKey } from './items.ts'
import type { LedgerEntry } from './ledger-entries.ts'
import { parseDetails, type WrittenEvent } from './ledger-row.ts'

/** An event that a handler has committed. `at`: when, or a later time, in ms since 1970. */
export type Effect = { readonly names: WrittenEvent; readonly writtenBy: string; readonly at: number }

/** A page has up to 100 events, and most callers need only the first ones. */
const PAGES_PER_QUERY = 25

/**
 * Yields the events that handlers have committed, page by page. The row has those of the last page. The other pages are
 * read only for a row that has some, and only as far as the caller iterates. Rejects with the errors of the AWS SDK.
 */
export async function* readEffects(ledgerEntries: readonly LedgerEntry[]): AsyncGenerator<Effect> {
  for (const ledgerEntry of ledgerEntries) {
    const { row, name: writtenBy } = ledgerEntry
    if (row === undefined) continue
    if (row.paged !== undefined) yield* readPages(ledgerEntry)
    for (const names of row.wrote ?? []) yield { names, writtenBy, at: row.changed }
  }
}

async function* readPages(ledgerEntry: LedgerEntry): AsyncGenerator<Effect> {
  const { pk, sk } = pageKey(ledgerEntry, '')
  const answers = queryPages(ledgerEntry.ledger, {
    KeyConditionExpression: 'pk = :pk AND begins_with(sk, :handler)',
    ExpressionAttributeValues: marshalItem({ ':pk': pk, ':handler': sk }),
    ConsistentRead: true,
    Limit: PAGES_PER_QUERY,
  })
  for await (const items of answers)
    for (const item of items)
      for (const names of parseDetails(item).wrote ?? [])
        yield { names, writtenBy: ledgerEntry.name, at: Number(item['changed']) }
}
