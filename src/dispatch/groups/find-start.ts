import { formatSequence } from '../../event/event.ts'
import type { DispatchRun } from '../run.ts'
import {
  type GroupLimit,
  type GroupRows,
  needsNoRelay,
  PAGES_DOWNWARD,
  type ParsedGroupRow,
  precedingSequence,
  readAround,
  readDownward,
  readUpward,
} from './read-group.ts'

/*
 * Where must sending start, so that the row `sequence` overtakes no earlier one? A group's rows settle in order, so
 * normally right after the newest settled row.
 *
 * One read begins just below `sequence`, or `MAX_INLINE_BACKLOG` further back for the reach `short`. Rows before the
 * last settled predecessor are dropped, and `first` is the lowest row that is left. The first matching rule applies.
 *
 *   1. `short`: the previous row is pending, and its number is not the one just below.    behind
 *   2. No row was found, or `first` needs no relay.                                       start here
 *   3. `short`: `first` is an earlier row, and has a predecessor or is too far back.      behind
 *   4. `first` has no predecessor.                                                        start here
 *   5. Otherwise.                                                                         `searchBelow` decides
 */

/**
 * How much of a group a caller takes on, besides the rows that it has asked for.
 *
 * | reach | caller                                                   | looks back  | sends later rows |
 * |-------|----------------------------------------------------------|-------------|------------------|
 * | short | stream batch that can hand over                          | 8 rows      | no               |
 * | near  | other stream batches; hand-over after a fruitless search | up to 100   | no               |
 * | far   | hand-over                                                | up to 1,000 | no               |
 * | whole | sweeper, worker                                          | unlimited   | yes              |
 *
 * If the oldest pending row is further back, `short` reports the group as `behind`, so that it can be handed over.
 * `near` and `far` leave that backlog to the sweeper.
 *
 * The relay leaves later rows to their own stream records. Otherwise a producer that writes faster than the relay sends
 * would keep the invocation busy, and block all other groups on the stream shard.
 */
export type Reach = 'short' | 'near' | 'far' | 'whole'

const MAX_LOOKBACK_ROWS = { near: 100, far: 1000 }
/**
 * After a destination's outage, the relay must read a group backward to find the first event that the destination
 * missed. Those reads are wasted while the destination is still down. So the reach `near` searches only when a new
 * event's sequence number is a multiple of this value. That is often enough for a busy group to recover quickly.
 *
 * The value is a prime because users often supply round sequence numbers, such as 100 and 200. With a value of 20, each
 * of those would start a search.
 */
const SEARCH_EVERY = 23

/**
 * The largest backlog of one group, in rows, that the relay sends while it processes a DynamoDB Streams batch. A larger
 * backlog would block the stream shard, so the relay passes that group to another invocation through an SQS queue (the
 * hand-over queue).
 */
const MAX_INLINE_BACKLOG = 8

export type StartQuery = GroupLimit & {
  /** The sequence numbers of the rows to send, in ascending order. */
  readonly sequences: readonly number[]
  readonly reach: Reach
}

/**
 * The first rows of a group to send. Normally `ahead` is unset, and the rows may go to every destination. If some
 * destination still needs earlier rows, `ahead` lists the destinations that are up to date, and the rows may go only to
 * those.
 */
export type StartRows = GroupRows & { readonly ahead?: ReadonlySet<string> | undefined }

/**
 * Returns the first rows to send. Returns `behind` if the reach is `short` and more than a few earlier rows may be
 * pending. Returns undefined if the start is too far back, or the deadline has passed. Throws if the table cannot be
 * read.
 */
export async function findStart(
  run: DispatchRun,
  search: StartQuery,
  sequence: number,
): Promise<StartRows | 'behind' | undefined> {
  const isShort = search.reach === 'short'
  const rows = fromLastSettled(await readAround(run, search, sequence, isShort ? MAX_INLINE_BACKLOG + 1 : 1), sequence)
  if (isShort && isPendingBeforeGap(rows, sequence)) return 'behind'

  const [first] = rows.parsedRows
  if (first === undefined || needsNoRelay(first)) return rows
  const isEarlier = first.sequence < sequence
  // Whether the producer saw no row before `first`, so that the group begins with it.
  const isFirst = precedingSequence(first) <= 0
  if (isEarlier && isShort && (!isFirst || first.sequence < sequence - MAX_INLINE_BACKLOG)) return 'behind'
  if (isFirst) return rows

  const found = await searchBelow(run, search, first, isEarlier)
  if (found === undefined || found === 'behind') return found

  const { lowest, settled, ahead } = found
  const start = lowest === first ? rows : await readUpward(run, search, lowest.key.sk)
  // The destinations in `ahead` already have everything up to and including the row `lowest`. Setting `below` tells the
  // caller not to check for missing rows before it.
  if (ahead !== undefined) return { ...start, ahead, below: lowest.sequence }
  return settled === undefined ? start : { ...start, parsedRows: [settled, ...start.parsedRows] }
}

/**
 * Whether the previous row is pending, and its number is not the one just below. The relay could then not look it up by
 * its key, and another invocation may be sending it.
 */
function isPendingBeforeGap({ parsedRows }: GroupRows, sequence: number): boolean {
  const previous = parsedRows.findLast((parsed) => parsed.sequence < sequence)
  return previous?.kind === 'pending' && previous.sequence < sequence - 1
}

function fromLastSettled(rows: GroupRows, sequence: number): GroupRows {
  const last = rows.parsedRows.findLastIndex((parsed) => parsed.sequence < sequence && needsNoRelay(parsed))
  return last <= 0 ? rows : { ...rows, parsedRows: rows.parsedRows.slice(last) }
}

type LowestPending = Pick<StartRows, 'ahead'> & { readonly lowest: ParsedGroupRow; readonly settled?: ParsedGroupRow }

/**
 * Reads backward from `first` to a settled row or the beginning of the group. The reach `short` gives up at the first
 * pending row.
 *
 * While one destination is down, every new row stays pending, so that search would get longer and longer. It may
 * therefore stop early, and return `best`: the row that lists the most destinations as up to date, if there is one.
 * Sending to those destinations resumes at that row. See "One destination is down" in docs/internals/relay.md.
 */
async function searchBelow(
  run: DispatchRun,
  search: StartQuery,
  first: ParsedGroupRow,
  isEarlier: boolean,
): Promise<LowestPending | 'behind' | undefined> {
  let lowest = first
  let best = isEarlier && countAhead(first) > 0 ? first : undefined
  let seen = 0
  for await (const parsed of readDownward(run, { pk: search.pk, to: formatSequence(first.sequence - 1) })) {
    if (needsNoRelay(parsed)) return { lowest, settled: parsed }
    if (search.reach === 'short') return 'behind'

    lowest = parsed
    seen += 1
    if (countAhead(parsed) > countAhead(best)) best = parsed
    if (run.over() || isFarEnough(run, search, seen, best)) return best && { lowest: best, ahead: best.ahead }
  }
  return { lowest }
}

function countAhead(parsed: ParsedGroupRow | undefined): number {
  return parsed?.ahead?.size ?? 0
}

/** Whether `searchBelow` can stop early, after it has read `seen` rows. */
function isFarEnough(
  run: DispatchRun,
  { reach, sequences }: StartQuery,
  seen: number,
  best: ParsedGroupRow | undefined,
): boolean {
  if ((reach === 'near' || reach === 'far') && seen >= MAX_LOOKBACK_ROWS[reach]) return true
  if (best === undefined) return false

  const behind = [...run.destinations].filter(([name]) => !best.ahead?.has(name))
  if (behind.length > 0 && behind.every(([, { paused }]) => paused())) return true

  if (reach !== 'near') return false
  return seen >= PAGES_DOWNWARD[0] && !sequences.some((sequence) => sequence % SEARCH_EVERY === 0)
}

/**
 * Finds the newest row up to which the destinations in `names` have received all their events of a group. Searches back
 * as far as the sort key `from`, and returns undefined if there is no such row.
 *
 * This lets the sweeper jump ahead while one destination is down. Otherwise it would keep rereading pending rows that
 * all healthy destinations have already received.
 */
export async function findLastDeliveredRow(
  run: DispatchRun,
  { pk, from }: { readonly pk: string; readonly from: string },
  names: readonly string[],
): Promise<ParsedGroupRow | undefined> {
  for await (const parsed of readDownward(run, { pk, from })) {
    if (needsNoRelay(parsed) || run.over()) break
    if (names.every((name) => parsed.ahead?.has(name))) return parsed
  }
  return undefined
}
