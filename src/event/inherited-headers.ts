import type { NewEvent } from './event.ts'

type Headers = Readonly<Record<string, string>>

/**
 * The symbol under which a follow-up event carries the headers that it inherits from the event being handled. These
 * headers are already validated. A header that is set on the follow-up event itself overrides an inherited one of the
 * same name.
 */
export const INHERITED: unique symbol = Symbol.for('dynamodb-outbox.inherited-headers')

/** The format of the W3C `traceparent` header: version, trace id, span id and flags. */
export const TRACEPARENT = /^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}/

/**
 * Merges a new event's headers, from lowest to highest precedence: inherited headers, the producer's current
 * `traceparent`, and the event's `own` headers.
 */
export function headersOf(event: NewEvent, own: Headers, traceparent: string | undefined): Headers {
  const { [INHERITED]: inherited } = event as { readonly [INHERITED]?: Headers }
  const headers = traceparent === undefined ? own : { traceparent, ...own }
  if (inherited === undefined) return headers

  const { tracestate: _, ...others } = inherited
  // Drop the inherited `tracestate` if the new event is part of a different trace, because that header is valid only
  // within its own trace.
  const isSameTrace = headers.traceparent === undefined || traceOf(headers) === traceOf(inherited)
  return { ...(isSameTrace ? inherited : others), ...headers }
}

function traceOf({ traceparent }: Headers): string | undefined {
  return traceparent?.split('-')[1]
}
