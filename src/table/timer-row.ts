import type { TimerKey } from '../event/event.ts'
import { type RowKey, storedSource } from './row.ts'

/**
 * The pointer row of a named timer, which refers to the event that was last scheduled under that name. It has neither
 * `shard` nor `body`, so the relay and the sweeper ignore it.
 */
export type TimerRow = RowKey & {
  /**
   * The id of the last call that set or cleared the timer. It serves as an optimistic lock: the next write is
   * conditional on this value.
   */
  readonly call: string
  /**
   * The scheduled event's key, or its id if it has no key. Together with the source, this gives the primary key of the
   * event's row.
   */
  readonly eventKey?: string
  /** The event's id. Missing when the timer was cleared. */
  readonly eventId?: string
  /**
   * The status that was returned to the call that cleared the timer. It is stored so that repeating the call returns
   * the same status.
   */
  readonly cleared?: 'canceled' | 'too-late' | 'unknown'
  /**
   * The row must not expire before this time, in epoch seconds. It is set when a caller reschedules or clears a timer
   * that may have fired already. The fired event's handler may run much later, and needs this row to see that it must
   * not set the timer again.
   */
  readonly keepUntil?: number
  /**
   * Older releases left the payload on an event's row when they canceled it. This is the time until which such rows of
   * this timer may still exist, in epoch seconds. Missing if an older release wrote this pointer row.
   */
  readonly dataUntil?: number
  /** The TTL, in epoch seconds. */
  readonly expires: number
}

/**
 * How long a named timer's pointer row is kept after the timer's `deliverAt`, or after the timer was cleared, in
 * seconds.
 */
export const KEEP_TIMER_SECONDS = 30 * 86_400

/**
 * How long a named timer's pointer row is kept if the timer was rescheduled or cleared after it fired, in seconds.
 * While the row exists, a late redrive of the fired event cannot restart the timer.
 */
export const KEEP_SUPERSEDED_SECONDS = 365 * 86_400

export function timerRowKey({ source, timer }: TimerKey): RowKey {
  return { pk: `H#timer/${storedSource(source)}/${timer}`, sk: '-' }
}
