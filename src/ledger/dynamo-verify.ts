import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { batchRead, KEYS_PER_READ } from '../aws/batch-read.ts'
import { marshalItem, plainItem } from '../aws/marshal.ts'
import { chunksOf } from '../base/chunks.ts'
import { forEachConcurrently } from '../base/pool.ts'
import type { HistoryEntry } from '../table/history.ts'
import { readHold, readItems, readPartition, readRows } from './dynamo-reads.ts'
import { seconds, toUpdate } from './dynamo-transactions.ts'
import { type LedgerTable, positionKey, rowKey } from './items.ts'
import { eventFrom, type LedgerEvent } from './ledger-entries.ts'
import { type LedgerKey, type LedgerRow, parseLedgerRow } from './ledger-row.ts'
import { isDone, placeInHold } from './state.ts'

/* What only `verify` reads and writes in a ledger. All calls reject with the errors of the AWS SDK. */

const CONCURRENT_READS = 8

/** The rows that exist, in any order and perhaps a moment old. That costs half as much as `readRows`. */
export async function readRowsEventuallyConsistent(
  table: LedgerTable,
  keys: readonly LedgerKey[],
): Promise<readonly LedgerRow[]> {
  const distinct = new Map(keys.map((key) => [`${key.name} ${key.id}`, marshalItem(rowKey(key))]))
  const rows: LedgerRow[] = []
  await forEachConcurrently(chunksOf([...distinct.values()], KEYS_PER_READ), CONCURRENT_READS, async (page) => {
    const items = await batchRead(table, page)
    rows.push(...items.flatMap((item) => parseLedgerRow(plainItem(item)) ?? []))
  })
  return rows
}

/** What an operator has done about the loss of an event in a queue. It is an item beside the event's rows. */
export type LossResolution = 'accepted' | 'repaired'

type ResolvedLoss = { readonly id: string; readonly queue: string; readonly keepUntil?: number }

/** An acceptance must outlive the outbox row. A repair's message is in its queue for at most 14 days. */
const KEEP_SECONDS = { accepted: 400 * 86_400, repaired: 14 * 86_400 } satisfies Record<LossResolution, number>

/** No row changes, so a queued event still runs. */
export async function writeLossResolution(
  { client, tableName }: LedgerTable,
  note: LossResolution,
  { id, queue, keepUntil = 0 }: ResolvedLoss,
  act: Omit<HistoryEntry, 'action'>,
): Promise<void> {
  const set = { [note]: act, expires: Math.max(seconds(keepUntil), seconds(act.at)) + KEEP_SECONDS[note] }
  await client.send(new UpdateItemCommand(toUpdate(tableName, { key: { pk: id, sk: `! ${note} ${queue}` }, set })))
}

/** Reads an event, and when each note was last written for one of these queues, in ms since 1970. It is one query. */
export async function readEventWithResolutions(
  table: LedgerTable,
  id: string,
  queues: readonly string[],
): Promise<LedgerEvent & Readonly<Record<LossResolution, number | undefined>>> {
  const items = await readPartition(table, id)
  const timeOf = (note: LossResolution): number | undefined => {
    const own = items.filter(({ sk }) => queues.some((queue) => sk === `! ${note} ${queue}`))
    return own.length === 0 ? undefined : Math.max(...own.map((item) => Number(Object(item[note]).at) || 0))
  }
  return { ...eventFrom(table, id, items), accepted: timeOf('accepted'), repaired: timeOf('repaired') }
}

/** The first unfinished event of a hold. `since`: when the last event before it has left, in ms since 1970, or 0. */
export type HoldHead = LedgerKey & { readonly since: number }

/** Reads no letter. Undefined if the hold is empty. */
export async function readHoldHead(table: LedgerTable, hold: string): Promise<HoldHead | undefined> {
  const { head, tail } = await readHold(table, hold)
  // A consumer frees a position by letting it expire at once.
  const [freed] = head === 0 ? [] : await readItems(table, [positionKey(hold, head - 1)])
  let since = Number(freed?.['expires'] ?? 0) * 1000
  for (let position = head; position < tail; position++) {
    const [{ id, name } = {}] = await readItems(table, [positionKey(hold, position)])
    if (typeof id !== 'string' || typeof name !== 'string') continue
    const [row] = await readRows(table, [{ id, name }])
    // An operator closes a row, and leaves its position to the consumer.
    if (isDone(row)) since = Math.max(since, row?.changed ?? 0)
    else if (row === undefined || placeInHold(row)?.position === position) return { id, name, since }
  }
  return undefined
}
