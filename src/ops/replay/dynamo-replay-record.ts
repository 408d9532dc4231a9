import { GetItemCommand, QueryCommand } from '@aws-sdk/client-dynamodb'
import { omitUndefined } from '../../base/members.ts'
import { numberOf } from '../../table/read-row.ts'
import { itemKey } from '../../table/row.ts'
import type { HistoryEntry } from '../row-summary.ts'
import { type Attributes, type ItemUpdate, numberValue, updateItem } from '../store/dynamo-update.ts'
import type { CheckedSystem } from '../system.ts'
import type { Position } from './walk-table.ts'

/**
 * Partition key of the replay checkpoints in the outbox table. No event uses this key, and these items never appear in
 * the GSI.
 */
const REPLAY_PK = 'H#replay'
/** TTL of a replay's checkpoint. After it expires, running an unfinished replay again starts from the beginning. */
const KEEP_SECONDS = 30 * 86_400

/** The `position` of a replay that has sent nothing, and so can still take a new round. It parses as no checkpoint. */
const NOT_STARTED = { S: 'null' }

/** A replay that is running or has ended. */
export type ReplayRecord = {
  readonly name: string
  /**
   * The number that identifies this replay: its start time, in epoch milliseconds. Each replayed message carries it. A
   * handler runs an event once per `round`, so a new replay runs the event again, while duplicates within a replay are
   * dropped.
   */
  readonly round: number
  /** The checkpoint to resume from. Undefined until the first one is saved. */
  readonly position?: Position | undefined
  /** When the replay finished sending, in epoch milliseconds. */
  readonly ended?: number
}

type NewReplay = {
  readonly name: string
  readonly again: boolean
  readonly entry: HistoryEntry
  /** The CLI command that resumes this replay. It is stored so that `status` can print it. */
  readonly command?: string
  readonly named?: NamedReplayScope
  /** Only lists the replay. The caller must call `beginReplay` again without this option before it sends anything. */
  readonly isProvisional?: boolean
}

/** What a replay of named events sends: its handlers, and a short hash of each event that has a group. */
type NamedReplayScope = { readonly handlers: readonly string[]; readonly marks: readonly string[] }

/**
 * Creates the record of a new replay, or returns the existing record with this name, so that an interrupted replay
 * resumes:
 *
 *     first run:  creates the record (round 7) ── sends events 1, 2 ── crashes
 *     second run: finds the record (round 7) ── resends 2, which is dropped as a duplicate ── sends 3, 4 … ── ends
 *
 * The round is a number that identifies the replay, and a handler runs an event only once per round. Concurrent runs
 * share the record, and therefore the round. `again` restarts a finished replay. A new record takes its round and
 * end time from `legacy`, if that is given. A provisional record is replaced like a missing one.
 */
export async function beginReplay(
  system: CheckedSystem,
  { name, again, entry, command = '', named, isProvisional = false }: NewReplay,
  legacy?: Pick<ReplayRecord, 'round' | 'ended'>,
): Promise<ReplayRecord> {
  const now = system.clock.now()
  const { round = now, ended } = legacy ?? {}
  const { by, reason = '' } = entry
  const isUnstarted = isProvisional && legacy === undefined
  const set = {
    round: numberValue(round),
    ...(isUnstarted && { position: NOT_STARTED }),
    ...(ended === undefined ? {} : { ended: numberValue(ended) }),
    expires: numberValue(Math.floor(now / 1000) + KEEP_SECONDS),
    by: { S: by },
    reason: { S: reason },
    command: { S: command },
    ...(named && { named: { S: JSON.stringify(named) } }),
    changed: numberValue(now),
  }
  const condition = [
    'attribute_not_exists(#round) OR #expires <= :now',
    '(#position = :notStarted AND attribute_not_exists(#ended) AND attribute_not_exists(#afterPk))',
    ...(again ? ['attribute_exists(#ended)'] : []),
  ].join(' OR ')
  const remove = ['afterPk', 'afterSk', 'position', 'ended'].filter((attribute) => !(attribute in set))

  const found = await update(system, name, {
    set,
    remove,
    condition,
    values: { ':now': numberValue(Math.floor(now / 1000)), ':notStarted': NOT_STARTED },
  })
  return found === undefined ? recordOf(name, set) : recordOf(name, found)
}

/**
 * Reads a replay's checkpoint record in the legacy format. A replay that was interrupted before an upgrade must resume
 * with its original id (`round`). With a new id, handlers would run the already replayed events a second time.
 */
export async function findLegacyReplay(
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

/** Saves the replay's checkpoint. Does nothing if the replay has finished or been restarted in the meantime. */
export async function noteProgress(
  system: CheckedSystem,
  { name, round }: ReplayRecord,
  position: Position,
): Promise<void> {
  const set = { position: { S: JSON.stringify({ ...position, round }) }, changed: numberValue(system.clock.now()) }
  const condition = '#round = :mine AND attribute_not_exists(#ended)'
  await update(system, name, { set, condition, values: { ':mine': numberValue(round) } })
}

/** Marks the replay as finished. The record is kept, so that running the same command again sends nothing. */
export async function endReplay(system: CheckedSystem, { name, round }: ReplayRecord): Promise<void> {
  const set = { ended: numberValue(system.clock.now()) }
  await update(system, name, { set, condition: '#round = :mine', values: { ':mine': numberValue(round) } })
}

/**
 * A replay as `listReplays` returns it. `changed` is the time of its last checkpoint, in epoch milliseconds. Some
 * stored records have neither `changed` nor `command`.
 */
export type ListedReplay = Omit<ReplayRecord, 'position'> & {
  readonly by: string
  readonly changed?: number
  readonly command?: string
  readonly named?: NamedReplayScope
}

/**
 * Lists all unexpired replay records, except those in the legacy format. Rejects with AWS SDK errors.
 */
export async function listReplays({ dynamo, outboxTable, clock }: CheckedSystem): Promise<readonly ListedReplay[]> {
  if (outboxTable === undefined) return []

  const query = { KeyConditionExpression: 'pk = :pk', ExpressionAttributeValues: { ':pk': { S: REPLAY_PK } } }
  const replays: ListedReplay[] = []
  let from: Attributes | undefined
  do {
    const page = await dynamo.send(new QueryCommand({ ...query, TableName: outboxTable, ExclusiveStartKey: from }))
    for (const { sk, round, ended, expires, by, changed, command, named } of page.Items ?? []) {
      const began = numberOf(round)
      if (began === undefined || (numberOf(expires) ?? 0) * 1000 <= clock.now()) continue

      const more = omitUndefined({
        ended: numberOf(ended),
        changed: numberOf(changed),
        command: command?.S || undefined,
        named: named?.S === undefined ? undefined : (JSON.parse(named.S) as NamedReplayScope),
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

/**
 * Parses a replay's checkpoint, which is stored in `position`, or in `afterPk` and `afterSk`. A record with those two
 * can still have the previous replay's `position`. So `position` is used only if it has this replay's id (`round`).
 */
function positionOf({ round, position, afterPk, afterSk }: Attributes): Position | undefined {
  const stored: (Position & { readonly round: number }) | null = JSON.parse(position?.S ?? 'null')
  if (stored?.round === Number(round?.N)) return stored
  if (afterPk?.S === undefined || afterSk?.S === undefined) return undefined
  return { after: { pk: afterPk.S, sk: afterSk.S }, open: [] }
}
