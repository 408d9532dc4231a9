import type { NewEvent } from './event.ts'

type Headers = Readonly<Record<string, string>>

/**
 * Under this symbol, a follow-up event has headers of the handled event. They are checked already, and every other header
 * wins over them.
 */
export const INHERITED: unique symbol = Symbol.for('dynamodb-outbox.inherited-headers')

/** The form of W3C Trace Context: version, trace, span and flags. */
export const TRACEPARENT = /^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}/

/** All headers of a new event: those that it has inherited, the writer's current `traceparent`, and its `own`. */
export function headersOf(event: NewEvent, own: Headers, traceparent: string | undefined): Headers {
  const { [INHERITED]: inherited } = event as { readonly [INHERITED]?: Headers }
  const headers = traceparent === undefined ? own : { traceparent, ...own }
  if (inherited === undefined) return headers
  const { tracestate: _, ...others } = inherited
  // A `tracestate` belongs to one trace.
  const isSameTrace = headers.traceparent === undefined || traceOf(headers) === traceOf(inherited)
  return { ...(isSameTrace ? inherited : others), ...headers }
}

function traceOf({ traceparent }: Headers): string | undefined {
  return traceparent?.split('-')[1]
}
