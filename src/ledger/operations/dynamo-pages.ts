import { marshalItem } from '../../aws/marshal.ts'
import { pageKey } from '../format/items.ts'
import { parseDetails, shownNames, type WrittenEvent } from '../format/ledger-row.ts'
import { queryPages } from '../store/dynamo-reads.ts'
import type { LedgerEntry } from '../store/ledger-entries.ts'

/** A follow-up event that a handler has committed. `at` is an upper bound on the commit time, in epoch milliseconds. */
export type Effect = { readonly names: WrittenEvent; readonly writtenBy: string; readonly at: number }

/**
 * How many page items to read per query. A handler that works in pages stores one such ledger item for each page, which
 * lists up to 100 follow-up events. Most callers need only the first few events.
 */
const PAGES_PER_QUERY = 25

/**
 * Yields the follow-up events that handlers have written with `ctx.commit` for one event. The event's ledger row lists
 * those of the final commit. If a handler worked in pages, each earlier page lists its events in a separate item, and
 * these items are queried lazily. Rejects with the AWS SDK's errors.
 */
export async function* readEffects(ledgerEntries: readonly LedgerEntry[]): AsyncGenerator<Effect> {
  for (const ledgerEntry of ledgerEntries) {
    const { row, name: writtenBy } = ledgerEntry
    if (row === undefined) continue
    if (row.paged !== undefined) yield* readPages(ledgerEntry)
    for (const names of row.wrote ?? []) yield { names: shownNames(names), writtenBy, at: row.changed }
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
        yield { names: shownNames(names), writtenBy: ledgerEntry.name, at: Number(item['changed']) }
}
