import type { Event } from '../../../event/event.ts'
import { bodyOf, keyOf, numberOf, type RowImage, textOf } from '../../../table/read-row.ts'
import { GRACE_MS, rowNames } from '../../../table/row.ts'
import { anyOf } from '../../one-or-many.ts'
import { eventIn } from '../../store/row-event.ts'
import type { ReplayOptions } from './replay-options.ts'

/**
 * Whether an outbox row is an event that matches the replay's source, type and time filters. Its delivery state is not
 * checked.
 */
export function fitsReplay(image: RowImage, options: ReplayOptions): boolean {
  const isEvent = keyOf(image) !== undefined && (image['body'] !== undefined || image['forgotten'] !== undefined)
  return isEvent && fitsFilter(image, options)
}

export type RowFilter = Pick<ReplayOptions, 'source' | 'type' | 'from' | 'to'>

/** Whether an item of the outbox table matches the source, type and time filters. It need not be an event. */
export function fitsFilter(image: RowImage, filter: RowFilter): boolean {
  const { source, type, from = 0, to = Number.POSITIVE_INFINITY } = filter
  const created = createdOf(image)
  const names = namesIn(image)
  return (
    anyOf(source, (name) => names.source.includes(name)) &&
    anyOf(type, (name) => names.type.includes(name)) &&
    created >= from &&
    created < to
  )
}

/**
 * A row written by another program may lack `created`. The time is then estimated from `due`, when the sweeper would
 * pick up the row, which is normally `GRACE_MS` after creation.
 */
export function createdOf(image: RowImage): number {
  return numberOf(image['created']) ?? Math.max(0, (numberOf(image['due']) ?? 0) - GRACE_MS)
}

/**
 * Returns the source, type and group that replay filters are matched against. For a row written by another program, the
 * source and type in its body match too.
 */
export function namesIn(
  image: RowImage,
): Readonly<Record<'source' | 'type' | 'group', readonly (string | undefined)[]>> {
  const key = keyOf(image)
  const own: Partial<Pick<Event, 'source' | 'group'>> = (key && rowNames(key)) ?? {}
  const foreign = image['v'] === undefined ? eventIn(bodyOf(image['body'])) : undefined
  return { source: [own.source, foreign?.source], type: [textOf(image['type']), foreign?.type], group: [own.group] }
}
