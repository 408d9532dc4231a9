import type { Clock } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import type { Run } from '../dispatch/run.ts'
import { ENTRIES_PER_QUERY, queryShards, type ShardCursor } from '../dispatch/sweep-index.ts'
import type { IndexEntry, IndexRange } from '../table/queries.ts'
import { isDueAt, keyText, workerShards } from '../table/row.ts'
import { type Progress, type Work, workName } from './progress.ts'
import type { Schedule } from './schedule.ts'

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
/** If this much work has stalled since the last poll, a random pick would rarely find the work that can be finished. */
const MANY_STALLS = 75
/** How much of the newest work then goes first. */
const NEWEST_WORK = 25

export type Poll = {
  /** Shuffled, so that workers rarely pick the same rows. */
  readonly work: readonly Work[]
  /** Whether `work` is all that is ready in the shards that could be read. */
  readonly isWhole: boolean
  /** Whether reading ahead has paused in a long shard, so that the next poll should follow soon. */
  readonly isCatchingUp: boolean
  /** Set if no shard could be read. */
  readonly failure: { readonly error: unknown } | undefined
}

/** Finds groups and ungrouped rows that are ready to be handled, in the GSI `pending`. */
export type Poller = {
  /** `stalled` is how much work has stalled since the last poll. Never rejects. */
  readonly poll: (run: Run, stalled: number) => Promise<Poll>
  /** Yields the work of all shards, from their first page to their last. Logs and skips a shard that fails. */
  readonly wholePass: (run: Run) => AsyncGenerator<Work>
}

type PollerOptions = {
  readonly source: string
  readonly clock: Clock
  readonly progress: Progress
  readonly schedule: Schedule
}

/**
 * Each poll reads the next page of each shard, and starts over after the last one. That alone is too slow for a *long*
 * shard, in which one group's backlog can hide other events behind hundreds of pages. So a poll that finds little work
 * also reads ahead: the entries of that shard that this process has never seen, and the newest ones.
 */
export function createPoller({ source, clock, progress, schedule }: PollerOptions): Poller {
  const shards: readonly ShardCursor[] = workerShards(source).map((shard) => ({ shard }))
  let cursors = shards
  /** For each long shard, the entry up to which this process has read ahead. */
  const seenUpTo = new Map<string, IndexEntry>()

  const readyWork = (entries: readonly IndexEntry[]): Work[] => {
    const now = clock.now()
    return [...Map.groupBy(entries, workName).values()]
      .filter((work): work is [IndexEntry] => work.some(({ due }) => isDueAt(due, now)))
      .filter((work) => !schedule.isPostponed(work[0]) && !progress.isBackingOff(work))
      .map((work) => ({ work, place: clock.random() }))
      .sort((one, other) => one.place - other.place)
      .map(({ work }) => work)
  }

  /** Adds to `entries`. Returns true if it has used up its pages before it reached the shard's newest entries. */
  const readAhead = async (run: Run, shard: string, from: IndexEntry, entries: IndexEntry[]): Promise<boolean> => {
    const until = clock.now()
    const read = (range: Omit<IndexRange, 'shard'>) =>
      run.callStore((store, signal) => store.readIndex({ shard, until, ...range }, signal))
    const newest = await read({ limit: NEWEST_ENTRIES, descending: true })
    entries.push(...firstOfEach(newest.entries.toReversed()))
    let after = seenUpTo.get(shard) ?? from
    let hasGap = newest.more && !newest.entries.some((one) => one.due < after.due || isSameEntry(one, after))
    // Work that does not fit into this poll must not count as seen.
    for (let pages = 0; readyWork(entries).length <= MAX_WORK; pages += 1) {
      seenUpTo.set(shard, hasGap ? after : (newest.entries[0] ?? after))
      if (!hasGap || pages === PAGES_AHEAD || run.over()) return hasGap
      const page = await read({ limit: ENTRIES_PER_QUERY, after })
      entries.push(...firstOfEach(page.entries))
      after = page.entries.at(-1) ?? after
      hasGap = page.more
    }
    return false
  }

  const newestFirst = (work: readonly Work[]): Work[] => {
    const untried = work.filter((one) => !progress.hasStalled(one)).sort(([one], [other]) => other.due - one.due)
    return [...new Set([...untried.slice(0, NEWEST_WORK), ...work])]
  }

  return {
    poll: async (run, stalled) => {
      const isFromStart = cursors.every(({ after }) => after === undefined)
      const page = await queryShards(run, cursors)
      const entries = [...page.entries, ...schedule.keptEntries()]
      const isStuck = stalled >= MANY_STALLS
      const readsAhead = page.next.length > 0 && (isStuck || readyWork(entries).length < MAX_WORK)
      const limit = readsAhead ? REREAD_ENTRIES : ENTRIES_PER_QUERY
      cursors = shards.map((first) => {
        const next = page.next.find(({ shard }) => shard === first.shard)
        return next === undefined ? first : { ...next, limit }
      })
      const warn = (error: unknown): boolean => {
        run.logger.warn('events could not be read', { reason: errorName(error) })
        return false
      }
      const long = readsAhead ? page.next : []
      const gaps = await Promise.all(long.map(({ shard, after }) => readAhead(run, shard, after, entries).catch(warn)))
      const work = readyWork(entries)
      return {
        work: (isStuck ? newestFirst(work) : work).slice(0, MAX_WORK),
        isWhole: isFromStart && page.next.length === 0 && work.length <= MAX_WORK,
        isCatchingUp: gaps.includes(true),
        failure: page.unread === shards.length ? { error: page.error } : undefined,
      }
    },
    wholePass: async function* (run) {
      for (let open = shards; open.length > 0; ) {
        const { entries, next } = await queryShards(run, open)
        yield* readyWork(entries)
        open = next
      }
    },
  }
}

/** Keeps the first entry of each group, and those of all ungrouped rows. */
function firstOfEach(entries: readonly IndexEntry[]): IndexEntry[] {
  return [...Map.groupBy(entries, workName).values()].flatMap((work) => work.slice(0, 1))
}

function isSameEntry(one: IndexEntry, other: IndexEntry): boolean {
  return one.due === other.due && keyText(one) === keyText(other)
}
