import { isDeepStrictEqual } from 'node:util'
import {
  type ConditionalCheckFailedException,
  type DynamoDBClient,
  QueryCommand,
  TransactGetItemsCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import type { Change } from '../../aws/update.ts'
import type { Clock } from '../../base/clock.ts'
import { errorName, OutboxError } from '../../base/errors.ts'
import { formatSequence } from '../../event/event.ts'
import { guardedUpdate } from '../../table/guard.ts'
import { groupQuery, pairRead, shardQuery } from '../../table/queries.ts'
import { keyOf, numberOf, type RowImage, textOf } from '../../table/read-row.ts'
import { isOrderedKey, type RowKey, rowState, workerShards } from '../../table/row.ts'

/* The requests of `outbox.pull()`. They use nothing of the relay, because every writer has this code in its bundle. */

export type PullTable = {
  readonly client: DynamoDBClient
  readonly tableName: string
  readonly region?: string
  readonly clock: Clock
}

/** A row as it was read or claimed. `lease` is its `due`. */
export type SeenRow = {
  readonly key: RowKey
  readonly shard: string
  readonly token: string | undefined
  readonly lease: number
}

const PAGE_ROWS = 100
/** Longer than the longest backoff. A later `due` comes from a wrong clock. */
const HORIZON_MS = 25 * 3_600_000

/** Rows of a source that are due. Of a group, only the first pending row. */
export async function* dueRows(table: PullTable, source: string): AsyncGenerator<RowImage> {
  const { clock } = table
  const isDue = (row: RowImage): boolean => {
    const wait = (numberOf(row['due']) ?? 0) - clock.now()
    return wait <= 0 || wait > HORIZON_MS
  }
  const seen = new Set<string>()
  for await (const entry of indexEntries(table, source)) {
    const key = keyOf(entry)
    if (key === undefined || seen.has(key.pk) || !isDue(entry)) continue
    const first = await firstPending(table, key)
    if (first === undefined) continue
    seen.add(key.pk)
    if (isDue(first)) yield first
  }
}

/** Begins with a random shard, so that a busy one does not hide the others. */
async function* indexEntries({ client, tableName, clock }: PullTable, source: string): AsyncGenerator<RowImage> {
  const shards = workerShards(source)
  const start = Math.floor(clock.random() * shards.length)
  for (const shard of [...shards.slice(start), ...shards.slice(0, start)]) {
    let ExclusiveStartKey: QueryCommand['input']['ExclusiveStartKey']
    do {
      const page = await client.send(
        new QueryCommand({ ...shardQuery(tableName, shard), Limit: PAGE_ROWS, ExclusiveStartKey }),
      )
      yield* page.Items ?? []
      ExclusiveStartKey = page.LastEvaluatedKey
    } while (ExclusiveStartKey !== undefined)
  }
}

/** Reads backward from a row until one is settled. Undefined if this row is settled, or an earlier one is not visible yet. */
async function firstPending(table: PullTable, { pk, sk }: RowKey, limit = 2): Promise<RowImage | undefined> {
  const { client, tableName } = table
  const isOrdered = isOrderedKey({ pk, sk })
  const query = groupQuery(tableName, { pk, ...(isOrdered ? {} : { from: sk }), to: sk, descending: true, limit })
  const { Items = [], LastEvaluatedKey } = await client.send(new QueryCommand(query))
  const settled = Items.findIndex(({ shard }) => rowState(textOf(shard)) !== 'worker')
  const first = Items[(settled < 0 ? Items.length : settled) - 1]
  const key = keyOf(first)
  if (key === undefined || !isOrdered) return first
  if (settled < 0 && LastEvaluatedKey !== undefined) return firstPending(table, key, PAGE_ROWS)
  const prev = numberOf(first?.['prev'])
  const before = formatSequence(prev ?? Number(key.sk) - 1)
  if (prev === 0 || before === keyOf(Items[settled])?.sk) return first
  // A query can show the second row of a transaction before the first.
  try {
    const { Responses } = await client.send(new TransactGetItemsCommand(pairRead(tableName, { ...key, before })))
    return Responses?.[0]?.Item === undefined ? first : undefined
  } catch (error) {
    if (errorName(error) === 'TransactionCanceledException') return undefined
    throw error
  }
}

/** Changes a row if it still has this token and lease. Also true if an earlier try of the SDK has made the change. */
export async function changeRow({ client, tableName }: PullTable, row: SeenRow, change: Change): Promise<boolean> {
  const token = row.token === undefined ? undefined : { S: row.token }
  const expect = { due: { N: String(row.lease) }, token }
  const input = guardedUpdate(tableName, { ...row.key, shard: row.shard }, { ...change, expect })
  const update = new UpdateItemCommand({ ...input, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' })
  try {
    await client.send(update)
    return true
  } catch (error) {
    if (errorName(error) !== 'ConditionalCheckFailedException') throw error
    const { Item = {} } = error as ConditionalCheckFailedException
    return Object.entries({ token, ...change.set }).every(([name, value]) => isDeepStrictEqual(Item[name], value))
  }
}

export function throwUnavailable(cause: unknown): never {
  const reason = errorName(cause)
  throw new OutboxError('UNAVAILABLE', `The outbox table did not answer (${reason}). Try again.`, {
    details: { reason },
    cause,
  })
}
