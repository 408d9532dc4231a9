import type { RowKey } from '../table/row.ts'
import type { InternalWrite } from './item-forms.ts'

/** One action on the outbox table. */
export type RowAction = {
  readonly key: RowKey
  /** The part of the call that it is for, such as `events[1]`. Undefined for the check that a number is free. */
  readonly path?: string
  /** The draft that it is for. */
  readonly event?: number
  /**
   * What the row is for. `key`: it makes the key of an event unique. `number`: it has an `auto` number. `cancel`: it
   * belongs to a key to cancel. `pointer`, `replaced`: a timer and its previous event. `own`: all others.
   */
  readonly holds: 'key' | 'number' | 'cancel' | 'pointer' | 'replaced' | 'own'
  /** What its condition expects. `cancel`: the state of the row. `pointer`: its last call. `replaced`: the event's id. */
  readonly expected?: string | undefined
  readonly write: InternalWrite
}
