import { readContent } from '../../message/formats.ts'
import { ALL_DEAD_SHARDS, groupKey, KEEP_KEY_SECONDS } from '../../table/row.ts'
import { eventOfRow, type FoundEvent } from '../find/find-event.ts'
import { indexedRows, readRowsWithData } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'

const ROWS_PER_READ = 100
/** How far a producer's clock may be ahead. */
const CLOCK_SLACK_MS = 3_600_000

/**
 * Finds the dead outbox rows in a group that have this key, but are so old that the row which reserved the key may have
 * expired. Dead rows never expire, and only their body has the key.
 */
export async function findOldDeadRows(
  system: CheckedSystem,
  { source, key }: { readonly source: string; readonly key: string },
): Promise<readonly FoundEvent[]> {
  const inGroups = groupKey({ source, group: '' })
  const reservedSince = system.clock.now() - KEEP_KEY_SECONDS * 1000 + CLOCK_SLACK_MS

  const searchShard = async (shard: string): Promise<readonly FoundEvent[]> => {
    const events: FoundEvent[] = []
    for await (const page of indexedRows(system, shard, { limit: ROWS_PER_READ })) {
      const old = page.filter(({ pk, created = 0 }) => pk.startsWith(inGroups) && created < reservedSince)
      for (const row of await readRowsWithData(system, old)) {
        const content = readContent(row.body ?? '')
        if (content.ok && content.event.key === key) events.push(await eventOfRow(system, row))
      }
    }
    return events
  }

  return (await Promise.all(ALL_DEAD_SHARDS.map(searchShard))).flat()
}
