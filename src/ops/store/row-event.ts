import { type AttributeItem, plainItem } from '../../aws/marshal.ts'
import { readContent } from '../../consumer/message.ts'
import { type Event, uniqueId } from '../../event/event.ts'
import { readHistory } from '../../table/history.ts'
import { keyOf, type PendingRow, type RowImage, readRow, textOf } from '../../table/read-row.ts'
import { GRACE_MS, pendingShard, rowState } from '../../table/row.ts'

/**
 * Why a selected event was not sent. `pending`: it is not delivered yet, or comes after such an event in its group.
 * `waiting`: it is scheduled. `expired`: later events of its group may be deleted already. `refused`: its row
 * cannot be read, or the queue refused it.
 */
export type LeftReason = 'pending' | 'waiting' | 'canceled' | 'dead' | 'discarded' | 'forgotten' | 'expired' | 'refused'

/**
 * Returns a delivered row in the form that it had when it was pending, or why it is left out. A row that one
 * destination has accepted counts as delivered, even if another one is down or has refused it.
 */
export function deliveredRow(
  image: RowImage,
  { withDiscarded }: { readonly withDiscarded?: boolean },
): PendingRow | LeftReason {
  const { shard, canceled, forgotten, accepted, origin, region } = image
  const state = rowState(textOf(shard), canceled)
  if (forgotten !== undefined) return 'forgotten'
  if (state === 'waiting' || state === 'canceled') return state
  if (state === 'worker') return 'pending'
  if (state !== 'relayed' && (accepted === undefined || origin !== undefined)) return state
  if (isDiscarded(image) && !withDiscarded) return 'discarded'
  const key = keyOf(image)
  const reading = key && readRow({ ...image, shard: { S: pendingShard(key) } }, new Set([textOf(region) ?? '']))
  return reading?.kind === 'pending' ? reading.row : 'refused'
}

export function isDiscarded({ history }: RowImage): boolean {
  if (history === undefined) return false
  return readHistory(plainItem({ history: history as AttributeItem[string] })['history']).at(-1)?.action === 'discard'
}

/** The event that a consumer reads from this body. */
export function eventIn(body = ''): Event | undefined {
  const content = readContent(body)
  return content.ok ? content.event : undefined
}

/** The id and the type by which a consumer knows the event of a row. */
export function identityOf(row: PendingRow): { readonly id: string; readonly type: string } {
  const event = eventIn(row.body)
  return event === undefined ? { id: row.id, type: row.type ?? '' } : { id: uniqueId(event), type: event.type }
}

/**
 * The earliest time at which a handler can have got the event, in ms. Firing and a redrive set `due` again. But a
 * destination in `accepted` may have had the event long before.
 */
export function firstDelivery({
  created = 0,
  due = 0,
  accepted,
}: Pick<PendingRow, 'created' | 'due' | 'accepted'>): number {
  return accepted.size > 0 ? created : Math.max(created, due - GRACE_MS)
}
