import {
  DescribeEventBusCommand,
  type EventBridgeClient,
  PutEventsCommand,
  type PutEventsCommandOutput,
} from '@aws-sdk/client-eventbridge'
import { withTimeLimit } from '../../aws/time-limit.ts'
import { type Clock, systemClock } from '../../base/clock.ts'
import { errorName, isAccessDenied, propertyOf } from '../../base/errors.ts'
import { isText, omitUndefined } from '../../base/members.ts'
import { checkClient, checkOptions, invalidSetting } from '../../base/options.ts'
import {
  checkDestinationName,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendUnlessFaulty,
} from '../destinations.ts'
import { isDeniedByBus } from '../failure-reasons.ts'
import { createBusEntryBuilder, type Entry, entrySize, faultOf, MAX_REQUEST_BYTES } from './event-bridge-entry.ts'
import { isRequestTooLarge } from './too-large.ts'

export type { OutgoingMessage, Publisher, PublishOutcome }

const MAX_REQUEST_ENTRIES = 10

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
 * Sends events to a classic EventBridge bus, which does not preserve their order. `Source` is the event's source, and
 * `DetailType` is its type.
 *
 * A bus can also deliver duplicates, so its consumers need the ledger to drop them. EventBridge accepts and silently
 * drops events for a bus that does not exist, so the publisher checks every minute that the bus exists.
 *
 * @example
 * import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
 * import { createEventBridgePublisher } from 'dynamodb-outbox/event-bridge'
 *
 * const bus = createEventBridgePublisher({ client: new EventBridgeClient({ maxAttempts: 2 }), busName: 'shop' })
 * export const route = { source: 'shop', type: ['order.placed'], to: bus }
 */
export function createEventBridgePublisher(options: EventBridgePublisherOptions): Publisher {
  checkOptions('createEventBridgePublisher', options, OPTIONS)
  const { client, busName, clock = systemClock } = options
  checkClient('client', client, 'EventBridge')
  if (!isText(busName)) throw invalidSetting('busName', 'must be the name or the ARN of a bus')
  const entryOf = createBusEntryBuilder(options)
  const { name = busName.slice(busName.lastIndexOf('/') + 1) } = options
  checkDestinationName('name', name)

  const lookAtBus = createBusCheck(withTimeLimit(client), busName, clock)
  const put = (entries: readonly Entry[], abortSignal?: AbortSignal): Promise<readonly PublishOutcome[]> => {
    const send = async (some: readonly Entry[]): Promise<PublishOutcome[]> => {
      const answer = await client.send(
        new PutEventsCommand({ Entries: some.map((entry) => ({ EventBusName: busName, ...entry })) }),
        omitUndefined({ abortSignal }),
      )
      return some.map((_, index) => entryOutcome(answer, index))
    }
    return sendUnlessFaulty(entries, faultOf, { send, isAboutOneEntry, judge: requestOutcome })
  }

  return {
    name,
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: MAX_REQUEST_BYTES,
    sizeOf: (message) => entrySize(entryOf(message)),
    publish: async (messages, signal) => {
      const missing = await lookAtBus()
      if (missing !== undefined) return messages.map(() => ({ status: 'failed', reason: missing }))

      const entries = messages.map(entryOf)
      return put(entries, signal)
    },
  }
}

/**
 * Returns one entry's outcome from a successful `PutEvents` response, which lists the results in request order. A
 * missing or unclear result counts as failed.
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

/**
 * Whether a single bad entry could have caused this error. If so, the entries are resent one by one to isolate it. If a
 * policy denies one entry, EventBridge fails the whole request, and does not say which entry it was.
 */
function isAboutOneEntry(error: unknown): boolean {
  return isTooLarge(error) || errorName(error) === 'ValidationException' || isDeniedByBus(errorName(error))
}

/**
 * Whether a request was rejected as too large. EventBridge reports `ValidationException: Total size of the entries in
 * the request is over the limit.`, and a proxy in front of it may respond with HTTP 413.
 */
function isTooLarge(error: unknown): boolean {
  if (isRequestTooLarge(error)) return true
  return errorName(error) === 'ValidationException' && /over the limit/i.test(messageOf(error))
}

/**
 * The error codes and message patterns with which EventBridge rejects an event's content. The message must be checked
 * too, because the same codes can also indicate a problem with the bus.
 */
const ABOUT_CONTENT: ReadonlyMap<string, RegExp> = new Map([
  ['MalformedDetail', /^/],
  ['InvalidArgument', /\bparameter (?:Source|DetailType|Detail)\b/i],
  ['ValidationException', /\bentries\.\d+\.member\.(?:source|detailType|detail)\b/i],
])

/**
 * Classifies an EventBridge error as permanent (`refused`) or retryable (`failed`).
 *
 * An error is permanent if the source or type is invalid, or if EventBridge cannot parse the detail as a JSON object
 * (integers over 64 bits, more than 1,000 levels). Oversized events are permanent failures too, which `requestOutcome`
 * detects.
 *
 * Every other error is treated as an outage: throttling, internal failures, a missing permission (for the bus, the
 * source or the type), a redaction failure, and unknown codes.
 */
function classifyFailure(code: string, message: string): PublishOutcome {
  const fault = ABOUT_CONTENT.get(code)?.exec(message)
  if (!fault) return { status: 'failed', reason: code }

  // Keep only the field's name. EventBridge's message also quotes the field's value, which must not end up in logs.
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

/** How long to cache the result that the event bus exists, in milliseconds. */
const BUS_CHECK_TTL_MS = 60_000

/** Checks that the event bus exists. Returns undefined if it does, and otherwise a failure reason. Never rejects. */
type BusCheck = () => Promise<string | undefined>

/**
 * Creates a check that the bus exists, which runs before each send and is cached for a minute. It is needed because
 * EventBridge accepts and silently drops events for a missing bus. If the bus is deleted, events can still be lost for
 * up to a minute after the last check began.
 *
 * Concurrent requests share one check, so `client` needs a timeout. Failures are not cached, so a newly created bus is
 * found immediately.
 *
 * A bus in another account may allow `PutEvents` but deny `DescribeEventBus`. In that case, it is assumed to exist.
 */
function createBusCheck(client: EventBridgeClient, busName: string, clock: Clock): BusCheck {
  const mayBeForeign = busName.startsWith('arn:')
  let last: { readonly at: number; readonly answer: Promise<string | undefined> } | undefined

  const look = async (): Promise<string | undefined> => {
    try {
      await client.send(new DescribeEventBusCommand({ Name: busName }))
      return undefined
    } catch (error) {
      if (mayBeForeign && isAccessDenied(errorName(error))) return undefined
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
