import type { QueryCommandInput, TransactGetItemsCommandInput } from '@aws-sdk/client-dynamodb'
import { PENDING_INDEX } from './definition.ts'
import { itemKey, type RowKey } from './row.ts'

/**
 * This file builds the inputs for the DynamoDB reads of the relay, the sweeper and workers. All attribute names use
 * placeholders, because many are reserved words.
 */

/** Which rows of a group to read. */
export type GroupRange = {
  readonly pk: string
  /** Lowest sort key, inclusive. */
  readonly from?: string
  /** Highest sort key, inclusive. */
  readonly to?: string
  readonly descending?: boolean
  readonly limit: number
  /** If true, the query returns only each row's keys and delivery state (`STATE_ONLY`), without the event body. */
  readonly bare?: boolean
}

/**
 * Identifies two consecutive rows of a group: `sk` is a row's sort key, and `before` is the sort key of its
 * predecessor.
 */
export type PairKeys = { readonly pk: string; readonly before: string; readonly sk: string }

/**
 * Which entries to read from one shard of the GSI `pending`. They are ordered by `due`, the time from which a row may
 * be picked up.
 */
export type IndexRange = {
  readonly shard: string
  readonly limit: number
  /** Continue after this entry. */
  readonly after?: IndexEntry
  /** Return only entries whose `due` is at or before this time, in epoch milliseconds. */
  readonly until?: number
  /** Return only entries whose `due` is after this time (epoch milliseconds), in descending order. */
  readonly latestBeyond?: number
  readonly descending?: boolean
}

export type IndexEntry = RowKey & {
  /** The time from which the sweeper or a worker may pick up the row, in epoch milliseconds. */
  readonly due: number
  readonly type?: string
  readonly created?: number
}

/** A projection of a row's primary key and delivery state, without the event body. */
export const STATE_ONLY = {
  ProjectionExpression: '#pk, #sk, #shard, #ahead, #expires, #due, #holds',
  ExpressionAttributeNames: {
    '#pk': 'pk',
    '#sk': 'sk',
    '#shard': 'shard',
    '#ahead': 'ahead',
    '#expires': 'expires',
    '#due': 'due',
    '#holds': 'holds',
  },
}

const FIRST = '0'.repeat(16)
const LAST = '9'.repeat(16)

/**
 * Builds a strongly consistent query for a group's rows. It covers only the sort key range of 16-digit sequence
 * numbers, which excludes most items that other programs may store under the same partition key.
 */
export function groupQuery(tableName: string, range: GroupRange): QueryCommandInput {
  return {
    TableName: tableName,
    ConsistentRead: true,
    KeyConditionExpression: '#pk = :pk AND #sk BETWEEN :from AND :to',
    ExpressionAttributeNames: { '#pk': 'pk', '#sk': 'sk' },
    ExpressionAttributeValues: {
      ':pk': { S: range.pk },
      ':from': { S: range.from ?? FIRST },
      ':to': { S: range.to ?? LAST },
    },
    ScanIndexForward: range.descending !== true,
    Limit: range.limit,
    ...(range.bare ? STATE_ONLY : {}),
  }
}

export function pairRead(tableName: string, { pk, before, sk }: PairKeys): TransactGetItemsCommandInput {
  const get = (key: RowKey) => ({
    Get: {
      TableName: tableName,
      Key: itemKey(key),
      ProjectionExpression: '#sk',
      ExpressionAttributeNames: { '#sk': 'sk' },
    },
  })
  return { TransactItems: [get({ pk, sk: before }), get({ pk, sk })] }
}

export function indexQuery(
  tableName: string,
  { shard, limit, after, until, latestBeyond, descending }: IndexRange,
): QueryCommandInput {
  const bound = until ?? latestBeyond
  const bounds =
    bound === undefined
      ? {}
      : {
          KeyConditionExpression: `#shard = :shard AND #due ${until === undefined ? '>' : '<='} :bound`,
          ExpressionAttributeNames: { '#shard': 'shard', '#due': 'due' },
          ExpressionAttributeValues: { ':shard': { S: shard }, ':bound': { N: String(bound) } },
        }

  return {
    ...shardQuery(tableName, shard),
    ...bounds,
    ScanIndexForward: latestBeyond === undefined && !descending,
    Limit: limit,
    ...(after === undefined
      ? {}
      : { ExclusiveStartKey: { ...itemKey(after), shard: { S: shard }, due: { N: String(after.due) } } }),
  }
}

/** Builds the query for all entries in one shard of the GSI `pending`. */
function shardQuery(tableName: string, shard: string): QueryCommandInput {
  return {
    TableName: tableName,
    IndexName: PENDING_INDEX,
    KeyConditionExpression: '#shard = :shard',
    ExpressionAttributeNames: { '#shard': 'shard' },
    ExpressionAttributeValues: { ':shard': { S: shard } },
  }
}

export function countQuery(tableName: string, shard: string): QueryCommandInput {
  return { ...shardQuery(tableName, shard), Select: 'COUNT' }
}
