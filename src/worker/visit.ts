import { relayGroup } from '../dispatch/groups/relay-group.ts'
import { type AvailableRows, readAvailable } from '../dispatch/read-available.ts'
import { createSendState, relayRows } from '../dispatch/relay-rows.ts'
import type { DeliveryResult, DispatchRun } from '../dispatch/run.ts'
import { HELD_LOG } from '../handler/result/result-logs.ts'
import type { ParsedRow, PendingRow } from '../table/read-row.ts'
import { isOrderedKey, type RowKey } from '../table/row.ts'
import { decideHeld } from './decide.ts'
import { findEarlier } from './find-earlier.ts'
import type { Schedule } from './schedule.ts'
import { type StallTracker, type WorkUnit, workName } from './stalls.ts'

/*
 * Which rows does one visit handle? It goes through them in order, until none is left, one has to wait, a dead
 * letter holds the group, or its time slice is used up while other work waits.
 *
 * This is the only adapter to `relayRows` and `relayGroup`, which keep a group's order, and mark rows as relayed or
 * dead. They see the handlers as a destination that either takes a row or leaves it `unsent`.
 */

/** If other work waits for a slot, a group or a paginated handler gives up its own after this long. */
export const SLICE_MS = 1000
/** A group's time slice also ends after this many events. */
const SLICE_EVENTS = 25
/** `relayGroup` remembers each row that it finishes. So a group that never runs empty starts over after this many. */
const EVENTS_PER_CALL = 250
const MAX_HEADS = 10_000
const LONG_BACKLOG = 100
const WAY_OUT = "all handlers wait; a dead letter of a handler with onDeadLetter: 'continue' holds no group"

/**
 * What becomes of a row: it is marked as relayed, becomes a dead letter, or stays pending and holds up its group.
 *
 * A *stall* is a wait that a fault has caused, such as an unavailable ledger or a missing handler. The process backs
 * off from a row that keeps stalling. Any other wait is *planned*, like a retry's backoff, a pause or another process's
 * lease, and counts as progress.
 */
export type RowResult =
  | { readonly status: 'accepted' }
  | Extract<DeliveryResult, { status: 'refused' }>
  | { readonly status: 'waits'; readonly isStall: boolean }

export type Rows = Omit<AvailableRows, 'images'> & {
  readonly parsedRows: readonly ParsedRow[]
  readonly readAt: number
}

type Visitor = {
  /** Never rejects. */
  readonly handle: (row: PendingRow) => Promise<RowResult>
  /** Whether a group should stop once its time slice is used up. */
  readonly isWanted: () => boolean
  /** The result of `readUngrouped`, if the row was read together with others. */
  readonly rows?: Rows | undefined
  /** How many rows of a group to read at first. Default: a whole chunk. */
  readonly firstRows?: number
}

/** One try at a unit of work. */
type Visit = {
  /** Resolves when the last row has been handled. Rejects if the outbox table cannot be read. */
  readonly handled: Promise<void>
  /** Resolves when the rows are marked too, and the progress is recorded. Never rejects. */
  readonly ended: Promise<void>
}

export type BeginVisit = (run: DispatchRun, work: WorkUnit, visitor: Visitor) => Visit

/** Reads the ungrouped rows of this work in one batch. Never rejects. */
export async function readUngrouped(run: DispatchRun, work: readonly WorkUnit[]): Promise<Rows> {
  const keys = work.map(([key]) => key).filter((key) => !isOrderedKey(key))
  const readAt = run.clock.now()
  const { images, ...rest } = keys.length === 0 ? { images: [], unread: [] } : await readAvailable(run, keys)
  return { ...rest, parsedRows: images.map(run.read), readAt }
}

export function createVisits(stalls: StallTracker, schedule: Schedule): BeginVisit {
  /** The sequence number at which each group's last visit stopped. The next poll may show only much later rows. */
  const heads = new Map<string, number>()

  const visitRow = async (run: DispatchRun, work: WorkUnit, { handle, rows }: Visitor) => {
    const { parsedRows, readAt, unread, error } = rows ?? (await readUngrouped(run, [work]))
    if (unread.includes(work[0])) throw error

    const own = parsedRows.filter((one) => one.kind !== 'unreadable' && workName(one.key) === workName(work[0]))
    await relayRows(sendingTo(run, handle), createSendState(), { parsedRows: own, readAt })
  }

  /**
   * Returns true if the time slice has cut the visit short. `handleInSlice` stops `relayGroup` by returning undefined,
   * which leaves the row pending. It first sets a variable that says why:
   *
   * - `isOver`: the time slice is used up, and other work waits. The next visit finds this row in `heads`.
   * - `restartAt`: `events` has reached `restartAfter`. A new call continues at this row, once the earlier rows are
   *   marked.
   * - `earlier`: this row is redriven, and an earlier one is still pending. The visit starts over there, but only once.
   */
  const visitGroup = async (run: DispatchRun, work: WorkUnit, { handle, isWanted, firstRows }: Visitor) => {
    const [{ pk }] = work
    const begun = run.clock.now()
    let events = 0
    let isOver = false
    let earlier: number | undefined
    let restartAfter = EVENTS_PER_CALL
    let restartAt: RowKey | undefined

    const hasHadSlice = (): boolean => events >= SLICE_EVENTS || (events > 0 && run.clock.now() - begun >= SLICE_MS)
    const handleInSlice = async (row: PendingRow): Promise<RowResult | undefined> => {
      heads.set(pk, Number(row.sk))
      isOver ||= hasHadSlice() && isWanted()
      if (isOver) return undefined
      if (events >= restartAfter) {
        restartAt = row
        return undefined
      }

      earlier = row.redrives > 0 ? await findEarlier(run, row) : undefined
      if (earlier !== undefined) return undefined

      const result = await handle(row)
      events += 1
      const goesOn = result.status === 'accepted' || (result.status === 'refused' && !result.holds)
      if (goesOn) heads.delete(pk)
      return result
    }
    const onHeld = async (row: PendingRow): Promise<void> => {
      heads.set(pk, Number(row.sk))
      await run.onHeld?.(row)
    }

    const slice = { ...sendingTo(run, handleInSlice), onHeld, over: () => isOver || run.over() }
    const relayFrom = async (starts: readonly number[]): Promise<void> => {
      await relayGroup(slice, { pk, sequences: starts, reach: 'whole', firstRows })
      while (restartAt !== undefined) {
        await run.marker.flush()
        if (run.marker.failed(restartAt)) return
        const next = Number(restartAt.sk)
        restartAt = undefined
        restartAfter = events + EVENTS_PER_CALL
        await relayGroup(slice, { pk, sequences: [next, ...starts.filter((start) => start > next)], reach: 'whole' })
      }
    }

    const sequences = work.map(({ sk }) => Number(sk)).concat(heads.get(pk) ?? [])
    heads.delete(pk)
    if (heads.size > MAX_HEADS) heads.clear()
    // Keep the start of a long backlog even if no event gets to run. Searching for it again would read the whole group.
    if (work.length >= LONG_BACKLOG) heads.set(pk, Math.min(...sequences))

    await relayFrom(sequences.sort((a, b) => a - b))
    if (earlier !== undefined) await relayFrom([earlier])
    return isOver
  }

  return (shared, work, visitor) => {
    const { run, marks } = watchMarks(shared)
    const putBack = schedule.take(work[0])
    let reached: RowKey | undefined
    let last: RowResult | undefined
    const handle = async (row: PendingRow): Promise<RowResult> => {
      reached = row
      last = await visitor.handle(row)
      return last
    }
    const onHeld = async (row: PendingRow): Promise<void> => {
      const wait = decideHeld(row, run.clock.now())
      if (wait.write !== 'never') run.logger.warn(HELD_LOG, { eventId: row.id, hint: WAY_OUT })
      last = { status: 'waits', isStall: !(await schedule.wait(row, wait)) }
    }

    const visit = async (): Promise<void> => {
      let isUnfinished = true
      try {
        const isGroup = isOrderedKey(work[0])
        const wasCutShort = await (isGroup ? visitGroup : visitRow)({ ...run, onHeld }, work, { ...visitor, handle })
        // An ungrouped row that waits as planned gets a new GSI entry. The later rows of a group do not.
        isUnfinished = wasCutShort || (last?.status === 'waits' && (isGroup || last.isStall))
      } finally {
        if (isUnfinished) putBack(reached)
      }
    }

    const end = async (): Promise<void> => {
      await run.marker.flush()
      const waitsAsPlanned = last?.status === 'waits' && !last.isStall
      stalls.note(work, marks.hasFinishedRow || (waitsAsPlanned && !marks.hasFailed))
    }

    const handled = visit()
    return { handled, ended: handled.then(end, end) }
  }
}

const HERE = 'worker'

/** Makes `handle` the run's only destination. It returns undefined for a row that it has not looked at. */
function sendingTo(run: DispatchRun, handle: (row: PendingRow) => Promise<RowResult | undefined>): DispatchRun {
  const send = async (row: PendingRow): Promise<DeliveryResult> => {
    const result = await handle(row)
    return result === undefined || result.status === 'waits' ? { status: 'unsent' } : result
  }
  const destinations = new Map([[HERE, { send, paused: () => false }]])
  return { ...run, destinations, namesByFifoResource: [[HERE]], destinationsOf: () => [HERE] }
}

/** All visits share the marker, so that they can share its requests. This gives one visit a view of its own marks. */
function watchMarks(shared: DispatchRun) {
  const pending = new Set<Promise<void>>()
  const marks = { hasFinishedRow: false, hasFailed: false }
  const mark = (row: PendingRow): void => {
    const marking: Promise<void> = shared.marker.markSoon(row).then((answer) => {
      pending.delete(marking)
      if (answer === 'written') marks.hasFinishedRow = true
      else if (answer !== 'stale') marks.hasFailed = true
    })
    pending.add(marking)
  }
  const flush = async (): Promise<void> => {
    await Promise.all(pending)
  }

  const run: DispatchRun = {
    ...shared,
    // One failed mark counts for all rows of the visit, so that no list of rows grows during an outage.
    marker: { ...shared.marker, mark, flush, failed: () => marks.hasFailed },
    onDeadLetter: () => {
      marks.hasFinishedRow = true
    },
  }
  return { run, marks }
}
