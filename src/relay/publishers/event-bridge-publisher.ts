import {
  DescribeEventBusCommand,
  type EventBridgeClient,
  PutEventsCommand,
  type PutEventsCommandOutput,
  type PutEventsRequestEntry,
} from '@aws-sdk/client-eventbridge'
import { type Clock, systemClock } from '../../base/clock.ts'
import { errorName, propertyOf } from '../../base/errors.ts'
import { checkClient, checkOptions, invalidSetting, isText, omitUndefined } from '../../base/options.ts'
import { base64Text } from '../../event/base64-data.ts'
import { decodeBody, escapeNoncharacters } from '../../event/codec.ts'
import { memberTexts, withoutByteOrderMark } from '../../event/read-json.ts'
import {
  checkDestinationName,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendTogether,
} from '../destinations.ts'

type Entry = Pick<PutEventsRequestEntry, 'Source' | 'DetailType' | 'Detail' | 'Resources'>

/** The most bytes that all entries of one request may have together: just under 1 MiB. */
const MAX_REQUEST_BYTES = 1_048_575
const MAX_REQUEST_ENTRIES = 10

/** The longest text that `Resources` may contain, in characters. */
const MAX_RESOURCE_LENGTH = 2048

export type EventBridgePublisherOptions = {
  /** An EventBridge client. */
  readonly client: EventBridgeClient
  /**
   * The name of the event bus, or its ARN if it belongs to another account. The function needs `events:PutEvents`
   * on it, and `events:DescribeEventBus` if the bus is in the same account.
   */
  readonly busName: string
  /**
   * The name of this destination, 1–64 characters. Never change it: it is stored with events. Default: the name of
   * the bus.
   */
  readonly name?: string
  /**
   * What `detail` contains. `'event'`: the whole event. `'data'`: only its data, which must be a JSON object.
   * Consumers of this package understand both. Default: `'event'`.
   *
   * With `'data'`, the rest of the event is JSON text in `Resources`.
   */
  readonly detail?: 'event' | 'data'
  /** The clock to use. Set it in tests. Default: the system clock. */
  readonly clock?: Clock
}

const OPTIONS = {
  client: true,
  busName: true,
  name: true,
  detail: true,
  clock: true,
} satisfies Record<keyof EventBridgePublisherOptions, true>

/**
 * Sends events to a classic event bus. `Source` is the source of the event, and `DetailType` its type. It keeps no
 * order.
 *
 * A bus also delivers duplicates, so its consumers need the ledger. EventBridge accepts events for a bus that does
 * not exist, and drops them. So the publisher checks every minute that the bus exists.
 */
export function createEventBridgePublisher(options: EventBridgePublisherOptions): Publisher {
  checkOptions('createEventBridgePublisher', options, OPTIONS)
  const { client, busName, detail = 'event', clock = systemClock } = options
  checkClient('client', client, 'EventBridge')
  if (!isText(busName)) throw invalidSetting('busName', 'must be the name or the ARN of a bus')
  if (detail !== 'event' && detail !== 'data') throw invalidSetting('detail', 'must be "event" or "data"')
  const { name = busName.slice(busName.lastIndexOf('/') + 1) } = options
  checkDestinationName('name', name)
  const lookAtBus = createBusCheck(client, busName, clock)
  const put = async (entries: readonly Entry[], abortSignal?: AbortSignal): Promise<readonly PublishOutcome[]> => {
    if (entries.length === 0) return []
    const send = async (some: readonly Entry[]): Promise<PublishOutcome[]> => {
      const answer = await client.send(
        new PutEventsCommand({ Entries: some.map((entry) => ({ EventBusName: busName, ...entry })) }),
        omitUndefined({ abortSignal }),
      )
      return some.map((_, index) => entryOutcome(answer, index))
    }
    return sendTogether(entries, { send, isAboutOneEntry, judge: requestOutcome })
  }
  return {
    name,
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: MAX_REQUEST_BYTES,
    sizeOf: (message) => entrySize(createEntry(message, detail)),
    publish: async (messages, signal) => {
      const missing = await lookAtBus()
      if (missing !== undefined) return messages.map(() => ({ status: 'failed', reason: missing }))
      const entries = messages.map((message) => createEntry(message, detail))
      const faults = entries.map(faultOf)
      const sendable = entries.filter((_, index) => faults[index] === undefined)
      const outcomes = [...(await put(sendable, signal))]
      return faults.map((reason) =>
        reason === undefined ? (outcomes.shift() ?? NO_OUTCOME) : { status: 'refused', reason },
      )
    },
  }
}

const NO_OUTCOME: PublishOutcome = { status: 'failed', reason: 'the entry is missing in the answer' }

/**
 * Returns the entry for a message. If another program wrote the row, its source and type may only be in the body.
 *
 * `Time` is not set, so that EventBridge cannot refuse the event because of it. EventBridge then uses the time of the
 * request. The event's own time is in the body.
 */
function createEntry({ source, type, body: stored }: OutgoingMessage, detail: 'event' | 'data'): Entry {
  const body = withoutByteOrderMark(stored)
  const decoded = source && type && detail === 'event' ? undefined : decodeBody(body)
  if (!decoded?.ok) return { Source: source, DetailType: type, Detail: body }
  const labels = { Source: source || decoded.event.source, DetailType: type || decoded.event.type }
  if (detail === 'event') return { ...labels, Detail: body }
  return { ...labels, ...splitBody(body) }
}

/** Separates the data of a CloudEvent from its attributes. Both keep their text, so no number is rounded. */
function splitBody(body: string): Pick<Entry, 'Detail' | 'Resources'> {
  const {
    specversion: _,
    data = 'null',
    data_base64: encoded = 'null',
    ...rest
  } = Object.fromEntries(memberTexts(body))
  const attributes = Object.entries(rest).map(([name, text]) => `${JSON.stringify(name)}:${text}`)
  const isEncoded = data === 'null' && encoded !== 'null'
  const decoded = isEncoded ? base64Text(JSON.parse(encoded), rest['datacontenttype'] ?? '') : undefined
  return {
    Detail: escapeNoncharacters(decoded || data),
    Resources: [escapeNoncharacters(`{"specversion":"1.0",${attributes.join(',')}}`)],
  }
}

/**
 * Returns why EventBridge will never accept an entry, or undefined. It is checked here, because EventBridge would
 * refuse the whole request without naming the entry.
 */
function faultOf({ Source, DetailType, Resources = [] }: Entry): string | undefined {
  if (!Source || !DetailType)
    return 'an event bus needs a source and a type; this row does not have both, and its body is not a CloudEvent'
  if (Resources.every((text) => text.length <= MAX_RESOURCE_LENGTH)) return undefined
  return `without its data, the event has more than ${MAX_RESOURCE_LENGTH} characters; use shorter headers, or set detail to "event"`
}

/** The size in bytes, as EventBridge counts it. The names of the fields and of the bus do not count. */
function entrySize({ Source = '', DetailType = '', Detail = '', Resources = [] }: Entry): number {
  return [Source, DetailType, Detail, ...Resources].reduce((sum, text) => sum + Buffer.byteLength(text), 0)
}

/**
 * Reads the outcome of one entry from a successful answer. The results are in the order of the entries. An unclear
 * result counts as failed.
 */
function entryOutcome({ Entries }: PutEventsCommandOutput, index: number): PublishOutcome {
  const entry = Entries?.[index]
  if (entry?.ErrorCode) return classifyFailure(entry.ErrorCode, entry.ErrorMessage ?? '')
  if (entry?.EventId) return { status: 'accepted' }
  return { status: 'failed', reason: 'the entry is missing in the answer' }
}

/** Returns the outcome of an entry whose request failed with this error. */
function requestOutcome(error: unknown): PublishOutcome {
  if (isTooLarge(error)) return { status: 'refused', reason: 'the event is larger than EventBridge accepts' }
  return classifyFailure(errorName(error), messageOf(error))
}

/** Whether to send the entries one by one, so that only the bad one is refused. */
function isAboutOneEntry(error: unknown): boolean {
  return isTooLarge(error) || errorName(error) === 'ValidationException'
}

/**
 * EventBridge says `ValidationException: Total size of the entries in the request is over the limit.` A server in front
 * of it can also answer with HTTP 413.
 */
function isTooLarge(error: unknown): boolean {
  if (httpStatus(error) === 413) return true
  return errorName(error) === 'ValidationException' && /over the limit/i.test(messageOf(error))
}

/**
 * What EventBridge says if the event itself is wrong. The same codes can also be about the bus, so the text decides.
 */
const ABOUT_CONTENT: ReadonlyMap<string, RegExp> = new Map([
  ['MalformedDetail', /^/],
  ['InvalidArgument', /\bparameter (?:Source|DetailType|Detail)\b/i],
  ['ValidationException', /\bentries\.\d+\.member\.(?:source|detailType|detail)\b/i],
])

/**
 * EventBridge never accepts a body that it cannot read as a JSON object (integers over 64 bits, more than 1,000
 * levels), a source or type that it refuses, or an event that is too large.
 *
 * Every other error counts as an outage: throttling, internal failures, a missing permission (for the bus, the source
 * or the type), a failing redaction, and unknown codes.
 */
function classifyFailure(code: string, message: string): PublishOutcome {
  const fault = ABOUT_CONTENT.get(code)?.exec(message)
  if (!fault) return { status: 'failed', reason: code }
  // Keep only the name of the field. The message also repeats its value, and reasons are logged.
  const [field] = fault
  return {
    status: 'refused',
    reason: `${code}: ${field || 'the detail must be a JSON object, at most 1,000 levels deep, with integers of at most 64 bits'}`,
  }
}

function messageOf(error: unknown): string {
  const message = propertyOf(error, 'message')
  return typeof message === 'string' ? message : ''
}

function httpStatus(error: unknown): unknown {
  return propertyOf(propertyOf(error, '$metadata'), 'httpStatusCode')
}

/** How long a successful check of the bus is valid, in ms. */
const BUS_CHECK_TTL_MS = 60_000

/** Returns undefined if the bus exists, otherwise why nothing can be sent. Never rejects. */
type BusCheck = () => Promise<string | undefined>

/**
 * Checks that the bus exists before anything is sent, at most once a minute. EventBridge also accepts events for a
 * missing bus, and drops them. So if somebody deletes the bus, events can be lost for up to a minute after the last
 * check began.
 *
 * Requests that start together share one check. Only a successful check is remembered, so a bus that is created late is
 * found at once.
 *
 * A bus of another account may allow us to send, but not to check. Then we assume that it exists.
 */
function createBusCheck(client: EventBridgeClient, busName: string, clock: Clock): BusCheck {
  const mayBeForeign = busName.startsWith('arn:')
  let last: { readonly at: number; readonly answer: Promise<string | undefined> } | undefined
  const look = async (): Promise<string | undefined> => {
    try {
      await client.send(new DescribeEventBusCommand({ Name: busName }))
      return undefined
    } catch (error) {
      if (mayBeForeign && errorName(error).startsWith('AccessDenied')) return undefined
      last = undefined
      return `event bus ${busName} could not be checked: ${errorName(error)}`
    }
  }
  return () => {
    const now = clock.now()
    if (last === undefined || now - last.at >= BUS_CHECK_TTL_MS) last = { at: now, answer: look() }
    return last.answer
  }
}
