import { type AttributeItem, plainItem } from '../../aws/marshal.ts'
import { readContent } from '../../consumer/message.ts'
import { type Event, uniqueId } from '../../event/event.ts'
import { readHistory } from '../../table/history.ts'
import { bodyOf, keyOf, numberOf, type PendingRow, type RowImage, readRow, textOf } from '../../table/read-row.ts'
import { GRACE_MS, pendingShard, rowNames, rowState } from '../../table/row.ts'
import { anyOf } from '../several.ts'
import type { ReplayOptions } from './replay-options.ts'

/**
 * Why a selected event was not sent. `pending`: it is not delivered yet, or comes after such an event in its group.
 * `waiting`: it is scheduled. `expired`: later events of its group may be deleted already. `refused`: its row
 * cannot be read, or the queue refused it.
 */
export type LeftReason = 'pending' | 'waiting' | 'canceled' | 'dead' | 'discarded' | 'forgotten' | 'expired' | 'refused'

/** Whether a row is an event that the options select, in any state. */
export function isSelected(image: RowImage, options: ReplayOptions): boolean {
  const { source, type, from = 0, to = Number.POSITIVE_INFINITY } = options
  const key = keyOf(image)
  if (key === undefined || (image['body'] === undefined && image['forgotten'] === undefined)) return false
  // A foreign row may have nothing but its body and `due`.
  const created = numberOf(image['created']) ?? Math.max(0, (numberOf(image['due']) ?? 0) - GRACE_MS)
  const names = namesIn(image)
  return (
    anyOf(source, (name) => names.source.includes(name)) &&
    anyOf(type, (name) => names.type.includes(name)) &&
    created >= from &&
    created < to
  )
}

/** The names by which a row can be selected. A foreign row also has those in its body. */
export function namesIn(
  image: RowImage,
): Readonly<Record<'source' | 'type' | 'group', readonly (string | undefined)[]>> {
  const key = keyOf(image)
  const own: Partial<Pick<Event, 'source' | 'group'>> = (key && rowNames(key)) ?? {}
  const foreign = image['v'] === undefined ? eventIn(bodyOf(image['body'])) : undefined
  return { source: [own.source, foreign?.source], type: [textOf(image['type']), foreign?.type], group: [own.group] }
}

/**
 * Returns a delivered row in the form that it had when it was pending, or why it is left out. A row that one
 * destination has accepted counts as delivered, even if another one is down or has refused it.
 */
export function deliveredRow(
  image: RowImage,
  { withDiscarded }: Pick<ReplayOptions, 'withDiscarded'>,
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
