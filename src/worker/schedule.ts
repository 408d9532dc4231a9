import type { Clock } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import { forEachConcurrently } from '../base/pool.ts'
import type { Logger } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import { type ExpectedRow, expectedOf } from '../table/guard.ts'
import type { IndexEntry } from '../table/queries.ts'
import type { PendingRow } from '../table/read-row.ts'
import { isDueAt, isOrderedKey, type RowKey } from '../table/row.ts'
import type { RowStore, WriteResult } from '../table/row-store.ts'
import { SHORT_WAIT_MS, type Wait } from './decide.ts'
import { firstRowOf, type WorkUnit, workName } from './stalls.ts'

/*
 * When does this process return to work that has to wait? Besides writing the row's `due`, it remembers two things.
 * "When a row is visited next" in docs/internals/workers.md gives the reasons.
 *
 * `postponed` holds work back. A poll leaves out work if any of these applies (`isPostponed`):
 *
 *   1. The `due` of its first row is so far ahead that the wait is firm (`isFirm`).
 *   2. This process has just made it wait (`until`). That holds it back for at most `SHORT_WAIT_MS`.
 *   3. It is a group in a firm wait (`laterRowsUntil`), and the poll shows neither the waiting row nor an earlier one
 *      as due. The group's later rows still look due, but must not end that wait.
 *
 * `kept` brings work back that the GSI would show too late, because its wait was not written, or because the poller has
 * read past it. A visit takes its work out of both maps.
 */

/**
 * The longest that a worker postpones an outbox row at a time, in milliseconds. If the event must wait longer, a worker
 * rechecks the ledger after this time and postpones the row again. The cap keeps a worker with a skewed clock from
 * postponing an event for too long.
 */
const LONGEST_WAIT_MS = 300_000
/** How long a reservation lasts unless it is renewed. A shorter lease shortens it too. */
const RESERVATION_MS = 30_000
const MAX_KEPT = 1000
const MAX_POSTPONED = 100_000
const CONCURRENT_WRITES = 25

type ScheduledRow = ExpectedRow & { readonly id: string }

/** `sk` is the row that waits. `laterRowsUntil` is 0 unless that row has a group, and its wait is firm. */
type Postponement = { readonly until: number; readonly sk: string; readonly laterRowsUntil: number }

/** `unwritten` is set if the entry's `due` is known only to this process. */
type CachedEntry = { readonly entry: IndexEntry; readonly unwritten?: ScheduledRow }

/**
 * Controls when workers look at a row again, through the row's `due`. That only saves reads: the ledger decides whether a
 * handler may run. Times are in epoch milliseconds, and no method rejects.
 *
 * A worker that sees another's claim postpones the row to the end of the lease. The claim can end much earlier, so its
 * owner's write must win in either order:
 *
 *     owner:  claim ─────────────────────── fail ── write: always
 *     other:         read row ── see claim ─────────────────────── write if unchanged: fails
 */
export type Schedule = {
  /** Carries out a wait. Returns false if the write fails. */
  readonly wait: (row: PendingRow, wait: Wait) => Promise<boolean>
  /** Keeps an entry that no poll will read again soon, until a visit has dealt with it. */
  readonly keep: (entry: IndexEntry) => void
  /** The kept entries, which polls add to those of the GSI. */
  readonly keptEntries: () => readonly IndexEntry[]
  /**
   * Call this when a visit begins. Returns a function that keeps the work again, if the visit leaves it unfinished. A
   * group's entry moves on to the row that the visit has `reached`, so that no later visit reads finished rows first.
   */
  readonly take: (key: RowKey) => (reached: RowKey | undefined) => void
  /** Writes the waits that were put off until shutdown. Gives up if a write fails. */
  readonly handOver: () => Promise<void>
  /**
   * Elects the one process that stops its other work to retry a crashed event alone. Returns false if another process
   * has reserved the row. Returns true if the write fails, because some process has to retry the event.
   */
  readonly reserve: (row: PendingRow) => Promise<boolean>
  /** Call this every `renewEveryMs` while the reserved row waits. */
  readonly renewReservation: (row: PendingRow) => Promise<unknown>
  readonly renewEveryMs: number
  /** Whether polls should leave out this work for now. */
  readonly isPostponed: (work: WorkUnit) => boolean
  /** Forgets that a row or its group has to wait. */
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
  const postponed = new Map<string, Postponement>()
  const kept = new Map<string, CachedEntry>()

  /** A wait of more than two leases cannot be another process's claim, which might end at any moment. */
  const isFirm = (due: number): boolean => due > clock.now() + 2 * leaseMs

  const holdBack = (row: RowKey, due: number): void => {
    const now = clock.now()
    for (const [name, { until, laterRowsUntil }] of postponed) {
      if (Math.max(until, laterRowsUntil) > now && postponed.size < MAX_POSTPONED) break
      postponed.delete(name)
    }

    const laterRowsUntil = isOrderedKey(row) && isFirm(due) ? Math.min(due, now + LONGEST_WAIT_MS) : 0
    postponed.delete(workName(row))
    postponed.set(workName(row), { until: Math.min(due, now + SHORT_WAIT_MS), sk: row.sk, laterRowsUntil })
  }

  const keep = (one: CachedEntry): void => {
    const name = workName(one.entry)
    // Do not keep a group that is in a firm wait. The entry's old `due` could end that wait early.
    const waitsLong = (postponed.get(name)?.laterRowsUntil ?? 0) > clock.now()
    if (!kept.has(name) && kept.size < MAX_KEPT && !waitsLong) kept.set(name, one)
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

  return {
    wait: async (row, { due, write: when }) => {
      holdBack(row, due)
      if (when === 'never') return true
      if (when === 'at-shutdown' && kept.size < MAX_KEPT) {
        const { pk, sk, id } = row
        kept.set(workName(row), { entry: { pk, sk, due }, unwritten: { ...expectedOf(row), id } })
        return true
      }
      return (await write(row, due, when === 'if-unchanged' ? exactDue(row) : undefined)) !== 'failed'
    },
    keep: (entry) => keep({ entry }),
    keptEntries: () => Array.from(kept.values(), ({ entry }) => entry),
    take: (key) => {
      const taken = kept.get(workName(key))
      kept.delete(workName(key))
      postponed.delete(workName(key))
      return (reached) => {
        if (taken === undefined) return
        keep(reached && reached.sk > taken.entry.sk ? { entry: { ...taken.entry, sk: reached.sk } } : taken)
      }
    },
    handOver: () =>
      forEachConcurrently(kept.values(), CONCURRENT_WRITES, async ({ entry, unwritten }) => {
        if (unwritten !== undefined && (await write(unwritten, entry.due)) === 'failed') kept.clear()
      }),
    reserve: async (row) => {
      // A reservation postpones `due`. If several processes have read the same `due`, only one of them can change it.
      const until = clock.now() + reservationMs
      if (isDueAt(row.due ?? 0, clock.now()) && (await write(row, until, exactDue(row))) !== 'stale') return true
      holdBack(row, until)
      return false
    },
    renewReservation: (row) => write(row, clock.now() + reservationMs),
    renewEveryMs: reservationMs / 3,
    isPostponed: (work) => {
      const now = clock.now()
      const first = firstRowOf(work)
      if (!isDueAt(first.due, now) && isFirm(first.due)) return true

      const { until = 0, sk = '', laterRowsUntil = 0 } = postponed.get(workName(first)) ?? {}
      if (until > now) return true
      return laterRowsUntil > now && (first.sk > sk || !isDueAt(first.due, now))
    },
    resume: (key) => void postponed.delete(workName(key)),
  }
}

/**
 * The row's `due`, if a condition can compare it. A producer in another language can store more digits than a JavaScript
 * number holds, and a condition on the rounded value would always fail.
 */
function exactDue({ due }: PendingRow): number | undefined {
  return Number.isSafeInteger(due) ? due : undefined
}
