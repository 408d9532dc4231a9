import { checkEventOrData } from '../../event/attribute-mapping.ts'
import { decodeBody, escapeNoncharacters } from '../../event/codec.ts'
import { withoutByteOrderMark } from '../../event/read-json.ts'
import type { OutgoingMessage } from '../destinations.ts'
import { splitEvent } from './split-event.ts'

/* The test kit and the CLI use this file too, so it must not import the EventBridge client, or its types. */

export type Entry = {
  readonly Source: string | undefined
  readonly DetailType: string | undefined
  readonly Detail: string
  readonly Resources?: string[]
}

/** The maximum total size of the entries in one `PutEvents` request: just under 1 MiB. */
export const MAX_REQUEST_BYTES = 1_048_575

/** The maximum length of one string in `Resources`, in characters. */
const MAX_RESOURCE_LENGTH = 2048

/** Returns the function that builds a bus's entries. Throws `INVALID_SETTING` for an invalid option. */
export function createBusEntryBuilder({
  detail = 'event',
}: {
  readonly detail?: 'event' | 'data'
}): (message: OutgoingMessage) => Entry {
  checkEventOrData('detail', detail)
  return (message) => createEntry(message, detail)
}

/**
 * Builds the `PutEvents` entry for a message. If another program wrote the row, the source and type may have to be read
 * from the body.
 *
 * `Time` is omitted, so that EventBridge cannot reject the event because of its timestamp. EventBridge then uses the
 * time of the request. The event's own time is still in the body.
 */
function createEntry({ source, type, body: stored }: OutgoingMessage, detail: 'event' | 'data'): Entry {
  const body = withoutByteOrderMark(stored)
  const decoded = source && type && detail === 'event' ? undefined : decodeBody(body)
  if (!decoded?.ok) return { Source: source, DetailType: type, Detail: body }

  const labels = { Source: source || decoded.event.source, DetailType: type || decoded.event.type }
  if (detail === 'event') return { ...labels, Detail: body }
  const { data, attributes } = splitEvent(body)
  return { ...labels, Detail: escapeNoncharacters(data || 'null'), Resources: [attributes] }
}

/**
 * Checks that an entry has a source and a type, and that its `Resources` are not too long. Returns the problem, or
 * undefined if there is none. Without this check, EventBridge could reject the whole request because of one bad entry.
 */
export function faultOf({ Source, DetailType, Resources = [] }: Entry): string | undefined {
  if (!Source || !DetailType)
    return 'an event bus needs a source and a type; this row does not have both, and its body is not a CloudEvent'
  if (Resources.every((text) => text.length <= MAX_RESOURCE_LENGTH)) return undefined
  return `without its data, the event has more than ${MAX_RESOURCE_LENGTH} characters; use shorter headers, or set detail to "event"`
}

/** The size in bytes, as EventBridge counts it. The names of the fields and of the bus do not count. */
export function entrySize({ Source = '', DetailType = '', Detail = '', Resources = [] }: Entry): number {
  return [Source, DetailType, Detail, ...Resources].reduce((sum, text) => sum + Buffer.byteLength(text), 0)
}
