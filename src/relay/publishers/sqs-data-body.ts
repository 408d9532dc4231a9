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

const FORBIDDEN_CHARACTER = /[^\t\n\r -\uD7FF\uE000-\uFFFD\u{10000}-\u{10FFFF}]/u

/**
 * Returns why SQS can never accept this body, if so. Its own error cannot be relied on: for an empty body, it looks
 * like an outage, which would block the group.
 */
export function faultOfData(body: string | undefined): string | undefined {
  if (body === undefined) return 'the data is binary, but the body of an SQS message must be text'
  if (body === '') return 'the data is an empty string, but the body of an SQS message cannot be empty'
  if (!FORBIDDEN_CHARACTER.test(body)) return undefined
  return 'the data is a string with a character that SQS forbids, such as a control character or a lone surrogate'
}
