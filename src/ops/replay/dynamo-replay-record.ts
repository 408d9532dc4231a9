import type { RowKey } from '../../table/row.ts'
import { type Attributes, type ItemUpdate, numberValue, updateItem } from '../dynamo-update.ts'
import type { HistoryEntry } from '../inspect/row-summary.ts'
import type { CheckedSystem } from '../system.ts'

/** Partition key of the records of replays. No event has it, and the index never contains it. */
const REPLAY_PK = 'H#replay'
/** A replay that is not finished after this time starts from the beginning. */
const KEEP_SECONDS = 30 * 86_400

/** A replay that is running or has ended. */
export type ReplayRecord = {
  readonly name: string
  /** When the replay began, in ms. This is also the round of the replayed events. */
  readonly round: number
  /** The last row that was read. */
  readonly after?: RowKey
  /** When the replay reached the end of the table, in ms. */
  readonly ended?: number
}

/**
 * Starts a replay, or finds the one with this name:
 *
 *     operator: starts (round 7) ── sends 1, 2 in round 7 ── crashes
 *     again:    refused, finds round 7 ── sends 2 in round 7: already handled ── sends 3, 4 … ── ends
 *
 * If two run at the same time, they share one round, and each handler runs once in it. `again`: repeats a replay that
 * has ended.
 */
export async function beginReplay(
  system: CheckedSystem,
  { name, again, entry }: { readonly name: string; readonly again: boolean; readonly entry: HistoryEntry },
): Promise<ReplayRecord> {
  const now = system.clock.now()
  const { by, reason = '' } = entry
  const set = {
    round: numberValue(now),
    expires: numberValue(Math.floor(now / 1000) + KEEP_SECONDS),
    by: { S: by },
    reason: { S: reason },
  }
  const condition = again ? 'attribute_not_exists(#round) OR attribute_exists(#ended)' : 'attribute_not_exists(#round)'
  const found = await update(system, name, { set, remove: ['afterPk', 'afterSk', 'ended'], condition })
  return found === undefined ? { name, round: now } : recordOf(name, found)
}

/** Stores the last row that was read. Returns false if this replay has ended, or was started again. */
export async function noteProgress(
  system: CheckedSystem,
  { name, round }: ReplayRecord,
  after: RowKey,
): Promise<boolean> {
  const set = { afterPk: { S: after.pk }, afterSk: { S: after.sk } }
  const values = { ':mine': numberValue(round) }
  const condition = '#round = :mine AND attribute_not_exists(#ended)'
  return (await update(system, name, { set, condition, values })) === undefined
}

/** The record stays, so that the same command replays nothing if somebody runs it again. */
export async function endReplay(system: CheckedSystem, { name, round }: ReplayRecord): Promise<void> {
  const set = { ended: numberValue(system.clock.now()) }
  await update(system, name, { set, condition: '#round = :mine', values: { ':mine': numberValue(round) } })
}

function update({ dynamo, outboxTable }: CheckedSystem, name: string, change: Omit<ItemUpdate, 'tableName' | 'key'>) {
  return updateItem(dynamo, { ...change, tableName: outboxTable, key: { pk: REPLAY_PK, sk: name } })
}

function recordOf(name: string, { round, afterPk, afterSk, ended }: Attributes): ReplayRecord {
  return {
    name,
    round: Number(round?.N),
    ...(afterPk?.S === undefined || afterSk?.S === undefined ? {} : { after: { pk: afterPk.S, sk: afterSk.S } }),
    ...(ended?.N === undefined ? {} : { ended: Number(ended.N) }),
  }
}
