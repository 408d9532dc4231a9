import type { Clock } from '../base/clock.ts'
import type { ShardCursor } from '../dispatch/sweep-index.ts'
import { formatSequence } from '../event/event.ts'
import type { IndexEntry } from '../table/queries.ts'
import { isOrderedKey, type RowKey } from '../table/row.ts'

/*
 * Where does a claimer's poll begin in a shard? A claimer gets one event of a group from each poll, so reading the
 * group's backlog each time would make its cost quadratic. It therefore *passes* the shard's oldest entries, as long as
 * they belong to long groups. Later polls begin after them, and get one entry for each such group from here.
 *
 * The shard starts over if any of these applies:
 *
 *   1. A visit of such a group has reached its last passed row.
 *   2. A visit of such a group has found no row that waits, for example because another claimer has gone on.
 *   3. It was passed five minutes ago. A producer with a slow clock may have written an entry among the passed ones.
 */

/** How many entries of one page make a group long. */
const LONG_GROUP = 4
const PASSED_FOR_MS = 300_000
const MAX_GROUPS = 100

export type Backlogs = {
  /** Returns where a new round through this shard begins. */
  readonly startOf: (shard: string) => ShardCursor
  /** One entry for each passed group. */
  readonly entries: () => readonly IndexEntry[]
  /**
   * Passes the first entries of the page that was read at `cursor`. No further entry can appear with a `due` up to
   * `until`.
   */
  readonly pass: (cursor: ShardCursor, page: readonly IndexEntry[], until: number) => void
  /** `waiting` is the row at which the visit has stopped, because it is claimed or has to wait. */
  readonly noteVisit: (group: RowKey, waiting: RowKey | undefined) => void
  /** Whether a group is still passed. If not, a poll that has relied on its one entry may have missed work. */
  readonly has: (group: RowKey) => boolean
}

/** `next` stands for all passed rows of the group, and `last` is the highest sort key among them. */
type Group = { readonly next: IndexEntry; readonly last: string }
type Passed = { after?: IndexEntry; readonly since: number; readonly groups: Map<string, Group> }

export function createBacklogs(clock: Clock): Backlogs {
  const byShard = new Map<string, Passed>()
  const find = ({ pk }: RowKey): [string, Passed] | undefined => [...byShard].find(([, { groups }]) => groups.has(pk))

  const passedIn = (shard: string): Passed => {
    const known = byShard.get(shard)
    // Rule 3.
    if (known?.after !== undefined && clock.now() < known.since + PASSED_FOR_MS) return known
    const passed = { since: clock.now(), groups: new Map() }
    byShard.set(shard, passed)
    return passed
  }

  return {
    startOf: (shard) => {
      const { after } = passedIn(shard)
      return after === undefined ? { shard } : { shard, after }
    },
    entries: () => [...byShard.values()].flatMap(({ groups }) => Array.from(groups.values(), ({ next }) => next)),
    pass: ({ shard, after }, page, until) => {
      const passed = passedIn(shard)
      if (after !== passed.after) return

      const byGroup = Map.groupBy(page.filter(isOrderedKey), ({ pk }) => pk)
      for (const entry of page) {
        const known = passed.groups.get(entry.pk)
        const mayJoin = (byGroup.get(entry.pk)?.length ?? 0) >= LONG_GROUP && passed.groups.size < MAX_GROUPS
        if (entry.due > until || !isOrderedKey(entry) || (known === undefined && !mayJoin)) return

        const { next = entry, last = entry.sk } = known ?? {}
        passed.groups.set(entry.pk, {
          next: entry.sk < next.sk ? entry : next,
          last: formatSequence(Math.max(Number(entry.sk), Number(last))),
        })
        passed.after = entry
      }
    },
    noteVisit: (key, waiting) => {
      const [shard = '', passed] = find(key) ?? []
      const group = passed?.groups.get(key.pk)
      if (passed === undefined || group === undefined) return

      // Rules 1 and 2.
      if (waiting === undefined || waiting.sk >= group.last) return void byShard.delete(shard)
      // The entry must be a later row. One for the waiting row itself would end that row's wait (`schedule.ts`).
      passed.groups.set(key.pk, { ...group, next: { ...group.next, sk: formatSequence(Number(waiting.sk) + 1) } })
    },
    has: (key) => find(key) !== undefined,
  }
}
