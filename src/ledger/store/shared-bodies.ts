import { chunksOf } from '../../base/chunks.ts'
import { bodyKey, type Item, type ItemKey, type LedgerTable, parseBodyKey, partKey } from '../format/items.ts'
import { type LedgerKey, NEVER_EXPIRES } from '../format/ledger-row.ts'
import { type BodyReference, parseReference } from '../format/letter.ts'
import { readItems } from './dynamo-reads.ts'
import { type ItemChange, toSeconds } from './dynamo-transactions.ts'

/*
 * A message that is parked for several handlers is stored once, as a *shared body*. Each handler's stored message is
 * then only a reference to it.
 *
 * A body is written in one transaction with all of its references, and none is added later. So once a read has shown the
 * body, and a later read shows no reference, the body can be deleted without a condition.
 */

/** A stored body of the event `id`. `names` are the handlers for which it was written. */
export type SharedBody = BodyReference & { readonly id: string; readonly names: readonly string[] }

/** A handler may have a whole copy instead of a reference, and DynamoDB returns only a few of those at a time. */
const NAMES_PER_READ = 8

export function bodyKeys(id: string, { bodyId, parts }: BodyReference): readonly ItemKey[] {
  return Array.from({ length: parts }, (_, n) => bodyKey(id, bodyId, n))
}

export function toBodyStored({ id, bodyId, names }: SharedBody, parts: readonly Uint8Array[]): readonly ItemChange[] {
  return parts.map((data, n) => ({
    key: bodyKey(id, bodyId, n),
    set: { data, expires: NEVER_EXPIRES, ...(n === 0 && { names, parts: parts.length }) },
  }))
}

/** Parses the first part of a shared body. Returns undefined for any other item, and for a deleted body. */
export function parseSharedBody(item: Item | undefined = {}): SharedBody | undefined {
  const { names, parts } = item
  const key = parseBodyKey(item)
  return key !== undefined && Array.isArray(names) ? { ...key, names, parts: Number(parts) } : undefined
}

/**
 * Builds the writes that delete those `bodies` to which nothing refers. `leaving` are the stored messages that the same
 * transaction deletes.
 */
export async function toUnusedDeleted(
  table: LedgerTable,
  bodies: readonly SharedBody[],
  leaving: readonly LedgerKey[] = [],
): Promise<readonly ItemChange[]> {
  const isUsed = async ({ id, bodyId, names }: SharedBody): Promise<boolean> => {
    const staying = names.filter((name) => !leaving.some((key) => key.id === id && key.name === name))
    // The last handler normally finishes last.
    for (const some of chunksOf(staying.toReversed(), NAMES_PER_READ)) {
      const keys = some.map((name) => partKey({ id, name }, 0))
      const firsts = await readItems(table, keys)
      if (firsts.some((first) => parseReference(first?.['data'])?.bodyId === bodyId)) return true
    }
    return false
  }

  const distinct = [...new Map(bodies.map((body) => [body.bodyId, body])).values()]
  const used = await Promise.all(distinct.map(isUsed))
  const set = { data: undefined, names: undefined, parts: undefined, expires: toSeconds(table.clock.now()) }
  return distinct.flatMap((body, n) => (used[n] ? [] : bodyKeys(body.id, body).map((key) => ({ key, set }))))
}
