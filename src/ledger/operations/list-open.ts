import { marshalItem } from '../../aws/marshal.ts'
import { errorName, propertyOf } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { invalidSetting } from '../../base/options.ts'
import { formatSequence } from '../../event/event.ts'
import { OPEN_INDEX } from '../../table/definition.ts'
import { type Item, type LedgerTable, parsePartKey } from '../format/items.ts'
import {
  isExpired,
  type LedgerKey,
  type LedgerRow,
  NEVER_EXPIRES,
  parseDetails,
  parseLedgerRow,
} from '../format/ledger-row.ts'
import {
  groupHash,
  groupInSortKey,
  letterSortKey,
  OPEN_SHARDS,
  type OpenList,
  sentAtOf,
  shardName,
  shardOf,
} from '../format/open-index.ts'
import { isDone, type OpenState, openState, redrivenAt } from '../format/state.ts'
import { queryPages, readRows } from '../store/dynamo-reads.ts'

/**
 * An entry in `open`, the ledger's GSI of unfinished events. It is an event that a handler has not finished, or a
 * finished one whose saved SQS message has not been deleted yet.
 */
export type OpenEntry = LedgerKey &
  Pick<LedgerRow, 'event' | 'queue'> & {
    /**
     * The event's state. Two values describe a leftover SQS message in the ledger: `unknown` if its ledger row is
     * missing, and `handled` if its event is finished.
     */
    readonly state: OpenState | 'unknown'
    /**
     * The row as read from the GSI, so it may be stale and lacks some attributes. Reread it from the table before
     * changing it.
     */
    readonly row?: LedgerRow
    /** When the event first failed or was postponed, in epoch milliseconds. */
    readonly since: number
    /**
     * When an operator redrove the dead letter, in epoch milliseconds. Absent once a consumer has started on the
     * redriven event.
     */
    readonly redrivenAt?: number
    /**
     * When the event's SQS message was sent, in epoch milliseconds. It is read from the GSI sort key, so a redrive does
     * not change it. Absent for an event with a group, whose sort key has a sequence number instead.
     */
    readonly sentAt?: number
    /**
     * The number of DynamoDB items that the saved SQS message is split into, or 0 if the ledger has not saved the
     * message.
     */
    readonly parts: number
    /** A hash of the event's group. Events with the same hash must stay in order. */
    readonly groupHash: string
    /** The pagination cursor. Pass it as `after` to continue after this entry. */
    readonly cursor: string
  }

type ListOptions = {
  readonly list: OpenList
  /** Lists only the events of one handler (`consumer/handler`), or of all handlers of a consumer (`consumer`). */
  readonly handler?: string | undefined
  readonly group?: { readonly source: string; readonly group: string } | undefined
  readonly after?: string | undefined
  /**
   * How many GSI items to read per query. Each dead letter counts twice, because both its ledger row and its saved SQS
   * message are in the GSI.
   */
  readonly pageSize?: number | undefined
  readonly signal?: AbortSignal | undefined
}

/** Sorts after every character that can occur in a GSI sort key, so it can be the upper bound of a prefix range. */
const END = '\u007f'

/**
 * Lists unfinished events from the GSI `open`, shard by shard. The events of one handler and group are consecutive and
 * in order. Queries lazily, and rejects if the signal aborts.
 */
export async function* listOpen(table: LedgerTable, options: ListOptions): AsyncGenerator<OpenEntry> {
  const { list, handler, after = '0 ', pageSize = 500, signal } = options
  if (!/^\d /.test(after)) throw invalidSetting('after', 'must be the cursor of an earlier page')

  const group = options.group && groupHash(options.group)
  const prefix = prefixOf(handler, group)
  const first = Number(after[0])
  for (let shard = first; shard < OPEN_SHARDS; shard++) {
    if (group !== undefined && shard !== shardOf(group)) continue

    const start = shard === first && after.slice(2) > prefix ? after.slice(2) : prefix
    const range = { ':shard': shardName(list, shard), ':from': start || ' ', ':to': prefix + END }
    const pages = queryPages(table, {
      IndexName: OPEN_INDEX,
      KeyConditionExpression: 'openShard = :shard AND openKey BETWEEN :from AND :to',
      ExpressionAttributeValues: marshalItem(range),
      Limit: pageSize,
    })

    const isListed = createFilter(group, table.clock.now())
    for await (const page of pages) {
      signal?.throwIfAborted()
      const entries = await entriesOf(table, page.filter(isListed), shard)
      yield* entries.filter(({ state }) => list === 'dead' || state !== 'dead')
    }
  }
}

/**
 * Returns an `after` cursor for {@link listOpen} that leaves out the remaining events of this entry's handler in the
 * current GSI shard.
 */
export const cursorAfterHandler = ({ cursor, name }: OpenEntry): string => `${cursor[0]} ${name} ${END}`

/**
 * Whether the event may be waiting under a rate limit, or its handler may be working in pages. The attributes that
 * would say so (`turn` and `cursor`) are not projected into the GSI, so this checks two that are. A row that waits
 * under a rate limit has `waits` set, and a row with unfinished pages never expires.
 */
export const mayHaveTurnOrPages = ({ row }: OpenEntry): boolean => row?.waits === true || row?.expires === NEVER_EXPIRES

type GroupRange = {
  readonly list: OpenList
  readonly group: { readonly source: string; readonly group: string }
  /** The first sequence number to read. */
  readonly from: number
  /** The maximum number of events to read for each handler. */
  readonly limit: number
}

/**
 * Lists the next unfinished events of one group, for every handler. The GSI is sorted by handler first, so {@link
 * listOpen} without a handler name would read all groups in the shard. This function instead makes two queries for each
 * handler: one to find its name, and one to read the group's events.
 */
export async function listOpenInGroup(
  table: LedgerTable,
  { list, group, from, limit }: GroupRange,
): Promise<readonly OpenEntry[]> {
  const hash = groupHash(group)
  const shard = shardOf(hash)

  const handlerBehind = async (place: string): Promise<string | undefined> => {
    const pages = queryPages(table, {
      IndexName: OPEN_INDEX,
      KeyConditionExpression: 'openShard = :shard AND openKey > :place',
      ExpressionAttributeValues: marshalItem({ ':shard': shardName(list, shard), ':place': place }),
      Limit: 1,
    })
    for await (const [item] of pages) if (item !== undefined) return String(item['openKey']).split(' ', 1)[0]
    return undefined
  }

  const found: OpenEntry[] = []
  for (
    let handler = await handlerBehind(' ');
    handler !== undefined;
    handler = await handlerBehind(`${handler} ${END}`)
  ) {
    const sequences = new Set<number>()
    const after = `${shard} ${handler} ${hash} ${formatSequence(from)}`
    for await (const entry of listOpen(table, { list, handler, group, after, pageSize: 2 * limit + 2 })) {
      const sequence = entry.event?.sequence
      if (sequence === undefined) continue
      if (sequences.add(sequence).size > limit) break
      found.push(entry)
    }
  }
  return found
}

/**
 * Creates a filter that lists each event only once. A dead letter has two GSI items: its ledger row, directly followed
 * by its saved SQS message. The filter normally keeps the row and drops the message. If the row is finished or missing,
 * it keeps the message instead. Pass the items in sort order.
 */
function createFilter(group: string | undefined, now: number): (item: Item) => boolean {
  let listedLetter: string | undefined
  return (item) => {
    const place = String(item['openKey'])
    if (place === listedLetter || (group !== undefined && groupInSortKey(place) !== group)) return false
    const row = parseLedgerRow(item)
    // Leave out finished and expired rows. Some finished rows are still in the GSI.
    if (row !== undefined && (isDone(row) || isExpired(row, now))) return false
    if (row?.letter !== undefined) listedLetter = letterSortKey(place)
    return true
  }
}

function prefixOf(handler: string | undefined, group = ''): string {
  if (handler === undefined) return ''
  return handler.includes('/') ? `${handler} ${group}` : `${handler}/`
}

/**
 * Converts GSI items to entries. An item can be a saved SQS message whose ledger row is not in the same GSI list. That
 * row is then read from the table, to find out whether the event is being retried, is finished, or has no row.
 */
async function entriesOf(table: LedgerTable, items: readonly Item[], shard: number): Promise<readonly OpenEntry[]> {
  const partOwners = items.flatMap((item) => parsePartKey(item) ?? [])
  const rows = (await readRows(table, partOwners)).values()

  return items.flatMap((item): OpenEntry[] => {
    const part = parsePartKey(item)
    const row = part === undefined ? parseLedgerRow(item) : rows.next().value
    const key = part ?? row
    if (key === undefined) return []

    const { event, queue, since = row?.changed ?? 0, letter: parts = 0, openKey = '' } = parseDetails(item)
    const state = row === undefined ? 'unknown' : openState(row)
    const place = { groupHash: groupInSortKey(openKey), cursor: `${shard} ${openKey}~` }
    return [
      {
        id: key.id,
        name: key.name,
        state,
        since,
        parts,
        ...place,
        ...omitUndefined({ row, event, queue, redrivenAt: redrivenAt(row, item), sentAt: sentAtOf(openKey) }),
      },
    ]
  })
}

/** Whether {@link listOpen} failed because the table has no index `open`, or DynamoDB is still building it. */
export function isIndexMissing(error: unknown): boolean {
  const isRefusal = ['ValidationException', 'ResourceNotFoundException'].includes(errorName(error))
  return isRefusal && /index/i.test(String(propertyOf(error, 'message')))
}
