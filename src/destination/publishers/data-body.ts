import { decodeBody, escapeNoncharacters } from '../../event/codec.ts'
import { withoutByteOrderMark } from '../../event/read-json.ts'
import { type EventParts, splitEvent } from './split-event.ts'

/**
 * Splits an event for `body: 'data'`. A string loses its JSON quotes, so that a consumer can get XML or a plain id.
 * Returns undefined if the row is not a CloudEvent.
 */
export function dataBody(stored: string): EventParts | undefined {
  const body = withoutByteOrderMark(stored)
  const decoded = decodeBody(body)
  if (!decoded.ok) return undefined

  const { data, attributes } = splitEvent(body)
  const value = decoded.event.data
  if (typeof value === 'string') return { attributes, data: value }
  return { attributes, data: value instanceof Uint8Array ? data : data && escapeNoncharacters(data) }
}

/** Matches a character that SQS allows in neither a body nor an attribute. */
export const FORBIDDEN_CHARACTER = /[^\t\n\r -\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]/u
