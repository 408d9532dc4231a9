import { unescape as unescapeQuery } from 'node:querystring'
import { isText } from '../base/options.ts'
import { type DecodedBody, decodeEvent, timeText } from '../event/codec.ts'
import { type Event, sha256 } from '../event/event.ts'
import { NOT_JSON, type NumberReading, type ReadJson, readJson, withoutByteOrderMark } from '../event/read-json.ts'
import type { Envelope } from '../handler/envelope.ts'

/** An event that `decode` returns. If another message has the same source and id, it is a duplicate. */
export type ForeignEvent = Pick<Event, 'id' | 'source' | 'type' | 'data'> & Partial<Event>

type Members = Readonly<Record<string, unknown>>

/** The event in a text, and what was wrapped around it. */
type Unwrapped = Omit<Envelope, 'sqs'> & { readonly content: DecodedBody }

type Reader = {
  /** The user's `decode`. Undefined: it does not know this text. `isPlain`: it is a text from SNS that is not JSON. */
  readonly decode?: (text: string, isPlain: boolean) => DecodedBody | undefined
  readonly decodeFirst?: boolean | undefined
  readonly largeNumbers?: NumberReading | undefined
}

/**
 * Finds the event in the body of a message. An event is the same one whether it came through an event bus, through a
 * topic, or straight to the queue. Never throws.
 */
export function unwrapBody(body: string, reader: Reader = {}): Unwrapped {
  const json = readJson(body, reader.largeNumbers)
  if (!json.ok) return unwrapText(body, json, reader) ?? { content: json }
  return (
    unwrapSnsNotification(json.value, reader) ??
    unwrapText(body, json, reader) ??
    unwrapBusSubscription(json.value, reader) ??
    unwrapPipedMessage(json.value, reader) ?? { content: readS3Notification(json.value) ?? decodeEvent(json.value) }
  )
}

/** Reads a CloudEvent or an EventBridge event, and asks `decode` before or after that. */
function unwrapText(text: string, json: ReadJson, reader: Reader, isPlain = false): Unwrapped | undefined {
  const known = json.ok ? unwrapEvent(json.value, reader.largeNumbers) : undefined
  if (known?.content.ok && !reader.decodeFirst) return known
  const content = reader.decode?.(withoutByteOrderMark(text), isPlain)
  return content === undefined ? known : { ...known, content }
}

/** Reads a CloudEvent, an EventBridge event, or a CloudEvent inside an EventBridge event. */
function unwrapEvent(value: unknown, largeNumbers?: NumberReading): Unwrapped | undefined {
  if (isCloudEvent(value)) return { cloudEvent: value, content: decodeEvent(value, largeNumbers) }
  const eventBridge = Object(value)
  const { id, source, 'detail-type': type, detail, time, resources } = eventBridge
  if (!isText(type) || detail === undefined) return undefined
  const inner = wholeEvent(detail, resources)
  if (isCloudEvent(inner)) return { eventBridge, cloudEvent: inner, content: decodeEvent(inner, largeNumbers) }
  if (!isText(id) || !isText(source)) return undefined
  // Scheduler sends its empty detail as text.
  const data = source === 'aws.scheduler' && detail === '{}' ? {} : detail
  return { eventBridge, content: eventOf({ id, source, type, time, data }) }
}

function isCloudEvent(value: unknown): value is Members {
  const { specversion, id, source, type } = Object(value)
  return specversion === '1.0' && [id, source, type].every(isText)
}

/** With `detail: 'data'`, our publisher puts the rest of the event into `resources`, as JSON text. */
function wholeEvent(detail: unknown, resources: unknown): unknown {
  const [text]: readonly unknown[] = Array.isArray(resources) ? resources : []
  if (!isText(text) || !text.startsWith('{"specversion"')) return detail
  const attributes = readJson(text)
  return attributes.ok ? { ...Object(attributes.value), data: detail } : detail
}

/** Reads an SNS notification. With raw delivery there is none: the queue gets only the published text. */
function unwrapSnsNotification(value: unknown, reader: Reader): Unwrapped | undefined {
  const sns = Object(value)
  const { Type, MessageId: id, TopicArn: source, Message: text, Timestamp: time } = sns
  if (Type !== 'Notification' || !isText(id) || !isText(source) || !isText(text)) return undefined
  const json = readJson(text, reader.largeNumbers)
  const inner = unwrapText(text, json, reader, json === NOT_JSON)
  if (inner !== undefined) return { ...inner, sns }
  if (!json.ok && json !== NOT_JSON) return { sns, content: json }
  // Any text can be published. If it is not JSON, the text itself is the data. The name of the topic is the type.
  const data = json.ok ? json.value : withoutByteOrderMark(text)
  return { sns, content: eventOf({ id, source, type: source.slice(source.lastIndexOf(':') + 1), time, data }) }
}

/** A subscriber of an EventBridge V2 bus can put the event into `Data`, beside its metadata. */
function unwrapBusSubscription(value: unknown, { largeNumbers }: Reader): Unwrapped | undefined {
  const subscriber = Object(value)
  const inner = subscriber.SystemMetadata ? unwrapEvent(subscriber.Data, largeNumbers) : undefined
  return inner && { ...inner, subscriber }
}

/** A pipe from another queue sends the whole record of that queue, with the message in `body`. */
function unwrapPipedMessage(value: unknown, reader: Reader): Unwrapped | undefined {
  const { eventSource, body } = Object(value)
  return eventSource === 'aws:sqs' && isText(body) ? unwrapBody(body, reader) : undefined
}

/** Reads what a bucket sends straight to a queue: one record, or a test event when the notification is set up. */
function readS3Notification(value: unknown): DecodedBody | undefined {
  const source = 'aws.s3'
  const { Records, Event: test, RequestId, Time } = Object(value)
  if (test === 's3:TestEvent' && isText(RequestId))
    return eventOf({ id: RequestId, source, type: test, time: Time, data: value })
  if (!Array.isArray(Records) || Records.length !== 1) return undefined
  const [data] = Records
  const { eventSource, eventName: type, eventTime: time, s3 } = Object(data)
  const { key, versionId, sequencer } = Object(s3?.object)
  if (eventSource !== 'aws:s3' || !isText(type) || !isText(key)) return undefined
  // S3 gives no id, and may send a notification twice. Only writes and deletions have a sequencer.
  const id = sha256(JSON.stringify([s3.bucket?.name, key, type, versionId, sequencer ?? time].filter(isText)))
  return eventOf({ id, source, type, time, key: unescapeQuery(key.replaceAll('+', ' ')), data })
}

/** Checks an event that does not come from this package. */
export function eventOf(event: ForeignEvent): DecodedBody {
  const { source, type, data, time, headers } = event
  const given: unknown = event.id
  const id = Number.isSafeInteger(given) || typeof given === 'bigint' ? String(given) : event.id
  const names = { id, source, type }
  if (![id, source, type].every(isText)) return { ok: false, reason: explainNames(names) }
  return { ok: true, event: { ...event, id, data: data ?? null, time: timeText(time), headers: headers ?? {} } }
}

function explainNames(names: Members): string {
  const [name, value] = Object.entries(names).find(([, value]) => typeof (value ?? '') !== 'string') ?? []
  if (name === undefined) return 'decode returned no id, source or type'
  if (name === 'id' && typeof value === 'number')
    return 'decode returned an id that is a fraction, or a number that JavaScript has rounded; return its digits as text'
  return `decode returned ${typeof value === 'object' ? 'an object' : `a ${typeof value}`} as ${name}; return text`
}
