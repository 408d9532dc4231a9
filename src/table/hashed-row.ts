import { omitUndefined } from '../base/members.ts'
import { readBody } from '../event/codec.ts'
import type { Event, NewEvent } from '../event/event.ts'
import { canonicalJson } from '../event/json.ts'

/**
 * Checks whether a new event duplicates the event in an outbox row with a hashed id. If so, returns
 * the stored event's id and sequence number.
 *
 * Those rows have no `id` or `hash` attribute, so the body is compared. If the new event has no key, its group and
 * caller-supplied sequence number serve as the key.
 */
export function repeatedEvent(
  body: unknown,
  {
    event,
    dataText,
  }: { readonly event: Pick<NewEvent, 'type' | 'key' | 'group' | 'sequence'>; readonly dataText: string },
): Pick<Event, 'id' | 'sequence'> | undefined {
  const decoded = typeof body === 'string' ? readBody(body) : undefined
  if (!decoded?.ok || decoded.event.life === undefined) return undefined

  const { id, type, key, group, sequence, data } = decoded.event
  const isSame =
    key === (event.key ?? `${event.group} ${event.sequence}`) &&
    group === event.group &&
    type === event.type &&
    canonicalJson(data) === canonicalJson(JSON.parse(dataText))
  return isSame ? { id, ...omitUndefined({ sequence }) } : undefined
}
