import { retryBackoff } from '../base/backoff.ts'
import type { Clock } from '../base/clock.ts'
import type { IndexEntry } from '../table/queries.ts'
import { isOrderedKey, keyText, type RowKey } from '../table/row.ts'

/** One unit of work: the GSI entries of one group, or the entry of a single ungrouped row. */
export type WorkUnit = readonly [IndexEntry, ...IndexEntry[]]

/**
 * Identifies a row's unit of work: its group, or the row itself if it is ungrouped. A worker never runs two tasks with
 * the same name concurrently.
 */
export function workName(key: RowKey): string {
  return isOrderedKey(key) ? key.pk : keyText(key)
}

/** The entry of the row that has to run first. The GSI sorts by `due`, so it can list that row last. */
export function firstRowOf(entries: readonly IndexEntry[]): IndexEntry {
  return entries.reduce((first, entry) =>
    entry.sk < first.sk || (entry.sk === first.sk && entry.due < first.due) ? entry : first,
  )
}

/** The delays for work that has stalled twice or more in a row. After its first stall, the next poll retries it. */
const BACKOFF = { firstSeconds: 2, capSeconds: 30 }
/** A stall is forgotten this long after its delay has ended, because its row may be gone. */
const REMEMBER_MS = 30_000
const MAX_STALLS = 10_000
const MANY_STALLS = 75

/**
 * Backs off from work that stalls. Work stalls if no row of it is marked, dead-lettered or left to wait as planned.
 * For example, its row belongs to another Region, a request fails, or its GSI entry is outdated.
 */
export type StallTracker = {
  readonly note: (work: WorkUnit, hasProgressed: boolean) => void
  readonly hasStalled: (work: WorkUnit) => boolean
  readonly isBackingOff: (work: WorkUnit) => boolean
  /** Returns the counts since the last call, and forgets old stalls. Call it once per poll. */
  readonly takeCounts: () => Counts
}

/** `stalled` includes `newlyStalled`. `recovered` counts work that made progress after a stall. */
type Counts = { stalled: number; newlyStalled: number; recovered: number }

/** Whether so much work has stalled since the last poll that it clogs the backlog. */
export const isStuck = ({ stalled }: Counts): boolean => stalled >= MANY_STALLS

export function createStallTracker(clock: Clock): StallTracker {
  const stalls = new Map<string, { readonly times: number; readonly until: number }>()
  let counts: Counts = { stalled: 0, newlyStalled: 0, recovered: 0 }
  // A stall belongs to one GSI entry, so that it delays neither a redrive nor a group that has moved on.
  const entryName = ([first]: WorkUnit): string => `${keyText(first)} ${first.due}`

  const noteStall = (name: string): void => {
    const times = stalls.get(name)?.times ?? 0
    counts.stalled += 1
    if (times === 0) counts.newlyStalled += 1
    if (times === 0 && stalls.size >= MAX_STALLS) return
    stalls.set(name, { times: times + 1, until: clock.now() + (times === 0 ? 0 : retryBackoff(times, BACKOFF) * 1000) })
  }

  return {
    note: (work, hasProgressed) => {
      if (!hasProgressed) noteStall(entryName(work))
      else if (stalls.delete(entryName(work))) counts.recovered += 1
    },
    hasStalled: (work) => stalls.has(entryName(work)),
    isBackingOff: (work) => (stalls.get(entryName(work))?.until ?? 0) > clock.now(),
    takeCounts: () => {
      const now = clock.now()
      for (const [name, { until }] of stalls) if (until + REMEMBER_MS <= now) stalls.delete(name)

      const taken = counts
      counts = { stalled: 0, newlyStalled: 0, recovered: 0 }
      return taken
    },
  }
}
