import type { PartialEventNames } from '../../ops/stored-messages/dead-item.ts'
import type { EventLine } from './api.ts'

/* This file also runs in the browser. */

/** Returns an event's display name: its timer's name, its key, its group and sequence number, or else its id. */
export function nameOf({
  id,
  timer,
  key,
  group,
  sequence,
}: PartialEventNames & Pick<EventLine, 'id' | 'timer'>): string {
  if (timer !== undefined) return timer
  if (key !== undefined && key !== id) return key
  return group === undefined || sequence === undefined ? id : `${group} ${sequence}`
}
