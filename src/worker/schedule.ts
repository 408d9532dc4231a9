import type { Clock } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import { forEachConcurrently } from '../base/pool.ts'
import type { Logger } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import { type ExpectedRow, expectedOf } from '../table/guard.ts'
import type { IndexEntry } from '../table/queries.ts'
import type { PendingRow } from '../table/read-row.ts'
import { isDueAt, type RowKey } from '../table/row.ts'
import type { RowStore, WriteResult } from '../table/row-store.ts'
import { workName } from './progress.ts'

/** Delays up to this length are tracked in memory, because they are not worth a DynamoDB write. */
const SHORT_WAIT_MS = 5000
/**
 * The longest that a worker postpones an outbox row at a time, in milliseconds. If the event must wait longer, a worker
 * rechecks the ledger after this time and postpones the row again. The cap keeps a worker with a skewed clock from
 * postponing an event for too long.
 */
const LONGEST_WAIT_MS = 300_000
/** How long a reservation lasts unless it is renewed. A shorter lease shortens it too. */
const RESERVATION_MS = 30_000
const MAX_KEPT = 1000
const CONCURRENT_WRITES = 25

type ScheduledRow = ExpectedRow & { readonly id: string }

/**
 * Decides when workers look at a row again, through the row's `due`. That only saves reads: the ledger decides whether a
 * handler may run. Times are in epoch milliseconds, and no method rejects.
 *
 * A worker that sees another's claim postpones the row to the end of the lease. The claim can end much earlier, so its
 * owner's write must win in either order:
 *
 *     owner:  claim ─────────────────────── fail ── reschedule
 *     other:         read row ── see claim ──────────────────── postpone: fails, because `due` has changed
 */
export type Schedule = {
  /**
   * Postpones a row that this process has not claimed, unless its `due` has changed since it was read. A short delay is
   * kept only in memory. Returns false if the write fails.
   */
  readonly postpone: (row: PendingRow, due: number) => Promise<boolean>
  /** Sets a row's `due` after a claim of this process has ended unfinished. Returns false if the write fails. */
  readonly reschedule: (row: PendingRow, due: number) => Promise<boolean>
  /**
   * Like `reschedule`, for a healthy event that waits for its rate limit or its next page. A short wait costs no write:
   * this process returns to the row by itself, even if another has postponed it.
   */
  readonly keep: (row: PendingRow, due: number) => Promise<boolean>
  /** The kept rows, which polls add to the entries of the GSI. */
  readonly keptEntries: () => readonly IndexEntry[]
  /** Reschedules the kept rows for other workers, on shutdown. Gives up if a write fails. */
  readonly handOver: () => Promise<void>
  /**
   * Elects the one process that stops its other work to retry a crashed event alone. Returns false if another process
   * has reserved the row. Returns true if the write fails, because some process has to retry the event.
   */
  readonly reserve: (row: PendingRow) => Promise<boolean>
  /** Call this every `renewEveryMs` while the reserved row waits. */
  readonly renewReservation: (row: PendingRow) => Promise<unknown>
  readonly renewEveryMs: number
  /** Whether polls should skip this row and its group for now. */
  readonly isPostponed: (key: RowKey) => boolean
  /** Forgets that this process has postponed or kept a row, or its group. */
  readonly resume: (key: RowKey) => void
}

type ScheduleOptions = {
  readonly store: RowStore
  readonly budget: TimeBudget
  readonly clock: Clock
  readonly logger: Logger
  readonly leaseMs: number
}

export function createSchedule({ store, budget, clock, logger, leaseMs }: ScheduleOptions): Schedule {
  const reservationMs = Math.min(leaseMs, RESERVATION_MS)
  /** Until when polls skip each group or ungrouped row, in the order in which they were postponed. */
  const skipped = new Map<string, number>()
  const kept = new Map<string, ScheduledRow & IndexEntry>()

  const skip = (row: RowKey, due: number): void => {
    const now = clock.now()
    for (const [name, until] of skipped) {
      if (until > now) break
      skipped.delete(name)
    }
    skipped.delete(workName(row))
    skipped.set(workName(row), Math.min(due, now + SHORT_WAIT_MS))
  }
  const write = async (row: ScheduledRow, due: number, ifDue?: number): Promise<WriteResult | 'failed'> => {
    try {
      return await budget.call((signal) =>
        store.schedule(row, Math.floor(Math.min(due, clock.now() + LONGEST_WAIT_MS)), signal, ifDue),
      )
    } catch (error) {
      logger.warn('event could not be postponed', { eventId: row.id, reason: errorName(error) })
      return 'failed'
    }
  }
  const isWaiting = ({ due = 0 }: PendingRow): boolean => !isDueAt(due, clock.now())

  return {
    postpone: async (row, due) => {
      skip(row, due)
      if (due <= clock.now() + SHORT_WAIT_MS || (isWaiting(row) && (row.due ?? 0) <= due)) return true
      return (await write(row, due, exactDue(row))) !== 'failed'
    },
    reschedule: async (row, due) => {
      skip(row, due)
      return (await write(row, due)) !== 'failed'
    },
    keep: async (row, due) => {
      skip(row, due)
      if (due > clock.now() + SHORT_WAIT_MS || kept.size >= MAX_KEPT) return (await write(row, due)) !== 'failed'
      kept.set(workName(row), { ...expectedOf(row), id: row.id, due })
      return true
    },
    keptEntries: () => [...kept.values()],
    handOver: () =>
      forEachConcurrently(kept.values(), CONCURRENT_WRITES, async (row) => {
        if ((await write(row, row.due)) === 'failed') kept.clear()
      }),
    reserve: async (row) => {
      const until = clock.now() + reservationMs
      if (!isWaiting(row) && (await write(row, until, exactDue(row))) !== 'stale') return true
      skip(row, until)
      return false
    },
    renewReservation: (row) => write(row, clock.now() + reservationMs),
    renewEveryMs: reservationMs / 3,
    isPostponed: (key) => (skipped.get(workName(key)) ?? 0) > clock.now(),
    resume: (key) => {
      skipped.delete(workName(key))
      kept.delete(workName(key))
    },
  }
}

/**
 * The row's `due`, if a condition can compare it. A producer in another language can store more digits than a JavaScript
 * number holds, and a condition on the rounded value would always fail.
 */
function exactDue({ due }: PendingRow): number | undefined {
  return Number.isSafeInteger(due) ? due : undefined
}
