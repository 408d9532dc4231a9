import { type AttributeItem, plainItem } from '../../aws/marshal.ts'
import { type Event, uniqueId } from '../../event/event.ts'
import { readContent } from '../../message/formats.ts'
import { readHistory } from '../../table/history.ts'
import { keyOf, numberOf, type PendingRow, parseRow, type RowImage, textOf } from '../../table/read-row.ts'
import { GRACE_MS, pendingShard, rowState } from '../../table/row.ts'
import { readSent, type SentRecord } from '../../table/sent.ts'

/**
 * Why a replay did not send a selected event.
 *
 * - `pending`: the event, or an earlier one in its group, has not been delivered yet.
 * - `scheduled`: the event's `deliverAt` has not come yet.
 * - `expired`: TTL may already have deleted later events of its group, so it could overwrite newer data.
 * - `refused`: its outbox row cannot be parsed, or the queue rejected the event.
 */
export type SkipReason =
  'pending' | 'scheduled' | 'canceled' | 'dead' | 'discarded' | 'forgotten' | 'expired' | 'refused'

/** A row that can be resent, with the record of its delivery. Times are in epoch milliseconds. */
export type DeliveredRow = PendingRow & {
  /** See {@link firstDelivery}. */
  readonly first: number
  readonly sent: SentRecord | undefined
  readonly expiresAt: number | undefined
}

/**
 * Converts a delivered row back into a `PendingRow` so that it can be resent, or returns the reason for leaving it out.
 * A row counts as delivered once any destination has accepted it, even if another is down or has rejected it.
 */
export function deliveredRow(
  image: RowImage,
  { withDiscarded }: { readonly withDiscarded?: boolean },
): DeliveredRow | SkipReason {
  const { shard, canceled, forgotten, accepted, origin, region } = image
  const state = rowState(textOf(shard), canceled)
  if (forgotten !== undefined) return 'forgotten'
  if (state === 'scheduled' || state === 'canceled') return state
  if (state === 'worker') return 'pending'
  if (state !== 'relayed' && (accepted === undefined || origin !== undefined)) return state
  if (isDiscarded(image) && !withDiscarded) return 'discarded'

  const key = keyOf(image)
  const reading = key && parseRow({ ...image, shard: { S: pendingShard(key) } }, new Set([textOf(region) ?? '']))
  if (reading?.kind !== 'pending') return 'refused'

  const sent = readSent(image)
  const expires = numberOf(image['expires'])
  const first = firstDelivery(reading.row, { isOfRelay: state !== 'relayed' || Boolean(sent?.to.length) })
  return { ...reading.row, first, sent, expiresAt: expires && expires * 1000 }
}

export function isDiscarded({ history }: RowImage): boolean {
  if (history === undefined) return false
  return readHistory(plainItem({ history: history as AttributeItem[string] })['history']).at(-1)?.action === 'discard'
}

/** Parses a message body as a consumer would. Returns undefined if it is not a valid event. */
export function eventIn(body = ''): Event | undefined {
  const content = readContent(body)
  return content.ok ? content.event : undefined
}

/** What tells which event an outbox row contains. The row of an erased event has no `body`. */
export type RowContent = { readonly id: string; readonly type?: string | undefined; readonly body?: string | undefined }

/** Returns the id and type of a row's event as a consumer sees them. */
export function identityOf(row: RowContent): { readonly id: string; readonly type: string } {
  const event = eventIn(row.body)
  return event === undefined ? { id: row.id, type: row.type ?? '' } : { id: uniqueId(event), type: event.type }
}

/**
 * The earliest time at which a handler can have received the event, in epoch milliseconds.
 *
 * A row's `due` is set when the event becomes ready to send: when it is written, when its timer fires, or when it is
 * redriven. It is at most `GRACE_MS` after that moment, so the result is normally `due` minus `GRACE_MS`.
 *
 * But those listed in `accepted` may have received the event before a redrive changed `due`, or before a worker
 * postponed the row. The result is then the creation time. `isOfRelay` is false if a worker may have had the row: a
 * worker marks its rows as relayed too, but without destinations.
 */
export function firstDelivery(
  { created = 0, due = 0, accepted, redrives }: Pick<PendingRow, 'created' | 'due' | 'accepted' | 'redrives'>,
  { isOfRelay }: { readonly isOfRelay: boolean },
): number {
  const mayPrecedeDue = accepted.size > 0 && (redrives > 0 || !isOfRelay)
  return mayPrecedeDue ? created : Math.max(created, due - GRACE_MS)
}
