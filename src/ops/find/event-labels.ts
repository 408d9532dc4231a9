import { chunksOf } from '../../base/chunks.ts'
import { omitUndefined } from '../../base/members.ts'
import { decodeBody } from '../../event/codec.ts'
import { rowKey } from '../../table/row.ts'
import { type FoundRow, readRowsWithData } from '../store/dynamo-outbox-rows.ts'
import type { PartialEventNames } from '../stored-messages/dead-item.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'

type Listed = PartialEventNames & { readonly id: string }

const MAX_READ = 200

/**
 * Adds the names that only an event's body has: its timer's name, and the key of an event in a group. It reads the first
 * `limit` outbox rows that may have one, in batches. An event stays as it is if its row is gone, or IAM denies the read.
 */
export async function withLabels<Item extends Listed>(
  system: CheckedSystem,
  items: readonly Item[],
  limit: number = MAX_READ,
): Promise<readonly (Item & { readonly timer?: string })[]> {
  const keys = items.flatMap(({ id, source, key, group, sequence }) => {
    if (source === undefined) return []
    return rowKey(
      group === undefined || sequence === undefined ? { source, key: key ?? id } : { source, group, sequence },
    )
  })

  const labels = new Map<string, ReturnType<typeof labelsOf>>()
  // A search reads thousands of rows, and must not keep all their bodies in memory.
  for (const some of chunksOf(keys.slice(0, limit), MAX_READ)) {
    const rows = await ifAllowed(readRowsWithData(system, some), '', new Set())
    if (rows === undefined) break
    for (const row of rows) labels.set(row.summary.id, labelsOf(row))
  }
  return items.map((item) => ({ ...item, ...labels.get(item.id) }))
}

function labelsOf({ body = '', canceledTimer }: FoundRow): { readonly timer?: string; readonly key?: string } {
  const decoded = decodeBody(body)
  return omitUndefined(decoded.ok ? { timer: decoded.event.timer, key: decoded.event.key } : { timer: canceledTimer })
}
