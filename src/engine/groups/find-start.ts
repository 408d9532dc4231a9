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

/** How many earlier rows the relay searches for the start of the pending rows. After that, the sweeper handles the group. */
const MAX_LOOKBACK_ROWS = { near: 100, far: 1000 }
/**
 * While a destination is behind, a search without `looksFar` looks for its first missing row only at every 23rd number. So a
 * busy group soon recovers from a short failure, and a long outage costs few reads. It is a prime, because own numbers
 * are often round.
 */
const SEARCH_EVERY = 23

/** With more pending rows before its new ones, a group is always handed over. */
export const MAX_INLINE_BACKLOG = 8

export type Search = GroupLimit & {
  /** The rows to send, in ascending order. */
  readonly sequences: readonly number[]
  readonly bounded: boolean
  readonly onlyIfNear?: boolean
  readonly looksFar?: boolean
}

/** `ahead`: earlier rows are pending, so only these destinations may get the rows. */
export type Start = GroupRows & { readonly ahead?: ReadonlySet<string> | undefined }

/**
 * Finds where to begin, so that `sequence` is sent in its turn. That is right after the last settled row before it,
 * because a row is only settled after all earlier ones. Usually one read is enough.
 *
 * While a destination is down, that row is further and further away. The other destinations then continue after the last
 * row that names them in `ahead`.
 *
 * `behind`: more than a few earlier rows may be pending, and the search does not allow that. Undefined: the start is too far away, or the
 * time is up. Throws if the table does not answer.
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
  // Nothing is sent of a row that ends the search, so the row before it does not matter.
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

/** `best`: of the rows `seen`, the one after which most destinations can continue. */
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
 * Finds the highest row from the sort key `from` on that none of these destinations needs, nor any row before it. So a
 * sweep does not read the backlog of a destination that is down again and again.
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
