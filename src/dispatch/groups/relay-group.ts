import { jitter } from '../../base/backoff.ts'
import { formatSequence } from '../../event/event.ts'
import { keyText } from '../../table/row.ts'
import { createSendState, relayRows, type SendState, unblockedDestinations } from '../relay-rows.ts'
import type { DispatchRun } from '../run.ts'
import { findLastDeliveredRow, findStart, type Reach, type StartQuery, type StartRows } from './find-start.ts'
import {
  findGap,
  type GroupRows,
  needsNoRelay,
  type ParsedGroupRow,
  readUpward,
  TORN_READ_RETRIES,
} from './read-group.ts'

/*
 * How far does one call send a group? `relayGroup` finds the start for the lowest of `sequences`, and `relayUpward`
 * sends chunks from there. This repeats for the next of `sequences` that has not been reached. These positions matter:
 *
 *   wanted        the row for which the start was searched
 *   group.last    the highest row that may be sent
 *   reached       the highest row that has been processed. `chunk.below` moves it past rows that were passed over
 *   chunk.next    the sort key at which the next chunk begins
 *
 * `relayUpward` is finished if it reaches `group.last`, if no row follows, or if it has reached `wanted` and a whole
 * chunk needed no relay. It gives up on the group if `relayRows` says so, the deadline passes, a gap remains after
 * several reads, or the caller prefers to leave the group to a process that is already sending it.
 */

/**
 * If a group's row was marked as relayed within this many milliseconds, the process that marked it is probably still
 * sending the group's later rows.
 */
export const ACTIVE_MS = 5_000

type GroupWork = {
  readonly pk: string
  /**
   * The sequence numbers of the rows to send, in ascending order. They come from a stream batch or from the GSI
   * `pending`. The relay uses them to jump over long runs of rows that are already relayed or dead.
   */
  readonly sequences: readonly number[]
  /**
   * Rows that the caller has already loaded, and knows to be next in the group's order. Passing them saves the search
   * for the oldest pending row.
   */
  readonly start?: GroupRows | undefined
  readonly reach: Reach
  readonly firstRows?: number | undefined
  /** Whether to leave the group alone if another process seems to be sending it. */
  readonly stopsIfBeingSent?: boolean
}

export type GroupResult = {
  /** The keys of the rows that are relayed or dead, formatted with `keyText`. */
  readonly settled: ReadonlySet<string>
  /** The destinations that did not accept one of the rows, or still need an earlier one. */
  readonly heldBack: ReadonlySet<string>
  /** True if the group was not sent because its backlog is too long. This happens only with the reach `short`. */
  readonly behind: boolean
}

/**
 * Sends a group's events in order, starting at its oldest pending row, and marks them as relayed. Throws if the table
 * cannot be read. Some events may already have been sent by then.
 */
export async function relayGroup(run: DispatchRun, work: GroupWork): Promise<GroupResult> {
  const { sequences, reach } = work
  const group = { ...work, last: reach === 'whole' ? Number.POSITIVE_INFINITY : (sequences.at(-1) ?? 0) }
  const settled = new Set<string>()
  const heldBack = new Set<string>()
  let known = work.start
  let next = sequences[0]

  while (next !== undefined && (await waitToReadMore(run))) {
    const start = known ?? (await findStart(run, group, next))
    if (start === undefined || start === 'behind') return { settled, heldBack, behind: start === 'behind' }

    const sendState = laneFrom(run, start, settled)
    const reached = await relayUpward(run, sendState, group, start, next)
    for (const name of sendState.heldBack) heldBack.add(name)
    if (reached === undefined) break

    const done = Math.max(reached, next)
    next = sequences.find((sequence) => sequence > done)
    known = undefined
  }

  return { settled, heldBack, behind: false }
}

/**
 * Applies backpressure: waits while DynamoDB is throttling the writes that mark rows as relayed. Then returns whether
 * there is still time to read more rows.
 */
export async function waitToReadMore(run: DispatchRun): Promise<boolean> {
  await run.marker.caughtUp()
  return !run.over()
}

/**
 * Returns the state in which sending begins. If `ahead` is set, earlier rows are still pending. So no row may be
 * marked, and only the destinations in `ahead` get rows.
 */
function laneFrom(run: DispatchRun, { ahead }: StartRows, settled: Set<string>): SendState {
  if (ahead === undefined) return createSendState(settled)
  const behind = [...run.destinations.keys()].filter((name) => !ahead.has(name))
  return { ...createSendState(settled), blocked: true, heldBack: new Set(behind) }
}

/**
 * Sends a group chunk by chunk, beginning with `start`. Returns the highest sequence number that was processed, or
 * undefined if this invocation can do nothing more for the group.
 */
async function relayUpward(
  run: DispatchRun,
  sendState: SendState,
  group: GroupWork & StartQuery,
  start: GroupRows,
  wanted: number,
): Promise<number | undefined> {
  const readOn = createReader(run, sendState, group)
  let reached = 0
  let chunk = start
  let tornReads = 0

  while (!(group.stopsIfBeingSent && isBeingSent(run, sendState, chunk))) {
    reached = chunk.below ?? reached
    const gap = await findGap(run, group.pk, { parsedRows: chunk.parsedRows, below: reached })
    const parsedRows = chunk.parsedRows.slice(0, gap?.index)
    if (!(await relayRows(run, sendState, { parsedRows, readAt: chunk.readAt }))) break
    reached = parsedRows.at(-1)?.sequence ?? reached

    if (gap === undefined) {
      tornReads = 0
      const isOver = reached >= group.last || (reached >= wanted && parsedRows.every(needsNoRelay))
      if (isOver || chunk.next === undefined) return reached
      if (!(await waitToReadMore(run))) break
      chunk = await readOn(chunk.next, parsedRows.at(-1))
    } else {
      tornReads += 1
      if (tornReads > TORN_READ_RETRIES) break
      await run.clock.sleep(jitter(tornReads, run.clock.random))
      chunk = await readUpward(run, group, formatSequence(gap.missing))
    }
  }
  return undefined
}

/**
 * Returns a function that reads the next chunk of a group. After a destination has failed, that function passes over
 * the rows that all remaining destinations have already received.
 */
function createReader(
  run: DispatchRun,
  sendState: SendState,
  group: StartQuery,
): (from: string, before: ParsedGroupRow | undefined) => Promise<GroupRows> {
  let droppedOut = 0

  return async (from, before) => {
    // Normally, read the next rows. But if a destination has just failed, pass over the rows that all healthy
    // destinations already have. Only a caller that sends the whole group, such as the sweeper, passes over rows.
    // Never jump ahead right after a redriven row. More redriven rows may follow, and a destination needs them even if
    // it already has later events.
    if (group.reach !== 'whole' || sendState.heldBack.size === droppedOut || !isFirstRound(before))
      return readUpward(run, group, from)

    droppedOut = sendState.heldBack.size
    const found = await findLastDeliveredRow(run, { pk: group.pk, from }, unblockedDestinations(run, sendState))
    if (found === undefined) return readUpward(run, group, from)
    return { ...(await readUpward(run, group, found.key.sk)), below: found.sequence }
  }
}

/**
 * Returns whether another process seems to be sending this group. That is assumed if another process marked a row as
 * relayed in the last few seconds, and the next row is still pending. A row's TTL (`expires`) is set when it is marked,
 * so the TTL minus the retention period is the time of marking.
 */
function isBeingSent({ clock, keepSeconds }: DispatchRun, { settled }: SendState, { parsedRows }: GroupRows): boolean {
  return parsedRows.some(({ kind, key, expires = 0 }, n) => {
    const isFresh = kind === 'settled' && Math.abs(clock.now() - (expires - keepSeconds) * 1000) < ACTIVE_MS
    return isFresh && !settled.has(keyText(key)) && isFirstRound(parsedRows[n + 1])
  })
}

function isFirstRound(parsed: ParsedGroupRow | undefined): boolean {
  return parsed?.kind === 'pending' && parsed.row.redrives === 0
}
