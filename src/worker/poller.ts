import { dynamoReason } from '../aws/unusable-key.ts'
import type { Clock } from '../base/clock.ts'
import type { DispatchRun } from '../dispatch/run.ts'
import { ENTRIES_PER_QUERY, queryShards, type ShardCursor } from '../dispatch/sweep-index.ts'
import type { IndexEntry, IndexRange } from '../table/queries.ts'
import { isDueAt, keyText, workerShards } from '../table/row.ts'
import type { Backlogs } from './backlogs.ts'
import type { Schedule } from './schedule.ts'
import { firstRowOf, type StallTracker, type WorkUnit, workName } from './stalls.ts'

/*
 * Which work is ready? Work is ready if one of its entries is due, and neither `schedule.ts` nor `stalls.ts` holds it
 * back. A poll takes its entries from three places:
 *
 *   1. The next page of each shard. After its last page, a shard starts over. So a row that one poll leaves out is read
 *      again later, and the other two places only find it sooner. A claimer leaves out some backlogs (`backlogs.ts`).
 *   2. The entries that the schedule has kept.
 *   3. Reading ahead in each *long* shard, which is one with further pages: its newest entries, and then the pages
 *      after `seenUpTo`. This happens only if the first two places have little ready work, or most work has stalled.
 *
 * Without reading ahead, one group's backlog could hide other events behind hundreds of pages. See "Polling" in
 * docs/internals/workers.md.
 */

/**
 * The maximum number of groups and ungrouped rows to take from one poll. A longer list would go stale, because other
 * workers process the same backlog.
 */
const MAX_WORK = 100
/** How many of a long shard's newest entries a poll reads. */
const NEWEST_ENTRIES = 100
/** The page size for going through a long shard again. The smaller page pays for reading ahead. */
const REREAD_ENTRIES = 250
/** How many pages a poll reads ahead in one shard. */
const PAGES_AHEAD = 20
/** How late an entry may reach the GSI, through its lag or a slow transaction, and still be found by reading ahead. */
const LAG_MS = 5000
/** How many of a poll's places go to the newest work in a clogged backlog. */
const NEWEST_WORK = { created: 25, due: 60 }

export type Poll = {
  /** Shuffled, so that workers rarely pick the same rows. */
  readonly work: readonly WorkUnit[]
  /** Whether `work` is all that is ready in the shards that could be read. */
  readonly isComplete: boolean
  /** Whether reading ahead has paused in a long shard, so that the next poll should follow soon. */
  readonly isCatchingUp: boolean
  /** Set if no shard could be read. */
  readonly failure: { readonly error: unknown } | undefined
}

/** Finds groups and ungrouped rows that are ready to be handled, in the GSI `pending`. */
export type Poller = {
  /**
   * `isMostlyStalled` means that the backlog consists mostly of work that cannot be finished now, so that a random pick
   * would rarely find other work. The newest work is then preferred. Never rejects.
   */
  readonly poll: (run: DispatchRun, isMostlyStalled: boolean, backlogs?: Backlogs) => Promise<Poll>
  /** Yields the work of all shards, from their first page to their last. Logs and leaves out a shard that fails. */
  readonly scanAll: (run: DispatchRun) => AsyncGenerator<WorkUnit>
}

type PollerOptions = {
  readonly source: string
  readonly clock: Clock
  readonly stalls: StallTracker
  readonly schedule: Schedule
}

export function createPoller({ source, clock, stalls, schedule }: PollerOptions): Poller {
  const shards: readonly ShardCursor[] = workerShards(source).map((shard) => ({ shard }))
  /** The next page of each shard that is in the middle of a round. */
  let cursors: readonly ShardCursor[] = []
  /** For each long shard, the entry up to which this process has read ahead. */
  const seenUpTo = new Map<string, IndexEntry>()

  const readyWork = (entries: readonly IndexEntry[]): WorkUnit[] => {
    const now = clock.now()
    return [...Map.groupBy(entries, workName).values()]
      .filter((work): work is [IndexEntry] => work.some(({ due }) => isDueAt(due, now)))
      .filter((work) => !schedule.isPostponed(work) && !stalls.isBackingOff(work))
      .map((work) => ({ work, place: clock.random() }))
      .sort((one, other) => one.place - other.place)
      .map(({ work }) => work)
  }

  /**
   * Adds to `entries`, and moves `seenUpTo` forward. Returns false once there is enough work or nothing more to read,
   * and true if it runs out of pages or time before that.
   */
  const readAhead = async (
    run: DispatchRun,
    shard: string,
    entries: IndexEntry[],
    backlogs?: Backlogs,
  ): Promise<boolean> => {
    const read = (range: Omit<IndexRange, 'shard'>) =>
      run.callStore((store, signal) => store.readIndex({ shard, ...range }, signal))
    const newest = await read({ limit: NEWEST_ENTRIES, until: clock.now(), descending: true })
    entries.push(...firstOfEach(newest.entries))

    const passed = backlogs?.startOf(shard).after
    if (passed !== undefined && passed.due > (seenUpTo.get(shard)?.due ?? 0)) seenUpTo.set(shard, passed)

    // An entry counts as seen only once no earlier one can still appear.
    const until = clock.now() - LAG_MS
    for (let pages = 0; readyWork(entries).length <= MAX_WORK; pages += 1) {
      const after = seenUpTo.get(shard)
      // Stop if the remaining entries are too recent, or were all among the newest ones.
      if (after !== undefined && (after.due > until || reachesBackTo(after, newest.entries))) return false
      if (pages === PAGES_AHEAD || run.over()) return true

      const page = await read({ limit: ENTRIES_PER_QUERY, until, ...(after && { after }) })
      backlogs?.pass({ shard, ...(after && { after }) }, page.entries, until)
      // No poll reads these entries again soon, and their work may be busy, or may not fit into this poll.
      for (const entry of firstOfEach(page.entries)) schedule.keep(entry)
      entries.push(...firstOfEach(page.entries))

      const last = page.entries.at(-1)
      if (last !== undefined) seenUpTo.set(shard, last)
      if (!page.more) return false
    }
    return false
  }

  /** A redriven row is new only by its `due`. So are the rows that return from a wait, which can crowd out all others. */
  const newestFirst = (work: readonly WorkUnit[]): WorkUnit[] => {
    const untried = work.filter((one) => !stalls.hasStalled(one))
    const newest = (time: 'created' | 'due'): WorkUnit[] =>
      untried.toSorted(([one], [other]) => (other[time] ?? 0) - (one[time] ?? 0)).slice(0, NEWEST_WORK[time])
    const ranked = new Set([...newest('created'), ...newest('due'), ...work])
    const chosen = new Set([...ranked].slice(0, MAX_WORK))
    // Keep the shuffle. Rows that return under a rate limit must be spread out, or the limit would go partly unused.
    return [...work.filter((one) => chosen.has(one)), ...work.filter((one) => !chosen.has(one))]
  }

  return {
    poll: async (run, isMostlyStalled, backlogs) => {
      const isFromStart = cursors.length === 0
      const asked = shards.map(
        (first) => cursors.find(({ shard }) => shard === first.shard) ?? backlogs?.startOf(first.shard) ?? first,
      )
      const passed = backlogs?.entries() ?? []
      const until = clock.now() - LAG_MS
      const page = await queryShards(run, asked)
      for (const [n, cursor] of asked.entries()) backlogs?.pass(cursor, page.byCursor[n]?.entries ?? [], until)
      // The kept entries go first, because the GSI does not show a `due` that was not written.
      const entries = [...schedule.keptEntries(), ...passed, ...page.entries]

      const readsAhead = page.next.length > 0 && (isMostlyStalled || readyWork(entries).length < MAX_WORK)
      const limit = readsAhead ? REREAD_ENTRIES : ENTRIES_PER_QUERY
      const whollyPassed = page.next.filter(({ shard, after }) => backlogs?.startOf(shard).after === after)
      cursors = page.next.map((next) => ({ ...next, limit }))

      const warn = (error: unknown): boolean => {
        run.logger.warn('events could not be read', { reason: dynamoReason(error) })
        return false
      }
      const long = readsAhead ? page.next : []
      const gaps = await Promise.all(long.map(({ shard }) => readAhead(run, shard, entries, backlogs).catch(warn)))
      // Reading ahead may have passed the next pages too.
      cursors = cursors.map((next) =>
        whollyPassed.some(({ shard }) => shard === next.shard) ? { ...next, ...backlogs?.startOf(next.shard) } : next,
      )

      const work = isMostlyStalled ? newestFirst(readyWork(entries)) : readyWork(entries)
      return {
        work: work.slice(0, MAX_WORK),
        isComplete: isFromStart && page.next.length === 0 && work.length <= MAX_WORK,
        isCatchingUp: gaps.includes(true),
        failure: page.unread === shards.length ? { error: page.error } : undefined,
      }
    },
    scanAll: async function* (run) {
      for (let open = shards; open.length > 0;) {
        const { entries, next } = await queryShards(run, open)
        yield* readyWork(entries)
        open = next
      }
    },
  }
}

/** Keeps the entry of each group's first row, and those of all ungrouped rows. */
function firstOfEach(entries: readonly IndexEntry[]): IndexEntry[] {
  return Array.from(Map.groupBy(entries, workName).values(), firstRowOf)
}

/** Whether a shard's newest entries include all that follow `seen`. */
function reachesBackTo(seen: IndexEntry, newest: readonly IndexEntry[]): boolean {
  return newest.some((one) => one.due < seen.due || (one.due === seen.due && keyText(one) === keyText(seen)))
}
