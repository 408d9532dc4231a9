import { omitUndefined } from '../base/options.ts'
import { readBody } from '../event/codec.ts'
import type { Event, NewEvent } from '../event/event.ts'
import { canonicalJson } from '../event/json.ts'

/**
 * Returns the event in a row with a hashed id, if the draft repeats it. Such a row has no `id` and no `hash`, so its body
 * is compared. A sequence that the caller gave counts as its key.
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
