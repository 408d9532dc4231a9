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
  /** In seconds since 1970. */
  readonly expires: number
}

/** How long a pointer is kept after its `deliverAt`, or after it was cleared. Seconds. */
export const KEEP_TIMER_SECONDS = 30 * 86_400

export function timerRowKey({ source, timer }: TimerKey): RowKey {
  return { pk: `H#timer/${storedSource(source)}/${timer}`, sk: '-' }
}
