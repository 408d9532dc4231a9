import { KEYS_PER_READ } from '../aws/batch-read.ts'
import { chunksOf } from '../base/chunks.ts'
import type { GroupRows } from '../engine/groups/read-group.ts'
import { formatSequence } from '../event/event.ts'
import { numberOf, textOf } from '../table/read-row.ts'
import { keyText, type RowKey, type RowState, rowState } from '../table/row.ts'
import { readImages } from './read-images.ts'
import type { RelayRun } from './run.ts'

/** How many groups one `BatchGetItem` checks. Each group needs up to two of the 100 allowed keys. */
const GROUPS_PER_READ = 50
/**
 * How many low-traffic groups may bypass the hand-over queue while the table is throttled. A group with a backlog
 * normally goes to that queue. But throttling gives even quiet groups a backlog, and they would wait there behind
 * hundreds of busy groups. So the stream invocation sends the quietest ones itself.
 */
const MAX_INLINE_GROUPS = 4
/**
 * After DynamoDB throttles the relay's writes, the relay assumes for this many milliseconds that its hand-over queue
 * has a backlog.
 */
const SLOW_MS = 60_000
/**
 * The sample size for estimating a group's traffic: the longer ago its last 8 events began, the quieter the group. With
 * a smaller sample, some busy groups would look quiet by chance.
 */
const QUIET_ROWS = 8

/**
 * Consecutive rows of a group, taken from stream records. They can be sent if the table shows that `first` is still
 * pending and that `before` is relayed or dead.
 */
export type KnownRows = GroupRows & {
  readonly first: RowKey
  /** The key of the group's row just before `first`, or undefined if there was none. */
  readonly before: RowKey | undefined
}

/**
 * Whether a group's new rows can be sent. `next`: they are next in order. `behind`: the previous row is still pending,
 * so the group should go to the hand-over queue.
 */
export type Readiness = 'next' | 'behind'

/**
 * Uses batch reads to decide whether each group's new rows can be sent directly, or must go to the hand-over queue.
 * This avoids querying the group, and costs one read unit per group regardless of its size. Never rejects: undecided
 * groups are omitted from the result, and the caller queries them individually.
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
  // Groups with a backlog normally go to the hand-over queue. If the table is throttled and many groups are behind,
  // that queue is probably slow, so this invocation sends the quietest groups itself. Skip that if a destination has a
  // backlog: it may hang, which would block the whole stream shard.
  if (!isThrottled || behind.length <= MAX_INLINE_GROUPS || isDestinationBehind) return readiness
  for (const rows of await findQuietest(run, behind)) readiness.delete(rows)
  return readiness
}

/**
 * Returns the `MAX_INLINE_GROUPS` groups with the least traffic. For each group, it reads the row `QUIET_ROWS`
 * positions back: the older that row, the quieter the group. A group without such a row counts as quietest. Ties go to
 * the lower sequence number.
 */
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
