import { KEYS_PER_READ } from '../aws/batch-read.ts'
import { chunksOf } from '../base/chunks.ts'
import type { GroupRows } from '../engine/groups/read-group.ts'
import { formatSequence } from '../event/event.ts'
import { numberOf, textOf } from '../table/read-row.ts'
import { keyText, type RowKey, type RowState, rowState } from '../table/row.ts'
import { readImages } from './read-images.ts'
import type { RelayRun } from './run.ts'

/** How many groups are checked in one request. It reads two rows of each. */
const GROUPS_PER_READ = 50
/**
 * How many groups with pending rows a batch sends itself. Throttled marks leave such rows in quiet groups too, and after a
 * hand-over these would wait behind hundreds of busy ones.
 */
const MAX_INLINE_GROUPS = 4
/** For how long after a throttled mark the queue of hand-overs counts as slow, in ms. */
const SLOW_MS = 60_000
/** How many rows back it is measured how quiet a group is. Among a hundred busy groups, a few gaps are often long by chance. */
const QUIET_ROWS = 8

/** Rows of stream records that follow each other. They can be sent if `first` is pending and `before` is settled. */
export type KnownRows = GroupRows & {
  readonly first: RowKey
  /** The row right before them. Undefined if there was none. */
  readonly before: RowKey | undefined
}

/** `next`: the rows can be sent. `behind`: the row before them is pending, and the group is to be handed over. */
export type Readiness = 'next' | 'behind'

/**
 * Finds the rows that can be sent or handed over without reading their group. These checks cost one read unit for each
 * group, however long it is. Never rejects: a group without an answer is read on its own.
 */
export async function checkReadiness(
  run: RelayRun,
  starts: readonly KnownRows[],
): Promise<ReadonlyMap<KnownRows, Readiness>> {
  const readiness = new Map<KnownRows, Readiness>()
  let isDestinationBehind = false
  const look = async (page: readonly KnownRows[]): Promise<void> => {
    const keys = page.flatMap(({ before, first }) => (before === undefined ? [first] : [before, first]))
    const images = await readImages(run, keys, 'bare')
    isDestinationBehind ||= [...images.values()].some(({ ahead, shard }) => ahead !== undefined && shard !== undefined)
    const stateOf = (key: RowKey): RowState | undefined => {
      const image = images.get(keyText(key))
      return image && rowState(textOf(image['shard']))
    }
    for (const rows of page.filter(({ first }) => stateOf(first) === 'pending')) {
      const before = rows.before === undefined ? 'relayed' : stateOf(rows.before)
      if (before === 'relayed' || before === 'dead') readiness.set(rows, 'next')
      if (before === 'pending' && run.hints.handOver !== undefined) readiness.set(rows, 'behind')
    }
  }
  await Promise.allSettled(chunksOf(starts, GROUPS_PER_READ).map(look))
  const behind = starts.filter((rows) => readiness.get(rows) === 'behind')
  const isThrottled = run.clock.now() < (run.hints.throttledAt ?? Number.NEGATIVE_INFINITY) + SLOW_MS
  // Only throttling makes the queue slow, and a few groups do not fill it. And a destination that hangs must delay receivers, not the shard.
  if (!isThrottled || behind.length <= MAX_INLINE_GROUPS || isDestinationBehind) return readiness
  for (const rows of await findQuietest(run, behind)) readiness.delete(rows)
  return readiness
}

/** The quietest groups are those whose last rows began longest ago. Those without such a row come first, by their sequence. */
async function findQuietest(run: RelayRun, groups: readonly KnownRows[]): Promise<readonly KnownRows[]> {
  const earlierKey = ({ first: { pk, sk } }: KnownRows): RowKey => ({
    pk,
    sk: formatSequence(Math.max(0, Number(sk) - QUIET_ROWS)),
  })
  const found: { readonly rows: KnownRows; readonly due: number }[] = []
  const look = async (page: readonly KnownRows[]): Promise<void> => {
    const images = await readImages(run, page.map(earlierKey), 'bare')
    for (const rows of page) found.push({ rows, due: numberOf(images.get(keyText(earlierKey(rows)))?.['due']) ?? 0 })
  }
  await Promise.allSettled(chunksOf(groups, KEYS_PER_READ).map(look))
  return found
    .sort((a, b) => a.due - b.due || Number(a.rows.first.sk) - Number(b.rows.first.sk))
    .slice(0, MAX_INLINE_GROUPS)
    .map(({ rows }) => rows)
}
