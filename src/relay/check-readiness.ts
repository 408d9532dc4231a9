import { KEYS_PER_READ } from '../aws/batch-read.ts'
import { chunksOf } from '../base/chunks.ts'
import type { GroupRows } from '../dispatch/groups/read-group.ts'
import { formatSequence } from '../event/event.ts'
import { numberOf, textOf } from '../table/read-row.ts'
import { keyText, type RowKey, type RowState, rowState } from '../table/row.ts'
import { readImages } from './read-images.ts'
import type { RelayRun } from './run.ts'

/**
 * How many groups one `BatchGetItem` request checks. A request allows 100 keys, and each group needs up to two: its
 * first new row and the row before it.
 */
const GROUPS_PER_READ = 50
/**
 * The number of low-traffic groups that a stream invocation sends itself while the outbox table is throttled.
 *
 * A group with a backlog is normally passed to another relay invocation through an SQS queue (the hand-over queue). But
 * throttling gives even quiet groups a backlog, and they would wait in that queue behind hundreds of busy groups.
 */
const MAX_INLINE_GROUPS = 4
/**
 * For this many milliseconds after a throttled write, the relay assumes that its SQS queue for busy groups (the
 * hand-over queue) is backed up.
 */
const SLOW_MS = 60_000
/**
 * The relay estimates a group's traffic from the age of the event this many sequence numbers back. The older that
 * event, the quieter the group. With a smaller number, some busy groups would look quiet by chance.
 */
const QUIET_ROWS = 8

/**
 * Consecutive new rows of one group, taken from stream records. They can be sent if the outbox table shows that the
 * first of them (`first`) is still pending, and that the row before it (`before`) is relayed or dead.
 */
export type KnownRows = GroupRows & {
  readonly first: RowKey
  /** The key of the group's row just before `first`, or undefined if there was none. */
  readonly before: RowKey | undefined
}

/**
 * Whether a group's new rows can be sent now. `next`: yes, they are next in order. `behind`: no, the group's previous
 * row is still pending, so the group should be passed to another relay invocation.
 */
export type Readiness = 'next' | 'behind'

/**
 * Decides for each group whether its new rows can be sent now, or whether the group has a backlog and must be passed to
 * another invocation. This uses `BatchGetItem` instead of one Query per group, and costs one read unit per group
 * regardless of its size. Never rejects: undecided groups are omitted from the result, and the caller queries them
 * individually.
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
  // A group with a backlog is normally passed to another invocation through an SQS queue. If the table is throttled and
  // many groups have a backlog, that queue is probably slow. This invocation then sends the quietest groups itself.
  // It does not do so while a destination is down or catching up. Requests to that destination may hang, which would
  // block the whole stream shard.
  if (!isThrottled || behind.length <= MAX_INLINE_GROUPS || isDestinationBehind) return readiness

  for (const rows of await findQuietest(run, behind)) readiness.delete(rows)
  return readiness
}

/**
 * Returns the `MAX_INLINE_GROUPS` groups with the least traffic. For each group, it reads the row `QUIET_ROWS` sequence
 * numbers back: the older that row, the quieter the group. A group without such a row counts as quietest. In a tie, the
 * group whose new rows have the lower sequence number wins.
 */
async function findQuietest(run: RelayRun, groups: readonly KnownRows[]): Promise<readonly KnownRows[]> {
  const earlierKey = ({ first: { pk, sk } }: KnownRows): RowKey => ({
    pk,
    sk: formatSequence(Math.max(0, Number(sk) - QUIET_ROWS)),
  })

  const found: { readonly rows: KnownRows; readonly due: number }[] = []
  const look = async (page: readonly KnownRows[]): Promise<void> => {
    const images = await readImages(run, page.map(earlierKey), 'bare')
    for (const rows of page) {
      const earlier = images.get(keyText(earlierKey(rows)))
      found.push({ rows, due: numberOf(earlier?.['due']) ?? 0 })
    }
  }
  await Promise.allSettled(chunksOf(groups, KEYS_PER_READ).map(look))

  return found
    .sort((a, b) => a.due - b.due || Number(a.rows.first.sk) - Number(b.rows.first.sk))
    .slice(0, MAX_INLINE_GROUPS)
    .map(({ rows }) => rows)
}
