import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { batchRead, KEYS_PER_READ } from '../../aws/batch-read.ts'
import { marshalItem, plainItem } from '../../aws/marshal.ts'
import { chunksOf } from '../../base/chunks.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { HistoryEntry } from '../../table/history.ts'
import { type LedgerTable, ledgerRowKey, positionKey } from '../format/items.ts'
import { type LedgerKey, type LedgerRow, parseLedgerRow } from '../format/ledger-row.ts'
import { isDone, placeInHold } from '../format/state.ts'
import { readHold, readItems, readPartition, readRows } from '../store/dynamo-reads.ts'
import { toSeconds, toUpdate } from '../store/dynamo-transactions.ts'
import { eventFrom, type LedgerEvent } from '../store/ledger-entries.ts'

/* The ledger reads and writes that only the `verify` command uses. They reject with the AWS SDK's errors. */

const CONCURRENT_READS = 8

/**
 * Reads rows with eventual consistency, at half the cost of `readRows`. Omits missing rows, and returns the others in
 * any order.
 */
export async function readRowsEventuallyConsistent(
  table: LedgerTable,
  keys: readonly LedgerKey[],
): Promise<readonly LedgerRow[]> {
  const distinct = new Map(keys.map((key) => [`${key.name} ${key.id}`, marshalItem(ledgerRowKey(key))]))
  const rows: LedgerRow[] = []
  await forEachConcurrently(chunksOf([...distinct.values()], KEYS_PER_READ), CONCURRENT_READS, async (page) => {
    const items = await batchRead(table, page)
    rows.push(...items.map((item) => parseLedgerRow(plainItem(item))).filter((row) => row !== undefined))
  })
  return rows
}

/**
 * How an operator has resolved an event that was lost from a queue: by accepting the loss, or by resending the event.
 * It is stored as a separate item in the event's ledger partition.
 */
export type LossResolution = 'accepted' | 'repaired'

type ResolvedLoss = { readonly id: string; readonly queue: string; readonly keepUntil?: number }

/**
 * How long the ledger remembers that an operator has accepted the loss of an event, or has resent the event
 * (`repaired`). An acceptance must outlive the event's outbox row, or `verify` would report the loss again. A repair
 * matters only while the resent message can be in the queue, which is at most 14 days.
 */
const KEEP_SECONDS = { accepted: 400 * 86_400, repaired: 14 * 86_400 } satisfies Record<LossResolution, number>

/**
 * Records that an operator has accepted the loss of an event, or has resent the event. This writes a separate item, and
 * leaves the handlers' ledger rows unchanged. So if the event was only delayed, it still runs when it arrives.
 */
export async function writeLossResolution(
  { client, tableName }: LedgerTable,
  note: LossResolution,
  { id, queue, keepUntil = 0 }: ResolvedLoss,
  act: Omit<HistoryEntry, 'action'>,
): Promise<void> {
  const set = { [note]: act, expires: Math.max(toSeconds(keepUntil), toSeconds(act.at)) + KEEP_SECONDS[note] }
  await client.send(new UpdateItemCommand(toUpdate(tableName, { key: { pk: id, sk: `! ${note} ${queue}` }, set })))
}

/**
 * Reads everything that the ledger has about an event, in one query. If the event was lost from one of `queues`, the
 * result also says what operators did about it: `accepted` is when one last accepted the loss, and `repaired` is when
 * one last resent the event. Each is in epoch milliseconds, or undefined if it never happened.
 */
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

/**
 * The event at the front of a group that a dead letter has blocked. All later events of the
 * group wait for it. `since` is when it reached the front, in epoch milliseconds, or 0 if that is unknown.
 */
export type HoldHead = LedgerKey & { readonly since: number }

/**
 * Finds the first unfinished event in the list of a group's events that wait behind a dead letter. Returns undefined if
 * there is none. Unlike `firstInHold`, it does not read the saved SQS messages.
 */
export async function readHoldHead(table: LedgerTable, hold: string): Promise<HoldHead | undefined> {
  const { head, tail } = await readHold(table, hold)
  // Find out when the first event reached the front of the list, which is when the event before it left. A consumer
  // removes an event by setting the TTL of its position's item to the current time, so that TTL has the answer.
  const [freed] = head === 0 ? [] : await readItems(table, [positionKey(hold, head - 1)])
  let since = Number(freed?.['expires'] ?? 0) * 1000

  for (let position = head; position < tail; position++) {
    const [{ id, name } = {}] = await readItems(table, [positionKey(hold, position)])
    if (typeof id !== 'string' || typeof name !== 'string') continue

    const [row] = await readRows(table, [{ id, name }])
    // Leave out finished events. An event that an operator has discarded stays in the group's waiting list until a
    // consumer removes it.
    if (isDone(row)) since = Math.max(since, row?.changed ?? 0)
    else if (row === undefined || placeInHold(row)?.position === position) return { id, name, since }
  }
  return undefined
}
