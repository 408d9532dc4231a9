import { type AttributeValue, QueryCommand, type QueryInput, ScanCommand } from '@aws-sdk/client-dynamodb'
import { batchRead } from '../../aws/batch-read.ts'
import { marshalItem, plainItem } from '../../aws/marshal.ts'
import { OutboxError } from '../../base/errors.ts'
import {
  type Hold,
  holdKey,
  type Item,
  type ItemKey,
  type LedgerTable,
  ledgerRowKey,
  parseHold,
  partKey,
  positionKey,
  tombstoneKey,
} from '../format/items.ts'
import { type LedgerKey, type LedgerRow, parseDetails, parseLedgerRow } from '../format/ledger-row.ts'
import { type Letter, unpackLetter } from '../format/letter.ts'
import { isDone } from '../format/state.ts'

/*
 * Strongly consistent reads of the ledger table, which reject with the AWS SDK's errors. The functions that send a
 * `Query` are only for CLI commands, because a consumer's IAM role may not allow that action.
 */

/** The maximum number of `BatchGetItem` attempts for keys that DynamoDB leaves unprocessed because of throttling. */
const MAX_READS = 4

/**
 * Reads ledger items with `BatchGetItem`. Returns them in the order of `keys`, with undefined for each item that does
 * not exist.
 */
export async function readItems(table: LedgerTable, keys: readonly ItemKey[]): Promise<readonly (Item | undefined)[]> {
  const textOf = ({ pk, sk }: Item): string => JSON.stringify([pk, sk])
  const distinct = new Map(keys.map((key) => [textOf(key), marshalItem(key)]))
  const items = await batchRead({ ...table, maxReads: MAX_READS }, [...distinct.values()], { ConsistentRead: true })
  const found = new Map(items.map((item) => plainItem(item)).map((item) => [textOf(item), item]))
  return keys.map((key) => found.get(textOf(key)))
}

/** Reads ledger rows by key, including expired rows that TTL has not deleted yet. */
export async function readRows(
  table: LedgerTable,
  keys: readonly LedgerKey[],
): Promise<readonly (LedgerRow | undefined)[]> {
  return (await readItems(table, keys.map(ledgerRowKey))).map((item) => parseLedgerRow(item ?? {}))
}

async function wholeLetter(table: LedgerTable, key: LedgerKey, first: Item = {}): Promise<Letter | undefined> {
  const { letter: parts } = parseDetails(first)
  if (parts === undefined) return undefined

  const rest = await readItems(
    table,
    Array.from({ length: parts - 1 }, (_, n) => partKey(key, n + 1)),
  )
  try {
    return unpackLetter([first, ...rest].map((part) => part?.['data'] as Uint8Array))
  } catch (cause) {
    const message = `A stored message in table ${table.tableName} was changed while it was read, or is damaged. Try again.`
    throw new OutboxError('UNAVAILABLE', message, { cause })
  }
}

/** Reads the stored message of a dead or parked event. */
export async function readLetter(table: LedgerTable, key: LedgerKey): Promise<Letter | undefined> {
  const [first] = await readItems(table, [partKey(key, 0)])
  return wholeLetter(table, key, first)
}

export const isTombstone = (item: Item | undefined): boolean => item?.['forgotten'] !== undefined

export async function isForgotten(table: LedgerTable, id: string): Promise<boolean> {
  return (await readItems(table, [tombstoneKey(id)])).some(isTombstone)
}

export async function readHold(table: LedgerTable, id: string): Promise<Hold> {
  const [item] = await readItems(table, [holdKey(id)])
  return parseHold(id, item)
}

/**
 * An event in a group that a dead letter has blocked: the dead letter itself, or an event
 * waiting behind it. `letter` is the event's SQS message, as saved in the ledger. If the message exists but the ledger
 * `row` is gone, we cannot tell whether the handler finished the event.
 */
export type HeldEvent = LedgerKey & {
  readonly position: number
  readonly row: LedgerRow | undefined
  readonly letter: Letter | undefined
}

/**
 * Reads one event from the list of a group's events that wait behind a dead letter. `hold` is the list's id. Returns
 * undefined if the position is empty, or if the event has since moved to another position.
 */
export async function readPosition(table: LedgerTable, hold: string, position: number): Promise<HeldEvent | undefined> {
  const [{ id, name } = {}] = await readItems(table, [positionKey(hold, position)])
  if (typeof id !== 'string' || typeof name !== 'string') return undefined

  const key = { id, name }
  const [item = {}, first] = await readItems(table, [ledgerRowKey(key), partKey(key, 0)])
  const row = parseLedgerRow(item)
  if (row !== undefined && (row.hold !== hold || row.position !== position)) return undefined
  return { ...key, position, row, letter: await wholeLetter(table, key, first) }
}

/**
 * Returns the first unfinished event of a group that a dead letter has blocked, or undefined if there is none. Usually
 * that is the dead letter itself, which is at the front of the group's waiting list.
 */
export async function firstInHold(table: LedgerTable, hold: string): Promise<HeldEvent | undefined> {
  for await (const held of unfinishedInHold(table, hold)) return held
  return undefined
}

/** Yields the unfinished events of a hold in order, and reads each one only when it is needed. */
export async function* unfinishedInHold(table: LedgerTable, hold: string): AsyncGenerator<HeldEvent> {
  const { head, tail } = await readHold(table, hold)
  for (let position = head; position < tail; position++) {
    const held = await readPosition(table, hold, position)
    if (held?.letter !== undefined && !isDone(held.row)) yield held
  }
}

/** Yields the pages of a query, and reads the next one only when it is needed. */
export async function* queryPages(
  { client, tableName }: LedgerTable,
  input: Omit<QueryInput, 'TableName'>,
): AsyncGenerator<readonly Item[]> {
  let from: Record<string, AttributeValue> | undefined
  do {
    const page = await client.send(new QueryCommand({ ...input, TableName: tableName, ExclusiveStartKey: from }))
    yield (page.Items ?? []).map((item) => plainItem(item))
    from = page.LastEvaluatedKey
  } while (from !== undefined)
}

export async function readPartition(table: LedgerTable, pk: string): Promise<readonly Item[]> {
  const query = { KeyConditionExpression: 'pk = :pk', ExpressionAttributeValues: { ':pk': { S: pk } } }
  const items: Item[] = []
  for await (const page of queryPages(table, { ...query, ConsistentRead: true })) items.push(...page)
  return items
}

/**
 * Scans the ledger table. For each page of the scan, yields its ledger rows and whether it is the last page. Without
 * `limit`, a page has up to 1 MB.
 */
export async function* scanLedgerRows(
  { client, tableName }: Omit<LedgerTable, 'clock'>,
  limit?: number,
): AsyncGenerator<{ readonly rows: readonly LedgerRow[]; readonly isLast: boolean }> {
  let from: Record<string, AttributeValue> | undefined
  do {
    const page = await client.send(new ScanCommand({ TableName: tableName, Limit: limit, ExclusiveStartKey: from }))
    from = page.LastEvaluatedKey
    yield {
      rows: (page.Items ?? []).flatMap((item) => parseLedgerRow(plainItem(item)) ?? []),
      isLast: from === undefined,
    }
  } while (from !== undefined)
}

const SAMPLE = 25

/**
 * Estimates the ledger's retention period in ms, as the shortest one in a sample of rows. Returns undefined if the
 * table has no rows.
 */
export async function sampleRetention(client: LedgerTable['client'], tableName: string): Promise<number | undefined> {
  // Normally the retention is the time from a row's last change to its TTL. That does not work for a row with a special
  // TTL, such as a dead letter, which never expires. Such a row stores the retention in `keep`.
  const timeOf = ({ keep, expires, changed }: LedgerRow): number =>
    keep === undefined ? expires * 1000 - changed : keep * 1000

  for await (const { rows } of scanLedgerRows({ client, tableName }, SAMPLE))
    if (rows.length > 0) return Math.min(...rows.map(timeOf))
  return undefined
}
