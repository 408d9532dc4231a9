import { formatSequence } from '../../event/event.ts'
import type { Run } from '../run.ts'
import {
  type GroupLimit,
  type GroupRows,
  needsNoRelay,
  type OrderedReading,
  PAGES_DOWNWARD,
  precedingSequence,
  readAround,
  readDownward,
  readUpward,
} from './read-group.ts'

/**
 * How many earlier rows the relay reads, at most, to find a group's oldest pending row. A longer backlog is left to the
 * sweeper.
 */
const MAX_LOOKBACK_ROWS = { near: 100, far: 1000 }
/**
 * When a destination falls behind, the relay must search backward for the first event that it missed. To save reads
 * during a long outage, the relay normally does this only at every 23rd sequence number. That is often enough for a
 * busy group to recover quickly.
 *
 * The value is a prime, because user-supplied sequence numbers are often round.
 */
const SEARCH_EVERY = 23

/**
 * The largest backlog of one group, in rows, that the relay sends while it processes a DynamoDB Streams batch. It
 * passes a group with a larger backlog to another invocation, through the hand-over queue.
 */
export const MAX_INLINE_BACKLOG = 8

export type Search = GroupLimit & {
  /** The sequence numbers of the rows to send, in ascending order. */
  readonly sequences: readonly number[]
  readonly bounded: boolean
  readonly onlyIfNear?: boolean
  readonly looksFar?: boolean
}

/**
 * The first rows of a group to send. Normally they may go to every destination. If a destination still needs earlier
 * rows, they may go only to the up-to-date destinations, which `ahead` lists.
 */
export type Start = GroupRows & { readonly ahead?: ReadonlySet<string> | undefined }

/**
 * Finds where to start sending a group, so that the event numbered `sequence` does not overtake an earlier event. Rows
 * become relayed or dead in order, so sending starts right after the last such row. Usually one read finds it.
 *
 * While one destination is down, every new row stays pending, and this search would get longer and longer. So a row's
 * attribute `ahead` records which destinations are up to date, and those destinations resume from there.
 *
 * Returns `behind` if `search.onlyIfNear` is set and more than a few earlier rows may be pending. Returns undefined if
 * the start is too far back, or the deadline has passed. Throws if the table cannot be read.
 */
export async function findStart(run: Run, search: Search, sequence: number): Promise<Start | 'behind' | undefined> {
  const rows = fromLastSettled(
    await readAround(run, search, sequence, search.onlyIfNear ? MAX_INLINE_BACKLOG + 1 : 1),
    sequence,
  )
  const [first] = rows.readings
  if (first === undefined || needsNoRelay(first)) return rows
  const isEarlier = first.sequence < sequence
  const isFirst = precedingSequence(first) <= 0
  if (isEarlier && search.onlyIfNear && (!isFirst || first.sequence < sequence - MAX_INLINE_BACKLOG)) return 'behind'
  if (isFirst) return rows
  const found = await searchBelow(run, search, first, isEarlier)
  if (found === undefined || found === 'behind') return found
  const { lowest, settled, ahead } = found
  const start = lowest === first ? rows : await readUpward(run, search, lowest.key.sk)
  // The destinations in `ahead` already have everything up to and including the row `lowest`. Setting `below` tells the
  // caller not to check for missing rows before it.
  if (ahead !== undefined) return { ...start, ahead, below: lowest.sequence }
  return settled === undefined ? start : { ...start, readings: [settled, ...start.readings] }
}

function fromLastSettled(rows: GroupRows, sequence: number): GroupRows {
  const last = rows.readings.findLastIndex((reading) => reading.sequence < sequence && needsNoRelay(reading))
  return last <= 0 ? rows : { ...rows, readings: rows.readings.slice(last) }
}

type LowestPending = Pick<Start, 'ahead'> & { readonly lowest: OrderedReading; readonly settled?: OrderedReading }

async function searchBelow(
  run: Run,
  search: Search,
  first: OrderedReading,
  isEarlier: boolean,
): Promise<LowestPending | 'behind' | undefined> {
  let lowest = first
  let best = isEarlier && countAhead(first) > 0 ? first : undefined
  let seen = 0
  for await (const reading of readDownward(run, { pk: search.pk, to: formatSequence(first.sequence - 1) })) {
    if (needsNoRelay(reading)) return { lowest, settled: reading }
    if (search.onlyIfNear) return 'behind'
    lowest = reading
    seen += 1
    if (countAhead(reading) > countAhead(best)) best = reading
    if (run.over() || isFarEnough(run, search, seen, best)) return best && { lowest: best, ahead: best.ahead }
  }
  return { lowest }
}

function countAhead(reading: OrderedReading | undefined): number {
  return reading?.ahead?.size ?? 0
}

/**
 * Returns whether the backward search through a group can stop. `seen` is the number of rows read so far. `best` is the
 * row among them that lists the most destinations as up to date (`ahead`).
 */
function isFarEnough(
  run: Run,
  { bounded, sequences, looksFar }: Search,
  seen: number,
  best: OrderedReading | undefined,
): boolean {
  if (bounded && seen >= MAX_LOOKBACK_ROWS[looksFar ? 'far' : 'near']) return true
  if (best === undefined) return false
  const behind = [...run.destinations].filter(([name]) => !best.ahead?.has(name))
  if (behind.length > 0 && behind.every(([, { paused }]) => paused())) return true
  if (!bounded || looksFar) return false
  return seen >= PAGES_DOWNWARD[0] && !sequences.some((sequence) => sequence % SEARCH_EVERY === 0)
}

/**
 * Finds the newest row of a group up to which all the destinations in `names` have received their events. Searches back
 * as far as the sort key `from`, and returns undefined if there is no such row.
 *
 * The sweeper resumes at that row. Otherwise it would keep rereading rows that are only pending because another
 * destination is down.
 */
export async function findAhead(
  run: Run,
  { pk, from }: { readonly pk: string; readonly from: string },
  names: readonly string[],
): Promise<OrderedReading | undefined> {
  for await (const reading of readDownward(run, { pk, from })) {
    if (needsNoRelay(reading) || run.over()) break
    if (names.every((name) => reading.ahead?.has(name))) return reading
  }
  return undefined
}
