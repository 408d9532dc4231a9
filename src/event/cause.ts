import { isObject, omitUndefined } from '../base/members.ts'
import type { Event, NewEvent } from './event.ts'
import { INHERITED, TRACEPARENT } from './inherited-headers.ts'
import { isAttributeText, isExtension, isHeader } from './validate.ts'

/**
 * An event's position in a causation chain: a handler of event A writes event B, a handler of B writes C, and so on.
 * The ids are the ones that the ledger uses for these events.
 */
type Cause = {
  /** The id of the event whose handler wrote this event. */
  readonly cause?: string
  /** The id of the chain's first event, or a custom `correlationid` if a producer has set one. */
  readonly first?: string
  /** The number of earlier events in the chain. An event with `deliverAt` resets this count to 0. */
  readonly depth: number
}

/** Reads the causation headers (CloudEvents extensions) that `ctx.commit` adds to an event. */
export function causeOf({ headers }: Pick<Event, 'headers'>): Cause {
  const { causationid: cause, correlationid: first, causationdepth = '' } = headers
  return { ...omitUndefined({ cause, first }), depth: /^\d{1,9}$/.test(causationdepth) ? Number(causationdepth) : 0 }
}

/**
 * Adds the causation headers and the trace context to an event that a handler writes. `handled` is the event that the
 * handler received.
 *
 * A handler can set a causation header itself, but a value that it merely copied from `handled` is replaced. Otherwise
 * a handler that passes `headers: event.headers` would keep `causationdepth` from growing, and an endless cycle of
 * events would go undetected.
 *
 * If `handled` comes from another program, a copied header may have a name that is reserved or that CloudEvents does
 * not allow. That is not the handler's fault, so the header is dropped without an error, and `onDropped` is called with
 * its name.
 */
export function causedBy(
  handled: Pick<Event, 'id' | 'headers'>,
  event: NewEvent,
  onDropped?: (name: string) => void,
): NewEvent {
  const own = event?.headers === undefined ? {} : event.headers
  // Return a malformed event unchanged. The outbox's validation rejects it later, with a helpful message.
  if (!isRecord(event) || !isRecord(own)) return event

  const { first = handled.id, depth } = causeOf(handled)
  const causationdepth = String(event.deliverAt === undefined ? depth + 1 : 0)
  const added = Object.entries({ causationid: handled.id, correlationid: first, causationdepth })
    .filter(([name]) => own[name] === undefined || own[name] === handled.headers[name])
    .filter(([, value]) => typeof value === 'string' && isAttributeText(value))
  const headers = { ...own, ...Object.fromEntries(added) }

  const inherited = traceOf(handled)
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined || value !== handled.headers[name] || isHeader(name, value)) continue
    delete headers[name]
    if (isExtension(name, value)) inherited[name] = value
    else onDropped?.(name)
  }

  return { ...event, headers, ...(Object.keys(inherited).length > 0 && { [INHERITED]: inherited }) }
}

function traceOf({ headers: { traceparent = '', tracestate = '' } }: Pick<Event, 'headers'>): Record<string, string> {
  if (!isHeader('traceparent', traceparent) || !TRACEPARENT.test(traceparent)) return {}
  return tracestate !== '' && isHeader('tracestate', tracestate) ? { traceparent, tracestate } : { traceparent }
}

function isRecord(value: unknown): boolean {
  return isObject(value) && !(Symbol.iterator in value)
}
