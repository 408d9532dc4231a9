import { isObject } from '../base/members.ts'
import { omitUndefined } from '../base/options.ts'
import type { Event, NewEvent } from './event.ts'
import { INHERITED, TRACEPARENT } from './inherited-headers.ts'
import { isAttributeText, isExtension, isHeader } from './validate.ts'

/** Where an event stands in a chain of events. The ids are those of the ledger. */
type Cause = {
  /** The event whose handler wrote this one. */
  readonly cause?: string
  /** The first event of the chain, unless a writer has set a `correlationid` of its own. */
  readonly first?: string
  /** How many events came before it, since the first one or the last one with `deliverAt`. */
  readonly depth: number
}

/** Reads the CloudEvents extensions that `ctx.commit` gives an event. */
export function causeOf({ headers }: Pick<Event, 'headers'>): Cause {
  const { causationid: cause, correlationid: first, causationdepth = '' } = headers
  return { ...omitUndefined({ cause, first }), depth: /^\d{1,9}$/.test(causationdepth) ? Number(causationdepth) : 0 }
}

/**
 * Marks an event as caused by the one that is being handled. A header of the writer wins, unless it was only copied
 * from the handled event: `headers: event.headers` must not hide a loop.
 *
 * The event inherits the trace. Copied headers never make it invalid, because the handler cannot control what other
 * programs send. `onDropped` gets the name of each one that CloudEvents does not allow, or that is reserved.
 */
export function causedBy(
  handled: Pick<Event, 'id' | 'headers'>,
  event: NewEvent,
  onDropped?: (name: string) => void,
): NewEvent {
  const own = event?.headers === undefined ? {} : event.headers
  // The outbox refuses these, and says why.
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
