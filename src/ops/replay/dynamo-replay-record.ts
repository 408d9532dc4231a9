import { GetItemCommand, QueryCommand } from '@aws-sdk/client-dynamodb'
import { omitUndefined } from '../../base/options.ts'
import { numberOf } from '../../table/read-row.ts'
import { itemKey } from '../../table/row.ts'
import type { HistoryEntry } from '../row-summary.ts'
import { type Attributes, type ItemUpdate, numberValue, updateItem } from '../store/dynamo-update.ts'
import type { CheckedSystem } from '../system.ts'
import type { Position } from './walk-table.ts'

/** Partition key of the records of replays. No event has it, and the index never contains it. */
const REPLAY_PK = 'H#replay'
/** A replay that is not finished after this time starts from the beginning. */
const KEEP_SECONDS = 30 * 86_400

/** A replay that is running or has ended. */
export type ReplayRecord = {
  readonly name: string
  /** When the replay began, in ms. This is also the round of the replayed events. */
  readonly round: number
  /** Undefined at the beginning. */
  readonly position?: Position | undefined
  /** When the replay had sent its last event, in ms. */
  readonly ended?: number
}

type Beginning = {
  readonly name: string
  readonly again: boolean
  readonly entry: HistoryEntry
  /** What continues it, for `status`. */
  readonly command?: string
}

/**
 * Starts a replay, or finds the one with this name:
 *
 *     operator: starts (round 7) ── sends 1, 2 in round 7 ── crashes
 *     again:    refused, finds round 7 ── sends 2 in round 7: already handled ── sends 3, 4 … ── ends
 *
 * If two run at the same time, they share one round, and each handler runs once in it. `again`: repeats a replay that
 * has ended. `former`: a new record takes over its round and its end.
 */
export async function beginReplay(
  system: CheckedSystem,
  { name, again, entry, command = '' }: Beginning,
  former?: ReplayRecord,
): Promise<ReplayRecord> {
  const now = system.clock.now()
  const { round = now, ended } = former ?? {}
  const { by, reason = '' } = entry
  const set = {
    round: numberValue(round),
    ...(ended === undefined ? {} : { ended: numberValue(ended) }),
    expires: numberValue(Math.floor(now / 1000) + KEEP_SECONDS),
    by: { S: by },
    reason: { S: reason },
    command: { S: command },
    changed: numberValue(now),
  }
  const condition = `attribute_not_exists(#round) OR #expires <= :now${again ? ' OR attribute_exists(#ended)' : ''}`
  const remove = ['afterPk', 'afterSk', 'position', ...(ended === undefined ? ['ended'] : [])]
  const found = await update(system, name, {
    set,
    remove,
    condition,
    values: { ':now': numberValue(Math.floor(now / 1000)) },
  })
  return found === undefined ? recordOf(name, set) : recordOf(name, found)
}

/** The same replay as commit cf28da9 has recorded it. It goes on in its round, in which each handler runs once. */
export async function findFormerReplay(
  { dynamo, outboxTable, clock }: CheckedSystem,
  name: string,
): Promise<ReplayRecord | undefined> {
  const { Item = {} } = await dynamo.send(
    new GetItemCommand({ TableName: outboxTable, Key: itemKey({ pk: REPLAY_PK, sk: name }) }),
  )
  const { life, expires } = Item
  return life !== undefined && Number(expires?.N) * 1000 > clock.now()
    ? recordOf(name, { ...Item, round: life })
    : undefined
}

/** Stores how far the replay has come. If it has ended or was started again meanwhile, nothing changes. */
export async function noteProgress(
  system: CheckedSystem,
  { name, round }: ReplayRecord,
  position: Position,
): Promise<void> {
  const set = { position: { S: JSON.stringify({ ...position, round }) }, changed: numberValue(system.clock.now()) }
  const condition = '#round = :mine AND attribute_not_exists(#ended)'
  await update(system, name, { set, condition, values: { ':mine': numberValue(round) } })
}

/** The record stays, so that the same command replays nothing if somebody runs it again. */
export async function endReplay(system: CheckedSystem, { name, round }: ReplayRecord): Promise<void> {
  const set = { ended: numberValue(system.clock.now()) }
  await update(system, name, { set, condition: '#round = :mine', values: { ':mine': numberValue(round) } })
}

/** `changed`: when it last stored its position, in ms. Older versions store neither that nor the `command`. */
export type ListedReplay = Omit<ReplayRecord, 'position'> & {
  readonly by: string
  readonly changed?: number
  readonly command?: string
}

/** All records that have not expired, except those of commit cf28da9. Rejects with the errors of the AWS SDK. */
export async function listReplays({ dynamo, outboxTable, clock }: CheckedSystem): Promise<readonly ListedReplay[]> {
  if (outboxTable === undefined) return []
  const query = { KeyConditionExpression: 'pk = :pk', ExpressionAttributeValues: { ':pk': { S: REPLAY_PK } } }
  const replays: ListedReplay[] = []
  let from: Attributes | undefined
  do {
    const page = await dynamo.send(new QueryCommand({ ...query, TableName: outboxTable, ExclusiveStartKey: from }))
    for (const { sk, round, ended, expires, by, changed, command } of page.Items ?? []) {
      const began = numberOf(round)
      if (began === undefined || (numberOf(expires) ?? 0) * 1000 <= clock.now()) continue
      const more = omitUndefined({
        ended: numberOf(ended),
        changed: numberOf(changed),
        command: command?.S || undefined,
      })
      replays.push({ name: sk?.S ?? '', round: began, by: by?.S ?? '', ...more })
    }
    from = page.LastEvaluatedKey
  } while (from !== undefined)
  return replays
}

function update({ dynamo, outboxTable }: CheckedSystem, name: string, change: Omit<ItemUpdate, 'tableName' | 'key'>) {
  return updateItem(dynamo, { ...change, tableName: outboxTable, key: { pk: REPLAY_PK, sk: name } })
}

function recordOf(name: string, item: Attributes): ReplayRecord {
  const { round, ended } = item
  return {
    name,
    round: Number(round?.N),
    position: positionOf(item),
    ...(ended?.N === undefined ? {} : { ended: Number(ended.N) }),
  }
}

/** Older versions store `afterPk` and `afterSk`. If one of them starts a replay again, it leaves an old `position`. */
function positionOf({ round, position, afterPk, afterSk }: Attributes): Position | undefined {
  const stored: (Position & { readonly round: number }) | null = JSON.parse(position?.S ?? 'null')
  if (stored?.round === Number(round?.N)) return stored
  if (afterPk?.S === undefined || afterSk?.S === undefined) return undefined
  return { after: { pk: afterPk.S, sk: afterSk.S }, open: [] }
}
