import { jitter } from '../../base/backoff.ts'
import { formatSequence } from '../../event/event.ts'
import { keyText } from '../../table/row.ts'
import { type Lane, openLane, reachable, relayRows } from '../relay-rows.ts'
import type { Run } from '../run.ts'
import { findAhead, findStart, type Search, type Start } from './find-start.ts'
import { findGap, type GroupRows, needsNoRelay, type OrderedReading, readUpward, TORN_READS } from './read-group.ts'

/** If a row was marked less than this time ago, another process is probably sending the rows after it. ms */
export const ACTIVE_MS = 5_000

type GroupWork = {
  readonly pk: string
  /** The rows that the stream or the index has named, in ascending order. Settled rows between them are not read. */
  readonly sequences: readonly number[]
  /** The first of these rows, if they are known to be the next ones to send. */
  readonly start?: GroupRows | undefined
  /**
   * Whether to stop after these rows and the rows before them. Later rows have their own stream records.
   *
   * Without this limit, a writer that is faster than the queue would keep the invocation busy. All other groups of the
   * shard would have to wait.
   */
  readonly bounded: boolean
  /** Whether to stop if more than a few rows before these may be pending. */
  readonly onlyIfNear?: boolean
  /** Whether to search far back for the first row that a destination misses, at every number. */
  readonly looksFar?: boolean
  /** Whether to stop where another process is sending the group. */
  readonly givesWay?: boolean
}

type GroupEnd = {
  /** Rows that are relayed or dead, as `keyText`. */
  readonly settled: ReadonlySet<string>
  /** Whether a destination did not accept a row. */
  readonly unsent: boolean
  /** Whether it stopped because of `onlyIfNear`. */
  readonly behind: boolean
}

/**
 * Sends a group from its lowest pending row upward. It reads, sends and marks a few rows at a time. It stops when no
 * pending row follows, the time is up, or no destination accepts more.
 *
 * Throws if the table does not answer. Rows that were accepted before that stay accepted.
 */
export async function relayGroup(run: Run, work: GroupWork): Promise<GroupEnd> {
  const { sequences, bounded } = work
  const group = { ...work, last: bounded ? (sequences.at(-1) ?? 0) : Number.POSITIVE_INFINITY }
  const settled = new Set<string>()
  let unsent = false
  let known = work.start
  let next = sequences[0]
  while (next !== undefined && (await mayRead(run))) {
    const start = known ?? (await findStart(run, group, next))
    if (start === undefined || start === 'behind') return { settled, unsent, behind: start === 'behind' }
    const lane = laneFrom(run, start, settled)
    const reached = await relayUpward(run, lane, group, start, next)
    unsent ||= lane.heldBack.size > 0
    if (reached === undefined) break
    const done = Math.max(reached, next)
    next = sequences.find((sequence) => sequence > done)
    known = undefined
  }
  return { settled, unsent, behind: false }
}

/** Waits for throttled marks. Returns whether there is still time. */
export async function mayRead(run: Run): Promise<boolean> {
  await run.marker.caughtUp()
  return !run.over()
}

function laneFrom(run: Run, { ahead }: Start, settled: Set<string>): Lane {
  if (ahead === undefined) return openLane(settled)
  const behind = [...run.destinations.keys()].filter((name) => !ahead.has(name))
  return { ...openLane(settled), blocked: true, heldBack: new Set(behind) }
}

/** Returns the highest sequence that is done. Undefined if this run can do nothing more for the group. */
async function relayUpward(
  run: Run,
  lane: Lane,
  group: GroupWork & Search,
  start: GroupRows,
  wanted: number,
): Promise<number | undefined> {
  const readOn = createReader(run, lane, group)
  let reached = 0
  let chunk = start
  let tornReads = 0
  while (!(group.givesWay && isBeingSent(run, lane, chunk))) {
    reached = chunk.below ?? reached
    const gap = await findGap(run, group.pk, { readings: chunk.readings, below: reached })
    const readings = chunk.readings.slice(0, gap?.index)
    if (!(await relayRows(run, lane, { readings, readAt: chunk.readAt }))) break
    reached = readings.at(-1)?.sequence ?? reached
    if (gap === undefined) {
      tornReads = 0
      const isOver = reached >= group.last || (reached >= wanted && readings.every(needsNoRelay))
      if (isOver || chunk.next === undefined) return reached
      if (!(await mayRead(run))) break
      chunk = await readOn(chunk.next, readings.at(-1))
    } else {
      tornReads += 1
      if (tornReads > TORN_READS) break
      await run.clock.sleep(jitter(tornReads, run.clock.random))
      chunk = await readUpward(run, group, formatSequence(gap.missing))
    }
  }
  return undefined
}

/** Reads the next rows of a lane. When a destination has dropped out, it first skips what all others have. */
function createReader(
  run: Run,
  lane: Lane,
  group: Search,
): (from: string, before: OrderedReading | undefined) => Promise<GroupRows> {
  let droppedOut = 0
  return async (from, before) => {
    // After a redriven row, more of them may follow, and `ahead` of later rows says nothing about those.
    if (group.bounded || lane.heldBack.size === droppedOut || !isFirstRound(before)) return readUpward(run, group, from)
    droppedOut = lane.heldBack.size
    const found = await findAhead(run, { pk: group.pk, from }, reachable(run, lane))
    if (found === undefined) return readUpward(run, group, from)
    return { ...(await readUpward(run, group, found.key.sk)), below: found.sequence }
  }
}

/** Whether another process has just marked the row before a pending one. `expires` tells when. */
function isBeingSent({ clock, keepSeconds }: Run, { settled }: Lane, { readings }: GroupRows): boolean {
  return readings.some(({ kind, key, expires = 0 }, n) => {
    const isFresh = kind === 'settled' && Math.abs(clock.now() - (expires - keepSeconds) * 1000) < ACTIVE_MS
    return isFresh && !settled.has(keyText(key)) && isFirstRound(readings[n + 1])
  })
}

function isFirstRound(reading: OrderedReading | undefined): boolean {
  return reading?.kind === 'pending' && reading.row.redrives === 0
}
