import { errorName, OutboxError } from '../../base/errors.ts'
import { timeLeftIn } from '../../base/lambda-context.ts'
import { omitUndefined } from '../../base/options.ts'
import { createPool } from '../../base/pool.ts'
import { ACTIVE_MS, mayRead, relayGroup } from '../../engine/groups/relay-group.ts'
import { openLane, relayRows } from '../../engine/relay-rows.ts'
import {
  ALL_CURSORS,
  areDestinationsPaused,
  type IndexPage,
  oldestAge,
  planSweep,
  queryShards,
  type ShardCursor,
  type SweepWork,
} from '../../engine/sweep-index.ts'
import type { IndexEntry } from '../../table/queries.ts'
import type { RowImage } from '../../table/read-row.ts'
import type { RowKey } from '../../table/row.ts'
import { createRowPages } from '../row-pages.ts'
import { beginRun, type RelayOptions, type RelayRun, wireRelay } from '../run.ts'
import type { InvocationContext } from '../stream-record.ts'
import { createHeartbeatStore, type HeartbeatStore } from './dynamo-heartbeats.ts'
import { sweepTimers } from './sweep-timers.ts'
import { writeHeartbeat } from './write-heartbeat.ts'

/**
 * How long a run outside Lambda lasts, in ms. It is a little more than a minute, so that the next run has started when
 * this one ends.
 */
const DEFAULT_RUN_MS = 75_000

/** A Lambda handler that runs every minute. It returns how many rows it has found and sent. @opaque */
export type Sweeper = (event?: unknown, context?: InvocationContext) => Promise<SweepReport>

/**
 * Creates a Lambda handler that you run every minute. It sends events that the relay missed, and events with
 * `deliverAt` at their time.
 *
 * It works for as long as the function has time, except the last 5 s. Two can run at the same time. Throws
 * `UNAVAILABLE` if it could not read the whole index. Wrong options throw at once.
 */
export function createSweeper(options: RelayOptions): Sweeper {
  const wire = wireRelay('createSweeper', options)
  const heartbeats = createHeartbeatStore(options.client, options.tableName)
  return async (_event, context) => {
    const deps = await wire()
    const remaining = timeLeftIn(context) ?? DEFAULT_RUN_MS
    return sweep(beginRun(deps, remaining), deps.region, heartbeats)
  }
}

/** How many groups are sent at once: enough for ten full requests of ten messages. */
const CONCURRENT_GROUPS = 100
/**
 * With hand-overs, a sweep starts no rows after this time, in ms. The next sweep leaves a group alone while another process
 * sends it, so it would give way to one that is about to end. It would also send the same rows without a group again.
 */
const SENDING_MS = 58_000 - ACTIVE_MS
/** A timer that is less late than this may be about to get its wake-up. ms */
const OVERDUE_MS = 10_000

/** What one run found and did. At most 500 pending rows are counted in each partition of the index. */
export type SweepReport = {
  /** Rows that were pending when the run started. */
  readonly pending: number
  /** The age of the oldest pending row, in ms. */
  readonly oldestPendingMs: number
  /** Rows that this run relayed. */
  readonly relayed: number
  /** Rows that became dead in this run. */
  readonly dead: number
  /** All dead rows, if this run counted them. */
  readonly deadTotal?: number
  /** How late the most overdue event with `deliverAt` was, in ms. Only if that is more than 10 seconds. */
  readonly overdueTimerMs?: number
  /** True if the time was up before everything was sent. The next run continues. */
  readonly timeIsUp: boolean
  /** Destinations that did not answer. */
  readonly paused: readonly string[]
}

/**
 * Sends what the relay has left.
 *
 * If a part of the index could not be read, it does the rest, and then throws `UNAVAILABLE`. It then reports no numbers
 * and ages, because they might be too low.
 */
export async function sweep(run: RelayRun, region: string, heartbeats: HeartbeatStore): Promise<SweepReport> {
  const sendingEnd = run.hints.handOver === undefined ? run.end : run.clock.now() + SENDING_MS
  run.marker.outlastThrottling()
  const sweptTimers = sweepTimers(run)
  const first = await queryShards(run, rotated(run.clock.now()))
  const now = run.clock.now()
  const gauges = { pending: first.entries.length, oldestPendingMs: oldestAge(first.entries, now) }
  if (first.unread === 0) run.telemetry.count('pendingRows', gauges.pending)
  const drained = await drain(run, first, sendingEnd)
  const timers = await sweptTimers
  const overdueTimerMs = timers.overdueMs > OVERDUE_MS ? timers.overdueMs : undefined
  if (overdueTimerMs !== undefined) run.telemetry.count('overdueTimerMs', overdueTimerMs)
  // So one alarm watches all events that should have been sent.
  if (first.unread === 0) run.telemetry.count('oldestPendingMs', Math.max(gauges.oldestPendingMs, overdueTimerMs ?? 0))
  const unread = first.unread + drained.failed + timers.unread
  const dead = unread === 0 ? await writeHeartbeat(run, heartbeats, region, gauges) : undefined
  run.telemetry.count('swept', run.counted('relayed'))
  if (unread > 0) {
    throw new OutboxError(
      'UNAVAILABLE',
      `The sweeper could not read ${unread} shards or groups of the outbox table. The next run tries again. The log has the reasons.`,
    )
  }
  return {
    ...gauges,
    relayed: run.counted('relayed'),
    dead: run.counted('deadRows'),
    ...omitUndefined({ deadTotal: dead, overdueTimerMs }),
    timeIsUp: run.timeIsUp() || drained.stopped,
    paused: run.senders.filter((sender) => sender.paused()).map(({ name }) => name),
  }
}

/** Starts with another shard each minute. Otherwise events that keep failing could delay all others in every run. */
function rotated(now: number): readonly ShardCursor[] {
  const first = Math.floor(now / 60_000) % ALL_CURSORS.length
  return [...ALL_CURSORS.slice(first), ...ALL_CURSORS.slice(0, first)]
}

/**
 * Sends the entries, and looks for more at the same time. So a long group or a slow destination delays neither the
 * other events nor the search. Returns how many reads failed, and whether work was left at `sendingEnd` (ms).
 */
async function drain(
  run: RelayRun,
  first: IndexPage,
  sendingEnd: number,
): Promise<{ failed: number; stopped: boolean }> {
  const result = { failed: 0, stopped: false }
  const pages = createRowPages(async (keys) => {
    if (!(await mayRead({ ...run, over }))) return []
    const images = await sweepPage(run, keys)
    if (images === undefined) result.failed += 1
    return images ?? []
  })
  const lanes = createPool(CONCURRENT_GROUPS)
  const over = (): boolean => {
    result.stopped ||= run.clock.now() >= sendingEnd
    return result.stopped || run.over()
  }
  // A group counts as seen only once it has begun. If its first rows are held up, a later look may show one that is not.
  const begun = new Set<string>()
  const startGroups = async (groups: SweepWork['groups']): Promise<void> => {
    for (const [pk, entries] of groups) {
      if (begun.has(pk) || entries.every((entry) => areDestinationsPaused(run, entry))) continue
      if (over()) return
      begun.add(pk)
      await lanes.start(async () => {
        if (!(await sweepGroup({ ...run, over }, pk, entries))) result.failed += 1
      })
    }
  }
  const seen = new Set<string>()
  for (let look = first; ; look = await queryShards(run, look.next)) {
    if (look !== first) result.failed += look.unread
    const { unordered, groups } = planSweep(look.entries, run.clock.now(), seen)
    await Promise.all([pages.add(sendable({ ...run, over }, unordered)), startGroups(groups)])
    if (look.next.length === 0 || over()) break
  }
  await Promise.all([pages.idle(), lanes.idle()])
  await run.marker.flush()
  return result
}

/** Leaves out the entries that are held up. It decides as late as possible, because a pause may begin at any time. */
function* sendable(run: RelayRun, entries: readonly IndexEntry[]): Generator<IndexEntry> {
  for (const entry of entries) {
    if (run.over()) return
    if (!areDestinationsPaused(run, entry)) yield entry
  }
}

/** Returns the rows. Undefined if the table did not answer. */
async function sweepPage(run: RelayRun, keys: readonly RowKey[]): Promise<readonly RowImage[] | undefined> {
  const readAt = run.clock.now()
  try {
    const images = await run.ask((store, signal) => store.readRows(keys, signal))
    const readings = images.map((image) => run.read(image))
    await Promise.all(readings.map((reading) => relayRows(run, openLane(), { readings: [reading], readAt })))
    return images
  } catch (error) {
    run.logger.warn('rows could not be read', { rows: keys.length, reason: errorName(error) })
    return undefined
  }
}

/** `entries` are the rows that the index showed. Returns true if the table answered. */
async function sweepGroup(run: RelayRun, pk: string, entries: readonly IndexEntry[]): Promise<boolean> {
  const sequences = entries.map(({ sk }) => Number(sk)).toSorted((a, b) => a - b)
  try {
    await relayGroup(run, { pk, sequences, bounded: false, givesWay: run.hints.handOver !== undefined })
    return true
  } catch (error) {
    run.logger.warn('group could not be read', { reason: errorName(error) })
    return false
  }
}
