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
   * The scheduled event's idempotency key, or its id if it has no key. Together with the source, this gives the primary
   * key of the event's row.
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
   * This timer row must not expire before this time, in epoch seconds. It is set when a caller reschedules or clears a
   * timer that may have fired already. The fired event's handler may run much later and try to set the timer again.
   * This row then shows that the timer has changed since, so that the handler does not undo the change.
   */
  readonly keepUntil?: number
  /**
   * Until this time, in epoch seconds, canceled events of this timer may still have their payload. In some stored rows,
   * it stays until the row expires. Missing in some timer rows.
   */
  readonly dataUntil?: number
  /** The TTL, in epoch seconds. */
  readonly expires: number
}

/**
 * How long the row that tracks a named timer is kept, in seconds. The period starts at the timer's `deliverAt`, or when
 * the timer is cleared.
 */
export const KEEP_TIMER_SECONDS = 30 * 86_400

/**
 * The retention of a named timer's row, in seconds, if a caller rescheduled or cleared the timer after it had fired. It
 * is long because the fired event may be redriven much later. While the row exists, that event's handler cannot undo
 * the caller's change by restarting the timer.
 */
export const KEEP_SUPERSEDED_SECONDS = 365 * 86_400

export function timerRowKey({ source, timer }: TimerKey): RowKey {
  return { pk: `H#timer/${storedSource(source)}/${timer}`, sk: '-' }
}
