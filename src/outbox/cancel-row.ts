import { asUpdate, RETURN_STORED } from '../aws/update.ts'
import { KEEP_CANCELED_SECONDS, type RowKey, rowState, rowVersion, WAITING } from '../table/row.ts'
import type { Call } from './call.ts'
import type { InternalItem, InternalWrite } from './item-forms.ts'

/** What a cancel finds. `canceled`: another call was first. `unknown`: no event is stored there. */
export type CancelState = 'waiting' | 'canceled' | 'too-late' | 'unknown'

/** `row`: with native values. */
export function cancelStateOf(row: Readonly<Record<string, unknown>> | undefined): CancelState {
  if (row === undefined) return 'unknown'
  const state = rowState(row['shard'] as string | undefined, row['canceled'])
  if (state === 'canceled') return row['id'] === undefined ? 'unknown' : state
  return state === 'waiting' ? state : 'too-late'
}

/**
 * Cancels the event of a key, if the row is as expected. So a transaction that succeeds also tells what was there.
 *
 * For an `unknown` event this leaves a row without an `id`, so that a request that arrives late cannot write the event
 * as waiting. Neither condition holds after this call has written the row, so only one of its attempts is applied.
 */
export function cancelByKey(call: Call, key: RowKey, expected: CancelState): InternalWrite {
  const byAnother = 'attribute_exists(#canceled) AND #canceled <> :canceled'
  if (expected === 'unknown')
    return cancelIf(call, key, `attribute_not_exists(pk) OR (attribute_not_exists(#id) AND ${byAnother})`)
  const condition = `begins_with(#shard, :waiting) OR (attribute_exists(#id) AND ${byAnother})`
  return cancelIf(call, key, condition, { ':waiting': WAITING })
}

/** Cancels this very event while it waits. After its row has expired, another event may have the same key. */
export function cancelById(call: Call, key: RowKey, id: string): InternalWrite {
  return cancelIf(call, key, '#id = :id AND begins_with(#shard, :waiting)', { ':id': id, ':waiting': WAITING })
}

/**
 * The event may be fired at the same time. Only the first of the two writes succeeds:
 *
 *     fired first:   t# → p# ────────▶ the cancel is refused: too late
 *     cancel first:  t# → canceled ──▶ the firing is refused
 *
 * The data goes at once, because nothing leads `forget` to a replaced event. The `hash` stays, to recognize a duplicate.
 */
function cancelIf(
  { id, created, tableName }: Call,
  key: RowKey,
  condition: string,
  values: InternalItem = {},
): InternalWrite {
  const update = asUpdate<InternalItem[string]>(tableName, key, {
    set: { canceled: id, expires: Math.ceil(created / 1000) + KEEP_CANCELED_SECONDS },
    defaults: { v: rowVersion(key), created },
    remove: ['shard', 'due', 'body'],
    condition,
    values,
  })
  return { Update: { ...update, ...RETURN_STORED } }
}
