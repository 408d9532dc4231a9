import { marshalItem } from '../aws/marshal.ts'
import { errorName, propertyOf } from '../base/errors.ts'
import { invalidSetting, omitUndefined } from '../base/options.ts'
import { formatSequence } from '../event/event.ts'
import { OPEN_INDEX } from '../table/definition.ts'
import { queryPages, readRows } from './dynamo-reads.ts'
import { type Item, type LedgerTable, parsePartKey } from './items.ts'
import { FOREVER, isExpired, type LedgerKey, type LedgerRow, parseDetails, parseLedgerRow } from './ledger-row.ts'
import {
  groupAt,
  groupHash,
  letterSortKey,
  OPEN_SHARDS,
  type OpenList,
  sentAtOf,
  shardName,
  shardOf,
} from './open-index.ts'
import { isDone, type OpenState, openState, redrivenAt } from './state.ts'

/** An event that a handler has not finished, or whose letter is still stored. */
export type OpenEntry = LedgerKey &
  Pick<LedgerRow, 'event' | 'queue'> & {
    /** `unknown`: a letter without a row. `done`: a letter that is no longer needed. */
    readonly state: OpenState | 'unknown'
    /** As the index has it: perhaps a moment old, and without some details. Read it again before you change it. */
    readonly row?: LedgerRow
    /** When the event first failed or had to wait, in ms since 1970. */
    readonly since: number
    /** When it was redriven, if no consumer has claimed it since. In ms since 1970. */
    readonly redrivenAt?: number
    /** When the message was sent with which it got into the index, if the index knows that. In ms since 1970. */
    readonly sentAt?: number
    /** The parts of its letter. 0: it has none. */
    readonly parts: number
    /** The same for all events that have to stay in order. */
    readonly groupHash: string
    /** Pass it as `after` to go on behind this entry. */
    readonly cursor: string
  }

type ListOptions = {
  readonly list: OpenList
  /** `consumer/handler`, or `consumer` for all its handlers. */
  readonly handler?: string | undefined
  readonly group?: { readonly source: string; readonly group: string } | undefined
  readonly after?: string | undefined
  /** Index items in one request. A dead letter has two. */
  readonly pageSize?: number | undefined
  readonly signal?: AbortSignal | undefined
}

/** Sorts behind all characters of a place. */
const END = '\u007f'

/**
 * Lists the index `open`, shard by shard. The events of one handler and group come together, in their order. It reads
 * only as far as the caller iterates, and rejects if the signal aborts.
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

/** The `after` that skips the other entries of this handler in this shard. */
export const behindHandler = ({ cursor, name }: OpenEntry): string => `${cursor[0]} ${name} ${END}`

/** The index has neither turns nor pages, but a row with a cursor does not expire. */
export const mayHaveTurnOrPages = ({ row }: OpenEntry): boolean => row?.waits === true || row?.expires === FOREVER

type GroupRange = {
  readonly list: OpenList
  readonly group: { readonly source: string; readonly group: string }
  /** The lowest sequence. */
  readonly from: number
  /** How many sequences to read for each handler. */
  readonly limit: number
}

/**
 * Lists the next events of one group for each handler. Without a handler's name, {@link listOpen} reads the entries of
 * all groups in the shard. This jumps from one handler to the next instead, with two queries for each.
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

/** Gets the items of a shard in order. Keeps open rows, and letters that do not stand behind such a row. */
function createFilter(group: string | undefined, now: number): (item: Item) => boolean {
  let listedLetter: string | undefined
  return (item) => {
    const place = String(item['openKey'])
    if (place === listedLetter || (group !== undefined && groupAt(place) !== group)) return false
    const row = parseLedgerRow(item)
    // Older versions finish a row without taking it out of the index.
    if (row !== undefined && (isDone(row) || isExpired(row, now))) return false
    if (row?.letter !== undefined) listedLetter = letterSortKey(place)
    return true
  }
}

function prefixOf(handler: string | undefined, group = ''): string {
  if (handler === undefined) return ''
  return handler.includes('/') ? `${handler} ${group}` : `${handler}/`
}

/** The row of a letter that stands alone is being retried, or done, or gone. The table says which. */
async function entriesOf(table: LedgerTable, items: readonly Item[], shard: number): Promise<readonly OpenEntry[]> {
  const rows = (
    await readRows(
      table,
      items.flatMap((item) => parsePartKey(item) ?? []),
    )
  ).values()
  return items.flatMap((item): OpenEntry[] => {
    const part = parsePartKey(item)
    const row = part === undefined ? parseLedgerRow(item) : rows.next().value
    const key = part ?? row
    if (key === undefined) return []
    const { event, queue, since = row?.changed ?? 0, letter: parts = 0, openKey = '' } = parseDetails(item)
    const state = row === undefined ? 'unknown' : openState(row)
    const place = { groupHash: groupAt(openKey), cursor: `${shard} ${openKey}~` }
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
