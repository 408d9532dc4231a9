import { isDeepStrictEqual } from 'node:util'
import {
  type ConditionalCheckFailedException,
  type DynamoDBClient,
  QueryCommand,
  TransactGetItemsCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import type { UpdateSpec } from '../../aws/update.ts'
import type { Clock } from '../../base/clock.ts'
import { errorName, OutboxError } from '../../base/errors.ts'
import { formatSequence } from '../../event/event.ts'
import { guardedUpdate } from '../../table/guard.ts'
import { groupQuery, pairRead, shardQuery } from '../../table/queries.ts'
import { keyOf, numberOf, type RowImage, textOf } from '../../table/read-row.ts'
import { isOrderedKey, type RowKey, rowState, workerShards } from '../../table/row.ts'

/*
 * The DynamoDB requests of the legacy `outbox.pull()`. They import no relay code, because this file is in every
 * producer's bundle.
 */

export type PullTable = {
  readonly client: DynamoDBClient
  readonly tableName: string
  readonly region?: string
  readonly clock: Clock
}

/**
 * An outbox row as `outbox.pull()` last read or claimed it. `lease` is the row's `due` attribute: the time from which
 * the row can next be claimed, in epoch milliseconds.
 */
export type SeenRow = {
  readonly key: RowKey
  readonly shard: string
  readonly token: string | undefined
  readonly lease: number
}

const PAGE_ROWS = 100
/**
 * Longer than the longest retry backoff (24 hours). If a row's next attempt (`due`) is even further in the future, the
 * cause must be clock skew, so the row can be claimed now.
 */
const HORIZON_MS = 25 * 3_600_000

/**
 * Yields a source's outbox rows that can be claimed now, because their lease or retry delay (`due`) has passed. For a
 * group, yields only its first pending row.
 */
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

/**
 * Yields a source's GSI entries, shard by shard. Starts at a random shard, so that a busy shard cannot starve the
 * others.
 */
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

/**
 * Finds a group's oldest pending row. Reads backward from the given key until it reaches a row that is no longer
 * pending. Returns undefined if the given row itself is no longer pending, or if an earlier row exists but was not yet
 * visible to the query.
 */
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

  // A `Query` can return the second row of a transaction before the first is visible, so check for the predecessor with
  // a transactional read.
  try {
    const { Responses } = await client.send(new TransactGetItemsCommand(pairRead(tableName, { ...key, before })))
    return Responses?.[0]?.Item === undefined ? first : undefined
  } catch (error) {
    if (errorName(error) === 'TransactionCanceledException') return undefined
    throw error
  }
}

/**
 * Updates a row on the condition that its token and lease are unchanged. Returns true on success, including when the
 * SDK retried a request that had already been applied.
 */
export async function changeRow({ client, tableName }: PullTable, row: SeenRow, change: UpdateSpec): Promise<boolean> {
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
