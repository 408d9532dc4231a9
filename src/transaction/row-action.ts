import type { RowKey } from '../table/row.ts'
import type { InternalWrite } from './item-forms.ts'

/** One action on the outbox table. */
export type RowAction = {
  readonly key: RowKey
  /**
   * The part of the caller's input that this action came from, such as `events[1]`. Undefined for a ConditionCheck that
   * this package adds to verify that a sequence number is unused.
   */
  readonly path?: string
  /** The index in `call.drafts` of the event that this action writes. */
  readonly draftIndex?: number
  /**
   * The role of the action's row:
   *
   * - `key`: makes an event's idempotency key unique.
   * - `number`: is stored under an automatically assigned sequence number.
   * - `cancel`: an event that is canceled by its key.
   * - `pointer`: points to a named timer's current event.
   * - `replaced`: a named timer's previous event, which is canceled.
   * - `own`: any other event row.
   */
  readonly holds: 'key' | 'number' | 'cancel' | 'pointer' | 'replaced' | 'own'
  /**
   * The value that the action's condition expects, which depends on the row's role (`holds`):
   *
   * - `cancel`: the state of the event to cancel.
   * - `pointer`: the id of the call that last changed the named timer.
   * - `replaced`: the id of the timer's previous event.
   */
  readonly expected?: string | undefined
  readonly write: InternalWrite
}
