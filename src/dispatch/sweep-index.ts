import { dynamoReason } from '../aws/unusable-key.ts'
import type { IndexEntry } from '../table/queries.ts'
import type { PendingRow } from '../table/read-row.ts'
import { ALL_PENDING_SHARDS, DUE_HORIZON_MS, GRACE_MS, isDueAt, isOrderedKey, keyText, rowNames } from '../table/row.ts'
import type { DispatchRun } from './run.ts'

/**
 * The page size when querying one shard of the GSI `pending`. One page from each of the 64 shards totals at most 32,000
 * entries, or about 10 MB.
 */
export const ENTRIES_PER_QUERY = 500
/**
 * The page size of the extra query that finds rows from a producer whose clock was far ahead. The GSI `pending` is
 * sorted by time, so such rows come last in their shard, and the normal query may not reach them. The extra query reads
 * the shard in descending order.
 */
const FAR_ENTRIES = 25

/** A shard of the GSI `pending`, and the index entry after which the next query of that shard starts. */
export type ShardCursor = { readonly shard: string; readonly after?: IndexEntry; readonly limit?: number }

export const ALL_CURSORS: readonly ShardCursor[] = ALL_PENDING_SHARDS.map((shard) => ({ shard }))

export type IndexPage = {
  /** All index entries that were read, including those of rows that are too new for the sweeper to send. */
  readonly entries: readonly IndexEntry[]
  /** The cursors of the shards that may have more rows for the sweeper to send now. */
  readonly next: readonly { readonly shard: string; readonly after: IndexEntry }[]
  /** The number of shards that could not be read. */
  readonly unread: number
  /** Why the first of those shards could not be read. */
  readonly error?: unknown
}

/**
 * Reads one page from each given shard of the GSI `pending`, concurrently. An empty shard costs half a read unit. The
 * queries also return rows that are too new for the sweeper to send, so the results provide the count and age of all
 * pending rows.
 *
 * If a shard has more than one page, a second query reads its last entries. The GSI is sorted by time, so that finds
 * the rows of a producer whose clock was far ahead.
 */
export async function queryShards(
  run: DispatchRun,
  cursors: readonly ShardCursor[],
): Promise<IndexPage & { readonly byCursor: readonly IndexPage[] }> {
  const reasons = new Set<string>()
  const looks = await Promise.all(cursors.map((cursor) => queryShard(run, cursor, reasons)))

  const unread = looks.reduce((sum, look) => sum + look.unread, 0)
  if (unread > 0) run.logger.error('the index could not be read', { shards: unread, reasons: [...reasons] })

  return {
    byCursor: looks,
    entries: looks.flatMap(({ entries }) => entries),
    next: looks.flatMap(({ next }) => next),
    unread,
    error: looks.find((look) => look.unread > 0)?.error,
  }
}

async function queryShard(
  run: DispatchRun,
  { shard, after, limit = ENTRIES_PER_QUERY }: ShardCursor,
  reasons: Set<string>,
): Promise<IndexPage> {
  try {
    const range = { shard, limit, ...(after === undefined ? {} : { after }) }
    const { entries, more } = await run.callStore((store, signal) => store.readIndex(range, signal))
    const last = entries.at(-1)
    if (!more || last === undefined) return { entries, next: [], unread: 0 }

    const far = after === undefined ? await queryFarFuture(run, shard) : []
    const next = last.due <= run.clock.now() ? [{ shard, after: last }] : []
    return { entries: [...entries, ...far], next, unread: 0 }
  } catch (error) {
    reasons.add(dynamoReason(error))
    return { entries: [], next: [], unread: 1, error }
  }
}

async function queryFarFuture(run: DispatchRun, shard: string): Promise<readonly IndexEntry[]> {
  const range = { shard, limit: FAR_ENTRIES, latestBeyond: run.clock.now() + DUE_HORIZON_MS }
  return (await run.callStore((store, signal) => store.readIndex(range, signal))).entries
}

/**
 * Returns how long the oldest of these pending rows has been waiting, in milliseconds, or 0 if there is none. A redrive
 * resets a row's age to 2 minutes (`GRACE_MS`), so that an old event does not look as if it had been stuck for a long
 * time.
 */
export function oldestAge(entries: readonly IndexEntry[], now: number): number {
  return entries.reduce((age, { due }) => Math.max(age, now - (due - GRACE_MS)), 0)
}

export type SweepWork = {
  readonly unordered: readonly IndexEntry[]
  /** The entries of each group, by partition key. */
  readonly groups: ReadonlyMap<string, readonly IndexEntry[]>
}

/**
 * Whether every destination of this event has a circuit breaker that stops it. If so, the event cannot be sent, and the
 * sweeper need not read its row.
 */
export function areDestinationsPaused(run: DispatchRun, entry: IndexEntry): boolean {
  const event = indexedEvent(entry)
  const destinations = run.destinationsOf(event) ?? []
  return destinations.length > 0 && destinations.every((name) => run.destinations.get(name)?.paused(event))
}

/** Returns what the index knows about an event. */
export function indexedEvent({ type, due, ...key }: IndexEntry): Pick<PendingRow, 'source' | 'type' | 'due'> {
  const source = rowNames(key)?.source
  return { ...(source && { source }), ...(type && { type }), due }
}

/**
 * Selects the entries of the GSI `pending` that are old enough for the sweeper to send (`due`), and splits them into
 * ungrouped events and groups. If one row of a group is old enough, the sweeper sends the whole group, including its
 * newer rows.
 *
 * `seen` holds the keys of the ungrouped rows that this sweep has already selected. This function leaves out those
 * rows, and adds the newly selected ones to `seen`.
 */
export function planSweep(entries: readonly IndexEntry[], now: number, seen: Set<string>): SweepWork {
  const due = entries.filter((entry) => isDueAt(entry.due, now))
  const unordered: IndexEntry[] = []
  for (const entry of due) {
    // Two reads of a shard can return the same entry.
    if (isOrderedKey(entry) || seen.has(keyText(entry))) continue
    seen.add(keyText(entry))
    unordered.push(entry)
  }

  return { unordered, groups: Map.groupBy(due.filter(isOrderedKey), ({ pk }) => pk) }
}
