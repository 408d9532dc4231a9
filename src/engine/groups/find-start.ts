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
 * While a destination has a backlog, the relay searches back for the first event that it missed only if a new event's
 * sequence number is a multiple of this value, unless `looksFar` is set. A busy group still recovers quickly from a
 * short failure, and a long outage costs few reads. The value is a prime, because user-supplied sequence numbers are
 * often round.
 */
const SEARCH_EVERY = 23

/**
 * If more than this many of a group's earlier rows are pending, the stream invocation does not send them itself, and
 * passes the group to the hand-over queue.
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
 * The rows with which sending a group starts. `ahead` is set if earlier rows are still pending. It lists the
 * destinations that are not waiting for those earlier rows, and only they may be sent these rows.
 */
export type Start = GroupRows & { readonly ahead?: ReadonlySet<string> | undefined }

/**
 * Finds the row from which a group must be sent, so that the event numbered `sequence` does not overtake an earlier
 * event. The start is right after the last earlier row that is relayed or dead, because rows reach those states in
 * order. Usually one read is enough.
 *
 * While a destination is down, all new rows stay pending, so that row falls further and further back. The healthy
 * destinations then resume after the last row whose attribute `ahead` lists them as up to date.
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
  // The destinations in `ahead` do not need `lowest`, so that row is not sent. Setting `below` skips the check for its
  // predecessor.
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
 * Finds the group's newest row, at or after the sort key `from`, that lists all the destinations in `names` as up to
 * date (`ahead`). The sweeper resumes there, so that it does not keep rereading the backlog of another destination that
 * is down.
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
