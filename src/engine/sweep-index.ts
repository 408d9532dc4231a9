import { errorName } from '../base/errors.ts'
import type { IndexEntry } from '../table/queries.ts'
import { ALL_PENDING_SHARDS, DUE_HORIZON_MS, GRACE_MS, isDueAt, isOrderedKey, keyText, rowNames } from '../table/row.ts'
import type { Run } from './run.ts'

/** How many entries of a shard one read returns. All 64 shards together have at most 32,000 entries, or about 10 MB. */
const ENTRIES_PER_QUERY = 500
/** If a shard has more entries, this many entries with a `due` too far in the future are read too. */
const FAR_ENTRIES = 25

/** A shard, and the entry after which the next read starts. */
export type ShardCursor = { readonly shard: string; readonly after?: IndexEntry }

export const ALL_CURSORS: readonly ShardCursor[] = ALL_PENDING_SHARDS.map((shard) => ({ shard }))

export type IndexPage = {
  /** All entries that were read, due or not. */
  readonly entries: readonly IndexEntry[]
  /** Shards that have more due entries. */
  readonly next: readonly ShardCursor[]
  /** Shards that could not be read. */
  readonly unread: number
}

/**
 * Reads all shards at the same time, with one Query each. An empty shard costs half a read unit. The Query has no time
 * limit, so the same read also gives the numbers and ages.
 *
 * If a shard has more entries than one read returns, a second read starts from the other end. It finds events whose
 * writer had a clock that was far ahead.
 */
export async function queryShards(run: Run, cursors: readonly ShardCursor[]): Promise<IndexPage> {
  const reasons = new Set<string>()
  const looks = await Promise.all(cursors.map((cursor) => queryShard(run, cursor, reasons)))
  const unread = looks.reduce((sum, look) => sum + look.unread, 0)
  if (unread > 0) run.logger.error('the index could not be read', { shards: unread, reasons: [...reasons] })
  return {
    entries: looks.flatMap(({ entries }) => entries),
    next: looks.flatMap(({ next }) => next),
    unread,
  }
}

async function queryShard(run: Run, { shard, after }: ShardCursor, reasons: Set<string>): Promise<IndexPage> {
  try {
    const range = { shard, limit: ENTRIES_PER_QUERY, ...(after === undefined ? {} : { after }) }
    const { entries, more } = await run.ask((store, signal) => store.readIndex(range, signal))
    const last = entries.at(-1)
    if (!more || last === undefined) return { entries, next: [], unread: 0 }
    const far = after === undefined ? await queryFarFuture(run, shard) : []
    const next = last.due <= run.clock.now() ? [{ shard, after: last }] : []
    return { entries: [...entries, ...far], next, unread: 0 }
  } catch (error) {
    reasons.add(errorName(error))
    return { entries: [], next: [], unread: 1 }
  }
}

async function queryFarFuture(run: Run, shard: string): Promise<readonly IndexEntry[]> {
  const range = { shard, limit: FAR_ENTRIES, latestBeyond: run.clock.now() + DUE_HORIZON_MS }
  return (await run.ask((store, signal) => store.readIndex(range, signal))).entries
}

/**
 * The age of the oldest entry in ms, 0 if there is none. A redrive starts the age again, so that a redriven old event
 * does not look like an old problem.
 */
export function oldestAge(entries: readonly IndexEntry[], now: number): number {
  return entries.reduce((age, { due }) => Math.max(age, now - (due - GRACE_MS)), 0)
}

export type SweepWork = {
  readonly unordered: readonly IndexEntry[]
  /** The entries of each group, by partition key. */
  readonly groups: ReadonlyMap<string, readonly IndexEntry[]>
}

/** Whether all destinations of an event are paused. Then its row need not be read. */
export function areDestinationsPaused(run: Run, { type, ...key }: IndexEntry): boolean {
  const source = rowNames(key)?.source
  const destinations = run.destinationsOf({ ...(source && { source }), ...(type && { type }) }) ?? []
  return destinations.length > 0 && destinations.every((name) => run.destinations.get(name)?.paused())
}

/**
 * Returns what to do for the entries that are due. If one row of a group is due, the whole group is sent, because the
 * rows that are not due yet come after it anyway.
 *
 * `seen` contains the rows without a group that this run has planned so far. They are left out, and the new ones are added.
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
