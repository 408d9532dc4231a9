import type { TimerKey } from '../event/event.ts'
import { type RowKey, storedSource } from './row.ts'

/**
 * The pointer of a named timer: it says which event the timer was last set to. It has neither `shard` nor `body`, so
 * relay and sweeper never see it.
 */
export type TimerRow = RowKey & {
  /** The id of the last call that set or cleared the timer. The next call writes only if it is still the same. */
  readonly call: string
  /** The event's key, or its id if it has none. With the source, this leads to its row. */
  readonly eventKey?: string
  /** The event's id. Missing when the timer was cleared. */
  readonly eventId?: string
  /** What the call that cleared the timer was told. If that call is repeated, it gets the same answer. */
  readonly cleared?: 'canceled' | 'too-late' | 'unknown'
  /** An event that may have fired was replaced or cleared, so the pointer stays until then. In seconds since 1970. */
  readonly keepUntil?: number
  /**
   * Until when replaced events of this timer may have their data, in seconds since 1970. Missing if an older version
   * wrote the pointer: it leaves the data in a row that it cancels.
   */
  readonly dataUntil?: number
  /** In seconds since 1970. */
  readonly expires: number
}

/** How long a pointer is kept after its `deliverAt`, or after it was cleared. Seconds. */
export const KEEP_TIMER_SECONDS = 30 * 86_400

/** How long a pointer stops a dead letter from setting its timer again, after the timer was moved or cleared. Seconds. */
export const KEEP_SUPERSEDED_SECONDS = 365 * 86_400

export function timerRowKey({ source, timer }: TimerKey): RowKey {
  return { pk: `H#timer/${storedSource(source)}/${timer}`, sk: '-' }
}
