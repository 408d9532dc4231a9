import type { AttributeValue } from '@aws-sdk/client-dynamodb'
import type { Event } from '../event/event.ts'
import { KEEP_RELAYED_SECONDS, pendingShard, rowKey } from '../table/row.ts'
import { type Attributes, historyValue, numberValue, updateItem } from './dynamo-update.ts'
import { type HistoryEntry, type RowSummary, withEntry } from './inspect/row-summary.ts'
import type { CheckedSystem } from './system.ts'

/** `changed`: the row has changed since it was read, so nothing was written. */
export type RowChange = 'written' | 'changed'

type Change = { readonly set: Attributes; readonly remove: readonly string[] }

/*
 * Each function here makes one conditional write. It succeeds only if the row still has the shard and the round that were
 * read:
 *
 *     operator A   reads: dead, round 0 ──▶ pending, round 1
 *     operator B   reads: dead, round 0 ───────────▶ refused, because A has changed the row
 *
 * If only the answer to A is lost, A's SDK tries again. That is refused too, and reported as changed. The row is pending.
 */

/**
 * Makes a dead row pending again and starts its next round. It gets a new deduplication id, and is sent only to
 * destinations that have not accepted it. A row of workers goes back to the workers.
 */
export function redriveDeadRow(system: CheckedSystem, row: RowSummary, entry: HistoryEntry): Promise<RowChange> {
  const set = {
    shard: { S: row.origin ?? pendingShard(row) },
    due: numberValue(system.clock.now()),
    redrives: numberValue(row.redrives + 1),
    history: historyValue(withEntry(row.history, entry)),
  }
  return changeRow(system, row, { set, remove: ['expires'] })
}

/** Marks a dead row as relayed without sending it. It keeps its failure, and expires like any relayed row. */
export function discardDeadRow(system: CheckedSystem, row: RowSummary, entry: HistoryEntry): Promise<RowChange> {
  const set = { expires: expiry(system), history: historyValue(withEntry(row.history, entry)) }
  return changeRow(system, row, { set, remove: ['shard', 'due'] })
}

/**
 * Deletes the data in a row, and every text about it. A row that was not relayed yet is never sent. The key stays taken
 * until the row expires: writing the same key again is a conflict, and no `auto` sequence is used twice.
 */
export function forgetRow(system: CheckedSystem, row: RowSummary, entry: HistoryEntry): Promise<RowChange> {
  const set = { forgotten: numberValue(entry.at), history: historyValue([entry]) }
  const remove = ['body', 'hash', 'failure', 'accepted']
  // The relay skips the row in its turn. If it left the index now, later events of its group could overtake earlier ones.
  if (row.state === 'pending' || row.state === 'worker') return changeRow(system, row, { set, remove })
  const expires = row.expires === undefined ? expiry(system) : numberValue(row.expires)
  return changeRow(system, row, { set: { ...set, expires }, remove: [...remove, 'shard', 'due'] })
}

/** Deletes the hash of an ordered event's data from the row that keeps its key. The key stays taken. */
export async function forgetKey(
  { dynamo, outboxTable }: CheckedSystem,
  { source, key, id }: Pick<Event, 'source' | 'key' | 'id'>,
): Promise<void> {
  if (key === undefined || outboxTable === undefined) return
  // If the condition fails, the row has expired, or belongs to a newer event.
  await updateItem(dynamo, {
    tableName: outboxTable,
    key: rowKey({ source, key }),
    remove: ['hash'],
    condition: '#id = :id',
    values: { ':id': { S: id } },
  })
}

async function changeRow({ dynamo, outboxTable }: CheckedSystem, row: RowSummary, change: Change): Promise<RowChange> {
  const { shard, redrives } = row
  const conditions = [
    'attribute_exists(#pk)',
    shard === undefined ? 'attribute_not_exists(#shard)' : '#shard = :wasIn',
    redrives === 0 ? '(attribute_not_exists(#redrives) OR #redrives = :round)' : '#redrives = :round',
  ]
  const found = await updateItem(dynamo, {
    ...change,
    tableName: outboxTable,
    key: row,
    condition: conditions.join(' AND '),
    values: { ':round': numberValue(redrives), ...(shard === undefined ? {} : { ':wasIn': { S: shard } }) },
  })
  return found === undefined ? 'written' : 'changed'
}

function expiry({ clock }: CheckedSystem): AttributeValue {
  return numberValue(Math.floor(clock.now() / 1000) + KEEP_RELAYED_SECONDS)
}
