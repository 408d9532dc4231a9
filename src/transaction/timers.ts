import { plainItem } from '../aws/marshal.ts'
import { RETURN_STORED } from '../aws/update.ts'
import { omitUndefined } from '../base/members.ts'
import type { Cancel } from '../event/event.ts'
import { KEEP_CANCELED_SECONDS, type RowKey, rowKey } from '../table/row.ts'
import { KEEP_SUPERSEDED_SECONDS, KEEP_TIMER_SECONDS, type TimerRow, timerRowKey } from '../table/timer-row.ts'
import type { Call } from './call.ts'
import { type CancelState, cancelById, cancelStateOf } from './cancel-row.ts'
import type { Session } from './commit.ts'
import type { RowAction } from './row-action.ts'
import type { TimerUse } from './timer-uses.ts'

/**
 * A named timer as read from the table. `pointer` is the row that refers to the timer's current event, and `state` is
 * that event's state.
 */
export type StoredTimer = TimerUse & { readonly pointer: TimerRow | undefined; readonly state: CancelState }

/**
 * Reads each named timer's pointer row, which identifies the timer's current event, and then reads that event's row.
 * Both reads use `TransactGetItems`. During another producer's transaction, plain reads could return the new pointer
 * but not yet its event. The event would then seem to be gone, and this call would fail to cancel it.
 */
export async function readTimers(session: Session, { tableName, timers }: Call): Promise<readonly StoredTimer[]> {
  const pointers = await readByKey(session, tableName, timers.map(timerRowKey))
  const found = timers.map((use) => ({ ...use, pointer: pointers.get(timerRowKey(use).pk) as TimerRow | undefined }))
  const rows = await readByKey(
    session,
    tableName,
    found.flatMap((timer) => eventOf(timer)?.key ?? []),
  )

  return found.map((timer) => {
    const event = eventOf(timer)
    if (event === undefined) return { ...timer, state: timer.pointer?.cleared ?? 'unknown' }
    const row = rows.get(event.key.pk)
    // A scheduled row has no TTL. So if the event's row is gone, the event is no longer scheduled, and it is too late
    // to cancel it.
    return { ...timer, state: row?.['id'] === event.id ? cancelStateOf(row) : 'too-late' }
  })
}

/** Implements `Committer.scheduledSince`. */
export async function readScheduledSince(
  session: Session,
  tableName: string,
  cancels: readonly Cancel[],
): Promise<readonly (number | undefined)[]> {
  const pointerKeys = cancels.flatMap((cancel) => ('timer' in cancel ? timerRowKey(cancel) : []))
  const pointers = await readByKey(session, tableName, pointerKeys)

  const keys = cancels.map((cancel) => {
    if (!('timer' in cancel)) return rowKey(cancel)
    return eventOf({ ...cancel, pointer: pointers.get(timerRowKey(cancel).pk) as TimerRow | undefined })?.key
  })
  const rows = await readByKey(
    session,
    tableName,
    keys.flatMap((key) => key ?? []),
  )

  return keys.map((key) => {
    const row = key && rows.get(key.pk)
    return cancelStateOf(row) === 'scheduled' ? Number(row?.['created']) : undefined
  })
}

/** Returns the rows by partition key. */
async function readByKey(
  session: Session,
  tableName: string,
  wanted: readonly RowKey[],
): Promise<Map<string, Record<string, unknown> | undefined>> {
  const keys = [...new Map(wanted.map((key) => [key.pk, key])).values()]
  const items = keys.length === 0 ? [] : await session.readRows(tableName, keys)
  return new Map(keys.map(({ pk }, n) => [pk, items[n] && plainItem(items[n])]))
}

function eventOf({
  source,
  pointer,
}: Pick<StoredTimer, 'source' | 'pointer'>): { readonly key: RowKey; readonly id: string } | undefined {
  const { eventKey: key, eventId: id } = pointer ?? {}
  return key === undefined || id === undefined ? undefined : { key: rowKey({ source, key }), id }
}

/**
 * Returns whether to ignore a request from a timer's handler to restart that timer. The request is ignored if another
 * caller has rescheduled or cleared the timer since it fired, because that change is newer. The timer's pointer row,
 * which identifies its current event, then no longer refers to the handled event. A pointer never goes back to an
 * earlier event, so the transaction need not recheck this.
 *
 * Returns false if the pointer row has expired, for example while the event was a dead letter. No other caller can have
 * changed the timer, because a change would have extended the row's TTL.
 */
export function isSuperseded(call: Call, timer: StoredTimer): boolean {
  return isOwnTimer(call, timer) && timer.pointer !== undefined && timer.pointer.eventId !== call.request.handled?.id
}

/** Whether a handler sets the timer that fired the event it is handling. */
export function isOwnTimer({ request: { handled } }: Call, { source, timer, draftIndex }: TimerUse): boolean {
  return draftIndex !== undefined && handled?.source === source && handled.timer === timer
}

/**
 * Builds the actions that set or clear a named timer. They update the timer's pointer row, which identifies its current
 * event, and cancel its previous event. The update is conditional on the id of the call that last wrote the pointer, so
 * only one of two concurrent calls succeeds:
 *
 *     A: reads pointer to e0 ── cancels e0, writes e1, updates pointer ──▶ committed
 *     B: reads pointer to e0 ───── cancels e0, writes e2, updates pointer ──▶ fails, reads again, and cancels e1
 *
 * `others` are the call's other actions. If one of them already targets the previous event's row, no cancellation is
 * added: that action either cancels the row itself, or fails because the key exists.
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
  if (old === undefined || state !== 'scheduled') return [moving]

  const isAlreadyTargeted = others.some((other) => other.key.pk === old.key.pk)
  if (isAlreadyTargeted) return [moving]
  const write = cancelById(call, old.key, old.id, timer.timer)
  return [moving, { path, key: old.key, holds: 'replaced', expected: old.id, write }]
}

function nextPointer({ id, created, drafts }: Call, timer: StoredTimer): TimerRow {
  const { draftIndex, pointer, state } = timer
  const draft = draftIndex === undefined ? undefined : drafts[draftIndex]
  const now = Math.ceil(created / 1000)

  // If the timer has already fired, its handler may run much later, and must then see this change. So give the timer's
  // pointer row a longer TTL.
  // Do the same when clearing a timer that has no pointer row. That timer may have fired too, and its row may have
  // expired while the fired event was a dead letter.
  const mayHaveFired = state === 'too-late' || (pointer === undefined && draft === undefined)
  const keepUntil = mayHaveFired ? now + KEEP_SUPERSEDED_SECONDS : pointer?.keepUntil
  const dataUntil = pointer === undefined ? 0 : (pointer.dataUntil ?? now + KEEP_CANCELED_SECONDS)
  const expires = Math.max(Math.ceil((draft?.deliverAt ?? created) / 1000) + KEEP_TIMER_SECONDS, keepUntil ?? 0)

  const row = { ...timerRowKey(timer), call: id, expires, dataUntil, ...omitUndefined({ keepUntil }) }
  if (draft !== undefined) return { ...row, eventKey: draft.event.key ?? draft.id, eventId: draft.id }
  return {
    ...row,
    cleared: state === 'scheduled' ? 'canceled' : state,
    ...omitUndefined({ eventKey: pointer?.eventKey }),
  }
}
