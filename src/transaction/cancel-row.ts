import { asUpdate, RETURN_STORED } from '../aws/update.ts'
import { KEEP_CANCELED_SECONDS, type RowKey, rowState, rowVersion, SCHEDULED_PREFIX } from '../table/row.ts'
import type { Call } from './call.ts'
import type { InternalItem, InternalWrite } from './item-forms.ts'

/**
 * The state of an event that a caller wants to cancel. `scheduled`: it has not fired yet. `canceled`: another call has
 * already canceled it. `too-late`: it has fired, or was never scheduled. `unknown`: no such event is stored.
 */
export type CancelState = 'scheduled' | 'canceled' | 'too-late' | 'unknown'

/** Returns whether the event in an unmarshalled outbox row can still be canceled, as a `CancelState`. */
export function cancelStateOf(row: Readonly<Record<string, unknown>> | undefined): CancelState {
  if (row === undefined) return 'unknown'
  const state = rowState(row['shard'] as string | undefined, row['canceled'])
  if (state === 'canceled') return row['id'] === undefined ? 'unknown' : state
  return state === 'scheduled' ? state : 'too-late'
}

/**
 * Builds the update that cancels the event with this key. The caller must report whether the event existed, but a
 * committed transaction does not return the old row. So the caller guesses (`expected`), and the update's condition
 * checks the guess. Each condition fits only its own state, so that a late request with a wrong guess cannot commit
 * after the request that replaced it.
 *
 * Canceling an event that does not exist creates a row that is marked as canceled and has no `id`. That row stops a
 * delayed request from scheduling the event afterward.
 *
 * Each condition fails once this call has written the row, so a retry is never applied twice.
 */
export function cancelByKey(call: Call, key: RowKey, expected: CancelState): InternalWrite {
  const byAnother = 'attribute_exists(#canceled) AND #canceled <> :canceled'
  if (expected === 'unknown')
    return cancelIf(call, key, `attribute_not_exists(pk) OR (attribute_not_exists(#id) AND ${byAnother})`)
  if (expected === 'canceled') return cancelIf(call, key, `attribute_exists(#id) AND ${byAnother}`)
  return cancelIf(call, key, 'begins_with(#shard, :waiting)', { ':waiting': SCHEDULED_PREFIX })
}

/**
 * Builds the update that cancels a scheduled event, on the condition that the row has this event id. The key alone is
 * not enough, because another event may reuse it after the row has expired. The row keeps the name of its `timer`.
 */
export function cancelById(call: Call, key: RowKey, id: string, timer: string): InternalWrite {
  const values = { ':id': id, ':waiting': SCHEDULED_PREFIX }
  return cancelIf(call, key, '#id = :id AND begins_with(#shard, :waiting)', values, { timer })
}

/**
 * Builds the conditional update that cancels an event. The event may fire concurrently, and only the first of the two
 * writes succeeds:
 *
 *     fired first:     scheduled → pending  ──▶ the cancel fails: too late
 *     canceled first:  scheduled → canceled ──▶ the firing fails
 *
 * The payload is removed immediately. Once a timer has been set again, its name no longer leads to the old event, so
 * `forget` could not erase that payload later. The content `hash` is kept, so that duplicates are still recognized.
 */
function cancelIf(
  { id, created, tableName }: Call,
  key: RowKey,
  condition: string,
  values: InternalItem = {},
  kept: InternalItem = {},
): InternalWrite {
  const update = asUpdate<InternalItem[string]>(tableName, key, {
    set: { ...kept, canceled: id, expires: Math.ceil(created / 1000) + KEEP_CANCELED_SECONDS },
    defaults: { v: rowVersion(key), created },
    remove: ['shard', 'due', 'body'],
    condition,
    values,
  })
  return { Update: { ...update, ...RETURN_STORED } }
}
