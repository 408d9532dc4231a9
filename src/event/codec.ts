import { withHidden } from '../base/hidden-members.ts'
import { isObject } from '../base/members.ts'
import { isText } from '../base/options.ts'
import { parseTime } from '../base/time.ts'
import { readBase64Data } from './base64-data.ts'
import { type Event, formatSequence, uniqueId } from './event.ts'
import { withLife } from './life.ts'
import { type NumberReading, type ReadJson, readJson } from './read-json.ts'
import { OWN_EXTENSIONS, STANDARD_ATTRIBUTES, TIMER_EXTENSION } from './validate.ts'

/** The parts of a body. They are checked already, so nothing can fail here. */
type BodyParts = Omit<Event, 'data'> & {
  /** JSON text of the data. */
  readonly dataText: string
}

/**
 * Builds the body of an event: one CloudEvents 1.0 JSON text, which is then stored and sent without changes. Lone
 * surrogates are escaped, and so are U+FFFE and U+FFFF, which SQS refuses.
 */
export function encodeBody(parts: BodyParts): string {
  const { id, source, type, key, group, sequence, timer, time, headers, dataText } = parts
  const attributes = {
    specversion: '1.0',
    id,
    source: isUriWithSlash(source) ? source : encodeSource(source),
    type,
    ...(key === undefined ? {} : { subject: key }),
    time,
    datacontenttype: 'application/json',
    ...(group === undefined || sequence === undefined
      ? {}
      : { partitionkey: group, sequence: formatSequence(sequence) }),
    ...(timer === undefined ? {} : { [TIMER_EXTENSION]: timer }),
    ...headers,
  }
  return escapeNoncharacters(`${JSON.stringify(attributes).slice(0, -1)},"data":${dataText}}`)
}

/** In JSON text, these two characters can only be inside a string. So escaping them does not change the meaning. */
export function escapeNoncharacters(text: string): string {
  if (!text.includes('\uFFFE') && !text.includes('\uFFFF')) return text
  return text.replace(/[\uFFFE\uFFFF]/g, (character) => `\\u${character.charCodeAt(0).toString(16)}`)
}

/** The result of `decodeBody`. */
export type DecodedBody =
  | {
      readonly ok: true
      readonly event: Event
      /**
       * @deprecated Use `source` and `id` together as the identity of an event. It says whether the id alone is unique.
       */
      readonly own?: boolean
    }
  /** `reason` is a fixed text that contains nothing of the event, so it is safe to store. */
  | { readonly ok: false; readonly reason: string }

/**
 * Reads a CloudEvents 1.0 event in JSON, also of another program. Never throws: if the text is not such an event, it
 * returns the reason. If the text has no `time`, that of the event is empty.
 */
export function decodeBody(text: string): DecodedBody {
  const decoded = readBody(text)
  return decoded.ok ? withHidden(decoded, { own: uniqueId(decoded.event) === decoded.event.id }) : decoded
}

/** Like {@link decodeBody}, with a choice for numbers that JavaScript would round. */
export function readBody(text: string, largeNumbers?: NumberReading): DecodedBody {
  const json = readJson(text, largeNumbers)
  return json.ok ? decodeEvent(json.value, largeNumbers) : json
}

/** Like {@link decodeBody}, for JSON that is parsed already. */
export function decodeEvent(parsed: unknown, largeNumbers?: NumberReading): DecodedBody {
  if (!isObject(parsed) || Array.isArray(parsed)) return { ok: false, reason: 'the body is not a JSON object' }
  const body = parsed as Readonly<Record<string, unknown>>
  if (body.specversion !== '1.0') return { ok: false, reason: 'the body is not a CloudEvents 1.0 event' }
  const { id, source, type, subject, time, partitionkey, sequence, [TIMER_EXTENSION]: timer } = body
  if (!isText(id) || !isText(source) || !isText(type))
    return { ok: false, reason: 'the event has no id, source or type' }
  const data = dataOf(body, largeNumbers)
  if (!data.ok) return data
  const isOrdered = isText(partitionkey) && typeof sequence === 'string' && /^\d{16}$/.test(sequence)
  // Extensions of other programs may be numbers or booleans. They become text.
  const headers = Object.entries(body).filter(
    ([name, value]) =>
      !STANDARD_ATTRIBUTES.has(name) &&
      name !== TIMER_EXTENSION &&
      !(isOrdered && OWN_EXTENSIONS.has(name)) &&
      ['string', 'number', 'bigint', 'boolean'].includes(typeof value),
  )
  const event = {
    id,
    source: decodeSource(source) ?? source,
    type,
    ...(isText(subject) ? { key: subject } : {}),
    ...(isOrdered ? { group: partitionkey, sequence: Number(sequence) } : {}),
    ...(isText(timer) ? { timer } : {}),
    time: timeText(time),
    data: data.value,
    headers: Object.fromEntries(headers.map(([name, value]) => [name, String(value)])),
  }
  return { ok: true, event: withLife(event) }
}

/** Gives an event without a `time` this one, in ms since 1970: when its message was sent, or its row was written. */
export function withTime(content: DecodedBody, at: number | undefined): DecodedBody {
  if (!content.ok || content.event.time !== '') return content
  return { ok: true, event: { ...content.event, time: timeText(at) } }
}

/** The time of another program's event. Its text stays as it is. Empty if there is none. */
export function timeText(time: unknown): string {
  if (typeof time === 'string') return time
  const parsed = parseTime(time)
  return parsed === undefined ? '' : new Date(parsed.at).toISOString()
}

/** Some programs write a member that they do not use as null. */
function dataOf(body: Readonly<Record<string, unknown>>, largeNumbers?: NumberReading): ReadJson {
  const { data = null, data_base64: encoded = null, datacontenttype } = body
  if (data !== null || encoded === null) return { ok: true, value: data }
  return readBase64Data(encoded, datacontenttype, largeNumbers)
}

/** The characters of a URI reference (RFC 3986). Before its first `/`, a colon can only end a scheme. */
const URI_TEXT = /^(?:[\w\-.~!$&'()*+,;=:@/?#]|%[0-9A-Fa-f]{2})+$/
const URI_PARTS = /^(?:[A-Za-z][A-Za-z0-9+.-]*:|(?![^/?#]*:))(?:\/\/[\w.~-]*(?::\d+)?(?=[/?#]|$)|(?!\/\/))[^#]*#?[^#]*$/

/**
 * Returns whether a source such as `/billing` or `https://example.org/shop` can stand in the body as it is. Encoded
 * sources never contain a `/`, so a reader can tell the two apart.
 */
function isUriWithSlash(source: string): boolean {
  return source.includes('/') && URI_TEXT.test(source) && URI_PARTS.test(source)
}

/**
 * CloudEvents requires a URI reference as `source`, but our sources may have characters that no URI allows. These are
 * percent-encoded in the body. So are `%` and `#`, so that each source has its own encoded form. Ordinary names do not
 * change.
 */
export function encodeSource(source: string): string {
  if (/^[\w.-]+$/.test(source)) return source
  const scheme = /^[A-Za-z][A-Za-z0-9+.-]*:/.test(source)
  const forbidden = scheme ? /[^\w\-.~!$&'()*+,;=@?:]/g : /[^\w\-.~!$&'()*+,;=@?]/g
  return source.replace(forbidden, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`)
}

/** Reverses {@link encodeSource}. Undefined for text that `encodeSource` does not return. */
export function decodeSource(text: string): string | undefined {
  const source = text.replace(/%([0-9A-F]{2})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)))
  return encodeSource(source) === text ? source : undefined
}

/**
 * The only message attribute of this package. Messages of a replay and copies in a dead-letter queue have it. It says
 * which round of the event this is, which handlers it is for, and why a dead letter failed.
 */
export const RERUN_ATTRIBUTE = 'outbox'

/** The longest partition key that DynamoDB allows. */
const MAX_ID_BYTES = 2048

/** Says which handlers a dead letter, a redrive or a replay is for. */
export type Rerun = {
  /**
   * Distinguishes a deliberate rerun from a duplicate: a handler runs again only for a higher round than its last one.
   * The first delivery has 0, and a redrive adds 1. A replay uses its start time in epoch milliseconds, or 0 with
   * `--missing`.
   */
  readonly round: number
  /** Names in the form `consumer/handler`. Only these handlers get the message. Never empty. */
  readonly handlers: readonly string[]
  /** Only on a dead letter: how many attempts were used up. */
  readonly attempts?: number
  /** Only on a dead letter: why it failed. 1–512 bytes without control characters. */
  readonly reason?: string
  /** Only on a dead letter: the id of its row in the ledger. */
  readonly id?: string
  /** A handler that has finished this event before writes its events and cancels again. */
  readonly events?: true
}

/**
 * The value of the `outbox` attribute: JSON text of data type `String`. ASCII only, because SQS refuses some characters
 * that a reason may have.
 */
export function encodeRerun(rerun: Rerun): string {
  return JSON.stringify(rerun).replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
}

/**
 * Reads the `outbox` attribute. Returns undefined for text in another form. The message is then read as if it had no
 * such attribute.
 */
export function decodeRerun(text: string): Rerun | undefined {
  // Most messages have no such attribute. An error of the JSON parser would take longer than reading the whole body.
  if (text === '') return undefined
  // Dead letters and replays of events with hashed ids call the round `life`.
  const { life, round = life, handlers, attempts, reason, id, events } = membersOf(text)
  // A copy in the dead-letter queue gets the next higher round, which must be a safe integer too.
  if (!Number.isSafeInteger(round) || (round as number) < 0 || round === Number.MAX_SAFE_INTEGER) return undefined
  if (!Array.isArray(handlers) || handlers.length === 0 || !handlers.every((name) => typeof name === 'string'))
    return undefined
  return {
    round: round as number,
    handlers: handlers as string[],
    ...(Number.isSafeInteger(attempts) ? { attempts: attempts as number } : {}),
    ...(typeof reason === 'string' ? { reason } : {}),
    ...(isText(id) && Buffer.byteLength(id) <= MAX_ID_BYTES ? { id } : {}),
    ...(events === true ? { events } : {}),
  }
}

/**
 * The most handlers that one rerun may name. A consumer has far fewer for one type of event. Each name costs a row in
 * the ledger, and a copy in the dead-letter queue if there is no such handler.
 */
const MAX_NAMED = 100

/** Returns whether a rerun names at most 100 handlers, and each name can be a sort key of the ledger. */
export function isValidRerun({ handlers }: Rerun): boolean {
  return handlers.length <= MAX_NAMED && handlers.every((name) => /^[!-~]{3,129}$/.test(name))
}

/** The members of a JSON object. Other text has no members. */
function membersOf(text: string): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(text))
  } catch {
    return {}
  }
}
