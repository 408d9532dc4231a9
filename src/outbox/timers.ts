import { plainItem } from '../aws/marshal.ts'
import { RETURN_STORED } from '../aws/update.ts'
import { omitUndefined } from '../base/options.ts'
import { KEEP_CANCELED_SECONDS, type RowKey, rowKey } from '../table/row.ts'
import { KEEP_SUPERSEDED_SECONDS, KEEP_TIMER_SECONDS, type TimerRow, timerRowKey } from '../table/timer-row.ts'
import type { Call } from './call.ts'
import { type CancelState, cancelById, cancelStateOf } from './cancel-row.ts'
import type { Session } from './commit.ts'
import type { RowAction } from './row-action.ts'
import type { TimerUse } from './timer-uses.ts'

/** A timer as it is stored. `state`: that of the event to which it points. */
export type StoredTimer = TimerUse & { readonly pointer: TimerRow | undefined; readonly state: CancelState }

/**
 * Reads the pointers, and then the rows that they name. Both reads are transactions. A plain read could show a new
 * pointer before the row that was written with it, and that event would never be canceled.
 */
export async function readTimers(session: Session, { tableName, timers }: Call): Promise<readonly StoredTimer[]> {
  const read = async (wanted: readonly RowKey[]): Promise<Map<string, Record<string, unknown> | undefined>> => {
    const keys = [...new Map(wanted.map((key) => [key.pk, key])).values()]
    const items = keys.length === 0 ? [] : await session.readRows(tableName, keys)
    return new Map(keys.map(({ pk }, n) => [pk, items[n] && plainItem(items[n])]))
  }
  const pointers = await read(timers.map(timerRowKey))
  const found = timers.map((use) => ({ ...use, pointer: pointers.get(timerRowKey(use).pk) as TimerRow | undefined }))
  const rows = await read(found.flatMap((timer) => eventOf(timer)?.key ?? []))
  return found.map((timer) => {
    const event = eventOf(timer)
    if (event === undefined) return { ...timer, state: timer.pointer?.cleared ?? 'unknown' }
    const row = rows.get(event.key.pk)
    // A row that waits never expires. So if it is gone, it waits no longer.
    return { ...timer, state: row?.['id'] === event.id ? cancelStateOf(row) : 'too-late' }
  })
}

function eventOf({
  source,
  pointer,
}: Omit<StoredTimer, 'state'>): { readonly key: RowKey; readonly id: string } | undefined {
  const { eventKey: key, eventId: id } = pointer ?? {}
  return key === undefined || id === undefined ? undefined : { key: rowKey({ source, key }), id }
}

/**
 * Returns whether a handler sets the timer of its own event, although somebody has moved or cleared it since it fired.
 * Their decision is the later one, so it stands. A pointer never names an event again, so this needs no condition.
 *
 * A dead letter can outlive its pointer. Then nobody has decided anything, because that would have kept the pointer.
 */
export function isSuperseded(call: Call, timer: StoredTimer): boolean {
  return isOwnTimer(call, timer) && timer.pointer !== undefined && timer.pointer.eventId !== call.request.handled?.id
}

/** Whether a handler sets the timer that fired the event it is handling. */
export function isOwnTimer({ request: { handled } }: Call, { source, timer, event }: TimerUse): boolean {
  return event !== undefined && handled?.source === source && handled.timer === timer
}

/**
 * Writes the pointer, and cancels the event that it named. Of two calls that have read the same pointer, one succeeds:
 *
 *     A: reads (c0, e0) ── cancels e0, writes e1, pointer (cA, e1) if c0 ──▶ applied
 *     B: reads (c0, e0) ───── cancels e0, writes e2, pointer (cB, e2) if c0 ──▶ refused: reads again, and cancels e1
 *
 * `others`: the call's other actions. One of them may be for the old event's row. It then cancels that row itself, or
 * fails because the key is stored.
 */
export function timerActions(call: Call, timer: StoredTimer, others: readonly RowAction[]): RowAction[] {
  const { path, pointer, state } = timer
  const key = timerRowKey(timer)
  const condition =
    pointer?.call === undefined
      ? { ConditionExpression: 'attribute_not_exists(#call)' }
      : { ConditionExpression: '#call = :call', ExpressionAttributeValues: { ':call': pointer.call } }
  const Put = {
    TableName: call.tableName,
    Item: nextPointer(call, timer),
    ...condition,
    ExpressionAttributeNames: { '#call': 'call' },
    ...RETURN_STORED,
  } as const
  const moving: RowAction = { path, key, holds: 'pointer', expected: pointer?.call, write: { Put } }
  const old = eventOf(timer)
  if (old === undefined || state !== 'waiting' || others.some((other) => other.key.pk === old.key.pk)) return [moving]
  return [moving, { path, key: old.key, holds: 'replaced', expected: old.id, write: cancelById(call, old.key, old.id) }]
}

function nextPointer({ id, created, drafts }: Call, timer: StoredTimer): TimerRow {
  const { event, pointer, state } = timer
  const draft = event === undefined ? undefined : drafts[event]
  const now = Math.ceil(created / 1000)
  // A dead letter outlives its pointer. So a timer that is cleared without one may have fired too.
  const mayHaveFired = state === 'too-late' || (pointer === undefined && draft === undefined)
  const keepUntil = mayHaveFired ? now + KEEP_SUPERSEDED_SECONDS : pointer?.keepUntil
  const dataUntil = pointer === undefined ? 0 : (pointer.dataUntil ?? now + KEEP_CANCELED_SECONDS)
  const expires = Math.max(Math.ceil((draft?.deliverAt ?? created) / 1000) + KEEP_TIMER_SECONDS, keepUntil ?? 0)
  const row = { ...timerRowKey(timer), call: id, expires, dataUntil, ...omitUndefined({ keepUntil }) }
  if (draft !== undefined) return { ...row, eventKey: draft.event.key ?? draft.id, eventId: draft.id }
  return {
    ...row,
    cleared: state === 'waiting' ? 'canceled' : state,
    ...omitUndefined({ eventKey: pointer?.eventKey }),
  }
}
