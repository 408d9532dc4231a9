import type { Retry, TaskOutcome } from '../handler/task/task.ts'
import type { PendingRow } from '../table/read-row.ts'
import { isDueAt } from '../table/row.ts'

/* Decides when a row is visited next, and whether this process writes that time. Times are in epoch milliseconds. */

/** The shortest wait of a worker's row, so that a row cannot keep a worker in a tight loop. */
const SOON_MS = 250
/** A wait up to this length is not worth a write, unless it has to correct another process's write. */
export const SHORT_WAIT_MS = 5000
/** The row of a handler that writes pages gets a new `due` this often, or `verify` would take its worker for stopped. */
export const OLDEST_DUE_MS = 3_600_000
/** The wait of a held group. It only has to be longer than any two leases, so that the later rows do not end it. */
const HELD_MS = 86_400_000

/** The decision that a row stays pending. */
export type Wait = {
  readonly status: 'waits'
  readonly due: number
  /**
   * Whether to write `due` to the row:
   *
   * - `never`: the wait is short, or the row already shows it.
   * - `if-unchanged`: unless another process has changed the row's `due` since it was read.
   * - `at-shutdown`: this process returns to the row by itself, and writes only if it stops before then.
   * - `always`: this process's claim has ended, and its write must win.
   */
  readonly write: 'never' | 'if-unchanged' | 'at-shutdown' | 'always'
  /** Whether a fault causes the wait, so that the process should back off from the row. */
  readonly isStall: boolean
}

type WaitFacts = {
  readonly row: Pick<PendingRow, 'due'>
  readonly now: number
  /** Whether this process has claimed or reserved the event. Others may then have postponed the row for a whole lease. */
  readonly isOwner: boolean
}

type RowFacts = WaitFacts & {
  /** One outcome for each handler. It is undefined if the handler did not get to run, for example on shutdown. */
  readonly outcomes: readonly (TaskOutcome | undefined)[]
  /** False if some handlers have finished, and that could not be recorded on the row. */
  readonly isNoted: boolean
}

export function isFinished(outcome: TaskOutcome | undefined): boolean {
  return outcome?.status === 'handled' || outcome?.status === 'done'
}

/**
 * A row is `accepted` once all its handlers have finished. It waits for the earliest handler that has to run again. If
 * there is none, a handler has given up, and the row is `refused`.
 */
export function decideRow(facts: RowFacts): { readonly status: 'accepted' | 'refused' } | Wait {
  const { outcomes, isNoted, isOwner, now } = facts
  if (outcomes.every(isFinished)) return { status: 'accepted' }

  const retries = outcomes.filter((outcome) => outcome?.status === 'retry')
  const waitsFor = (cause: Retry['because']): boolean => retries.some(({ because }) => because === cause)
  const isIncomplete = !isNoted || outcomes.includes(undefined)
  const isSuspect = outcomes.some((outcome) => outcome?.status === 'suspect')
  // Another worker's claim of one handler may have ended while this worker ran the next handler.
  const mayBeOutdated = isOwner && waitsFor('row')
  const isDueNow = isIncomplete || isSuspect || mayBeOutdated
  if (!isDueNow && retries.length === 0) return { status: 'refused' }

  const due = Math.max(now + SOON_MS, isDueNow ? now : Math.min(...retries.map(({ due }) => due)))
  const isHealthy = !isDueNow && retries.every(({ because }) => because === 'turn' || because === 'page')
  const needsNewDue = waitsFor('page') && (facts.row.due ?? now) <= now - OLDEST_DUE_MS
  if (isOwner && isHealthy && !needsNewDue && due <= now + SHORT_WAIT_MS)
    return { status: 'waits', due, write: 'at-shutdown', isStall: false }

  const isPaused = !isDueNow && !isOwner && retries.every(({ because }) => because === 'pause')
  const wait = decideWait(facts, isPaused ? dueWithFewerWrites(facts, due) : due)
  return { ...wait, isStall: isIncomplete || waitsFor('ledger') }
}

/** Decides who writes a wait that no fault has caused, such as a backoff or another process's lease. */
export function decideWait(facts: WaitFacts, due: number): Wait {
  return { status: 'waits', due, write: decideWrite(facts, due), isStall: false }
}

function decideWrite(facts: WaitFacts, due: number): Wait['write'] {
  const { now, isOwner } = facts
  const isStored = (postponedUntil(facts) ?? Number.POSITIVE_INFINITY) <= due
  if (isOwner) return 'always'
  return isStored || due <= now + SHORT_WAIT_MS ? 'never' : 'if-unchanged'
}

/**
 * A pause postpones a whole backlog, and each process draws its own random time for each row. So the time that was
 * written first stands, and a wait that is nearly short counts as short.
 */
function dueWithFewerWrites(facts: WaitFacts, due: number): number {
  const { now } = facts
  return postponedUntil(facts) ?? (due <= now + 2 * SHORT_WAIT_MS ? Math.min(due, now + SHORT_WAIT_MS) : due)
}

function postponedUntil({ row: { due = 0 }, now }: WaitFacts): number | undefined {
  return isDueAt(due, now) ? undefined : due
}

/** Decides the wait of a row that this process cannot deal with now. Other processes can take it at once. */
export function decideStall(facts: WaitFacts): Wait {
  return { ...decideWait(facts, facts.now + SHORT_WAIT_MS), isStall: true }
}

/** Decides the wait of the first row behind a dead letter that holds its group. Only an operator can end it. */
export function decideHeld(row: WaitFacts['row'], now: number): Wait {
  return decideWait({ row, now, isOwner: false }, now + HELD_MS)
}

/**
 * Backs off from the event of a paused handler, by using the event's age as the delay. An event that is 10 s old is
 * visited again in 10 s, then in 20 s, and so on, until the pause ends.
 */
export function dueWhilePaused({ due }: Retry, { created = 0 }: PendingRow, pauseEnd: number, now: number): number {
  const age = now - created
  return Math.max(due, Math.min(now + age, pauseEnd))
}
