import { unescape as unescapeQuery } from 'node:querystring'
import { isText } from '../base/members.ts'
import { type DecodedBody, decodeEvent, timeText } from '../event/codec.ts'
import { type Event, sha256 } from '../event/event.ts'
import {
  type JsonResult,
  type LargeNumberPolicy,
  NOT_JSON,
  readJson,
  withoutByteOrderMark,
} from '../event/read-json.ts'
import type { Envelope } from './envelope.ts'

/**
 * An event that your `decode` function returns. The consumer treats two events with the same `source` and `id` as
 * duplicates.
 */
export type ForeignEvent = Pick<Event, 'id' | 'source' | 'type' | 'data'> & Partial<Event>

type Members = Readonly<Record<string, unknown>>

/** The event parsed from a message body, plus the envelopes that it arrived in, such as SNS or EventBridge. */
type UnwrappedBody = Omit<Envelope, 'sqs'> & { readonly content: DecodedBody }

type Reader = {
  /**
   * Calls the user's `decode`, and returns undefined if it does not recognize the format. `isPlain` is true for an SNS
   * message that is not JSON.
   */
  readonly decode?: (text: string, isPlain: boolean) => DecodedBody | undefined
  readonly decodeFirst?: boolean | undefined
  readonly largeNumbers?: LargeNumberPolicy | undefined
}

/**
 * Extracts the event from an SQS message body. It yields the same event whether the message came through EventBridge,
 * through SNS, or directly to the queue. Never throws.
 */
export function unwrapBody(body: string, reader: Reader = {}): UnwrappedBody {
  const json = readJson(body, reader.largeNumbers)
  if (!json.ok) return unwrapText(body, json, reader) ?? { content: json }

  const own = unwrapSnsNotification(json.value, reader) ?? unwrapText(body, json, reader)
  if (own?.content.ok) return own

  return (
    explainSnsConfirmation(json.value) ??
    own ??
    unwrapBusSubscription(json.value, reader) ??
    unwrapPipedMessage(json.value, reader) ?? { content: readS3Notification(json.value) ?? decodeEvent(json.value) }
  )
}

/** Parses the event in a message body, using the default consumer options. */
export function readContent(body: string): DecodedBody {
  return unwrapBody(body).content
}

/**
 * Parses a CloudEvent or an EventBridge event, and falls back to the user's `decode`. With `decodeFirst`, `decode`
 * takes precedence.
 */
function unwrapText(text: string, json: JsonResult, reader: Reader, isPlain = false): UnwrappedBody | undefined {
  const known = json.ok ? unwrapEvent(json.value, reader.largeNumbers) : undefined
  if (known?.content.ok && !reader.decodeFirst) return known
  const content = reader.decode?.(withoutByteOrderMark(text), isPlain)
  return content === undefined ? known : { ...known, content }
}

/** Reads a CloudEvent, an EventBridge event, or a CloudEvent inside an EventBridge event. */
function unwrapEvent(value: unknown, largeNumbers?: LargeNumberPolicy): UnwrappedBody | undefined {
  if (isCloudEvent(value)) return { cloudEvent: value, content: decodeEvent(value, largeNumbers) }

  const eventBridge = Object(value)
  const { id, source, 'detail-type': type, detail, time, resources } = eventBridge
  if (!isText(type) || detail === undefined) return undefined

  const inner = wholeEvent(detail, resources)
  if (isCloudEvent(inner)) return { eventBridge, cloudEvent: inner, content: decodeEvent(inner, largeNumbers) }

  if (!isText(id) || !isText(source)) return undefined
  // EventBridge Scheduler sends an empty `detail` as the string '{}' instead of an object.
  const data = source === 'aws.scheduler' && detail === '{}' ? {} : detail
  return { eventBridge, content: eventOf({ id, source, type, time, data }) }
}

function isCloudEvent(value: unknown): value is Members {
  const { specversion, id, source, type } = Object(value)
  return specversion === '1.0' && [id, source, type].every(isText)
}

/**
 * Reassembles an event that the relay sent to EventBridge with the option `detail: 'data'`. In that mode, `detail` has
 * only the payload, and the other fields are a JSON string in `resources`.
 */
function wholeEvent(detail: unknown, resources: unknown): unknown {
  const [text]: readonly unknown[] = Array.isArray(resources) ? resources : []
  if (!isText(text) || !text.startsWith('{"specversion"')) return detail
  const attributes = readJson(text)
  return attributes.ok ? { ...Object(attributes.value), data: detail } : detail
}

/**
 * Unwraps an SNS notification. With raw message delivery there is nothing to unwrap, because the queue gets only the
 * published message.
 */
function unwrapSnsNotification(value: unknown, reader: Reader): UnwrappedBody | undefined {
  const sns = Object(value)
  const { Type, MessageId: id, TopicArn: source, Message: text, Timestamp: time } = sns
  if (Type !== 'Notification' || !isText(id) || !isText(source) || !isText(text)) return undefined

  const json = readJson(text, reader.largeNumbers)
  const inner = unwrapText(text, json, reader, json === NOT_JSON)
  if (inner !== undefined) return { ...inner, sns }
  if (!json.ok && json !== NOT_JSON) return { sns, content: json }

  // An SNS message can be any string. If it is not JSON, the string itself becomes the payload. The topic name becomes
  // the event type.
  const data = json.ok ? json.value : withoutByteOrderMark(text)
  return { sns, content: eventOf({ id, source, type: source.slice(source.lastIndexOf(':') + 1), time, data }) }
}

const SNS_CONFIRMATIONS: ReadonlyMap<unknown, string> = new Map([
  [
    'SubscriptionConfirmation',
    "the queue's subscription to an SNS topic is unconfirmed, so it gets no messages; open the SubscribeURL in this message to confirm it",
  ],
  ['UnsubscribeConfirmation', "the queue's subscription to an SNS topic was deleted, so it gets no more messages"],
])

/**
 * Explains a message that SNS sends about the subscription itself. The reason is logged, so it quotes nothing: the
 * message has a token. It also replaces an error of the user's `decode`, which did not expect this message.
 */
function explainSnsConfirmation(value: unknown): UnwrappedBody | undefined {
  const { Type, TopicArn } = Object(value)
  const reason = isText(TopicArn) ? SNS_CONFIRMATIONS.get(Type) : undefined
  return reason === undefined ? undefined : { content: { ok: false, reason } }
}

/**
 * Unwraps a message that a subscriber of an EventBridge V2 bus has delivered in the format `{ Data, SystemMetadata }`.
 * The event is in `Data`.
 */
function unwrapBusSubscription(value: unknown, { largeNumbers }: Reader): UnwrappedBody | undefined {
  const subscriber = Object(value)
  const inner = subscriber.SystemMetadata ? unwrapEvent(subscriber.Data, largeNumbers) : undefined
  return inner && { ...inner, subscriber }
}

/**
 * Unwraps a message that an EventBridge pipe forwarded from another queue. The pipe sends the whole SQS record, with
 * the original message in `body`.
 */
function unwrapPipedMessage(value: unknown, reader: Reader): UnwrappedBody | undefined {
  const { eventSource, body } = Object(value)
  return eventSource === 'aws:sqs' && isText(body) ? unwrapBody(body, reader) : undefined
}

/**
 * Parses an S3 event notification that was sent directly to the queue: a single record, or the test event that S3 sends
 * during setup.
 */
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

  // S3 notifications have no id and can be duplicated, so derive a stable id. Only writes and deletes have a
  // `sequencer`; other events use their time.
  const id = sha256(JSON.stringify([s3.bucket?.name, key, type, versionId, sequencer ?? time].filter(isText)))
  return eventOf({ id, source, type, time, key: unescapeQuery(key.replaceAll('+', ' ')), data })
}

/**
 * Validates an event from another producer, such as SNS, S3 or the user's `decode`, and fills in defaults. It needs an
 * id, a source and a type. An integer id is converted to a string.
 */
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
