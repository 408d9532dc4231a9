import { errorName } from '../../base/errors.ts'
import { createPool } from '../../base/pool.ts'
import type { ShardCursor } from '../../dispatch/sweep-index.ts'
import type { IndexEntry } from '../../table/queries.ts'
import { ALL_SCHEDULED_SHARDS } from '../../table/row.ts'
import { fireTimers, untilDue } from '../fire-timers.ts'
import { NEAR_MS, sendWakeUps } from '../hints/send-hints.ts'
import type { RelayRun } from '../run.ts'
import { createTimerLines, type TimerLines } from '../timer-lines.ts'

/**
 * How many batches of timers can fire concurrently. It is more than one, so that a slow request does not delay the
 * timers that are due next.
 */
const CONCURRENT_MOMENTS = 3
/**
 * If a timer is overdue by less than this many milliseconds, the relay is probably firing it right now. The sweeper
 * then does not fire the timer itself. It only sends the relay another SQS message about the timer, in case the first
 * was lost.
 */
const WAKING_MS = 2_000
const PAGE_ENTRIES = 500
/**
 * The maximum number of upcoming timers that one sweep keeps in memory while it waits to fire them. Their keys take
 * about 50 MB. The next sweep handles the rest.
 */
const MAX_AWAITED = 200_000

/**
 * The result of sweeping timers. `unread` is the number of index shards that could not be read, and `overdueMs` is how
 * late the most overdue timer was.
 */
type SweptTimers = { readonly unread: number; readonly overdueMs: number }

/**
 * Fires overdue timers. For a timer that is due before the next sweep, it sends a delayed SQS message, which invokes
 * the relay at the due time. If the queue for those messages is missing or fails, the sweeper waits for such timers and
 * fires them itself.
 */
export async function sweepTimers(run: RelayRun): Promise<SweptTimers> {
  const until = run.hints.wakeUp === undefined ? run.end : run.clock.now() + NEAR_MS
  const reasons: string[] = []
  const awaited: IndexEntry[] = []
  const lines = createTimerLines(run, 'sweeper')
  let overdueMs = 0

  for await (const entries of waitingEntries(run, until, reasons)) {
    const missed = run.clock.now() - (run.hints.wakeUp === undefined ? 0 : WAKING_MS)
    const { due = [], later = [] } = Object.groupBy(entries, (entry) => (entry.due <= missed ? 'due' : 'later'))
    const [late, left] = await Promise.all([fireTimers(run, due, lines), sendWakeUps(run, later)])
    overdueMs = Math.max(overdueMs, late)
    awaited.push(...left.filter((entry) => entry.due <= run.end))
    if (run.timeIsUp() || awaited.length >= MAX_AWAITED) break
  }

  await fireWhenDue(run, awaited, lines)
  await run.marker.flush()

  if (reasons.length > 0) {
    const details = { shards: reasons.length, reasons: [...new Set(reasons)] }
    run.logger.error('events that wait for their time could not be read', details)
  }
  return { unread: reasons.length, overdueMs }
}

/**
 * Yields the index entries of the timers that are due by `until`, reading one page from every shard per iteration. If a
 * shard cannot be read, the error name is appended to `reasons`.
 */
async function* waitingEntries(run: RelayRun, until: number, reasons: string[]): AsyncGenerator<readonly IndexEntry[]> {
  const cursors: ShardCursor[] = ALL_SCHEDULED_SHARDS.map((shard) => ({ shard }))
  const read = async (cursor: ShardCursor): Promise<readonly IndexEntry[]> => {
    try {
      const range = { ...cursor, limit: PAGE_ENTRIES, until }
      const { entries, more } = await run.callStore((store, signal) => store.readIndex(range, signal))
      const after = entries.at(-1)
      if (more && after !== undefined) cursors.push({ ...cursor, after })
      return entries
    } catch (error) {
      reasons.push(errorName(error))
      return []
    }
  }

  while (cursors.length > 0) yield (await Promise.all(cursors.splice(0).map(read))).flat()
}

async function fireWhenDue(run: RelayRun, timers: readonly IndexEntry[], lines: TimerLines): Promise<void> {
  const left = timers.toSorted((a, b) => a.due - b.due)
  const pool = createPool(CONCURRENT_MOMENTS)
  while (left[0] !== undefined && !run.timeIsUp()) {
    await untilDue(run, left[0].due)
    const now = run.clock.now()
    const end = left.findIndex(({ due }) => due > now)
    const due = left.splice(0, end === -1 ? left.length : end)
    // Do not await the writes that mark the fired rows as relayed. If DynamoDB throttled those writes, the next timers
    // would be late. `sweepTimers` awaits the writes at the end.
    await pool.start(() => fireTimers(run, due, lines).then(() => void run.marker.flush()))
  }
  await pool.idle()
}
