import { marshalItem } from '../aws/marshal.ts'
import { queryPages } from './dynamo-reads.ts'
import type { Handling } from './handlings.ts'
import { pageKey } from './items.ts'
import { parseDetails, type WrittenEvent } from './ledger-row.ts'

/** An event that a handler has committed. `at`: when, or a later time, in ms since 1970. */
export type Effect = { readonly names: WrittenEvent; readonly writtenBy: string; readonly at: number }

/** A page has up to 100 events, and most callers need only the first ones. */
const PAGES_AT_ONCE = 25

/**
 * Yields the events that handlers have committed, page by page. The row has those of the last page. The other pages are
 * read only for a row that has some, and only as far as the caller iterates. Rejects with the errors of the AWS SDK.
 */
export async function* readEffects(handlings: readonly Handling[]): AsyncGenerator<Effect> {
  for (const handling of handlings) {
    const { row, name: writtenBy } = handling
    if (row === undefined) continue
    if (row.paged !== undefined) yield* readPages(handling)
    for (const names of row.wrote ?? []) yield { names, writtenBy, at: row.changed }
  }
}

async function* readPages(handling: Handling): AsyncGenerator<Effect> {
  const { pk, sk } = pageKey(handling, '')
  const answers = queryPages(handling.ledger, {
    KeyConditionExpression: 'pk = :pk AND begins_with(sk, :handler)',
    ExpressionAttributeValues: marshalItem({ ':pk': pk, ':handler': sk }),
    ConsistentRead: true,
    Limit: PAGES_AT_ONCE,
  })
  for await (const items of answers)
    for (const item of items)
      for (const names of parseDetails(item).wrote ?? [])
        yield { names, writtenBy: handling.name, at: Number(item['changed']) }
}
