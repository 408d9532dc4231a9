import { errorName, thrownReason } from '../base/errors.ts'
import { isText, omitUndefined } from '../base/members.ts'
import { checkType, invalidSetting } from '../base/options.ts'
import { parseTime } from '../base/time.ts'
import { toNumber } from '../base/to-number.ts'
import { type DecodedBody, decodeRerun, isValidRerun, RERUN_ATTRIBUTE, type Rerun, withTime } from '../event/codec.ts'
import { type Event, sourceQualifiedId, uniqueId } from '../event/event.ts'
import { roundFrom } from '../event/hashed-id.ts'
import { watchNumbers } from '../event/number-warning.ts'
import { checkLargeNumbers, type LargeNumbers } from '../event/read-json.ts'
import type { Envelope } from '../message/envelope.ts'
import { eventOf, type ForeignEvent, unwrapBody } from '../message/formats.ts'
import type { SqsAttribute, SqsRecord } from './queue.ts'

/** One message of a batch. */
export type Message = {
  /** The id used in the ledger and in logs: the event id, or the SQS message id if the body cannot be parsed. */
  readonly id: string
  readonly messageId: string
  readonly receiptHandle: string
  /** The raw message body. If the event becomes a dead letter, the body is stored and sent to the DLQ unchanged. */
  readonly body: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
  readonly queueArn: string
  /** The `queueMark` of the ledger rows that this message creates. A stored message has none, because its rows exist. */
  readonly queueMark?: string | undefined
  /**
   * Messages with the same `group` are handled in order. On a standard queue, only duplicates of the same event share a
   * group.
   */
  readonly group: string
  /** The `MessageGroupId` to use if the message is copied to the DLQ. */
  readonly groupId: string
  /** The SQS receive count. It drives the backoff for retries that do not count as failed attempts. */
  readonly receiveCount: number
  /** When the message was sent to this queue, in epoch milliseconds. */
  readonly sentAt: number
  readonly round: number
  /** Set only on a replayed or redriven message. It lists the handlers that should run. */
  readonly rerun?: Rerun
  /**
   * The parsed event, or the reason why parsing failed. An unparsable message becomes a dead letter with that reason.
   */
  readonly content: DecodedBody
  readonly envelope: Envelope
  /** Calls the user's `decode` again to get a fresh copy of the event. Set only if `decode` produced the event. */
  readonly decodeAgain?: () => DecodedBody
  /**
   * True if a number in the payload was too large for JavaScript, and was parsed as a string. Set only if the user has
   * not chosen a behavior with `largeNumbers`, so that the consumer can log a warning.
   */
  readonly hasNumberAsText?: true
}

export type { ForeignEvent }

/**
 * Parses a message in a custom format. `body` is the message body, or the published message in the case of an SNS
 * notification. `record` is the whole SQS record.
 *
 * Return undefined for a message that you do not recognize, and the consumer tries its built-in formats. If you throw,
 * the message becomes a dead letter with your error.
 *
 * You can still call `JSON.parse` on every body. If an SNS message is plain text, the resulting `SyntaxError` counts as
 * returning undefined.
 */
export type Decode = (body: string, record: SqsRecord) => ForeignEvent | undefined

/** How a consumer reads its messages. */
export type ReadingOptions = {
  /**
   * Parses messages in a custom format. You do not need it for CloudEvents, EventBridge events, or SNS and S3
   * notifications. Default: none.
   */
  readonly decode?: Decode
  /** Calls `decode` for every message, including CloudEvents and EventBridge events. Default: false. */
  readonly decodeFirst?: boolean
  /**
   * How to parse a number that JavaScript would round, such as a 64-bit id: `'string'` keeps its digits in a string,
   * `'bigint'` returns a BigInt, and `'round'` returns the nearest number. Default: `'string'`, with one warning in
   * each process.
   */
  readonly largeNumbers?: LargeNumbers
}

/** Throws `INVALID_SETTING` if `decode`, `decodeFirst` or `largeNumbers` is invalid. */
export function checkReadingOptions({ decode, decodeFirst, largeNumbers }: ReadingOptions): void {
  checkType('decode', decode, 'function')
  checkType('decodeFirst', decodeFirst, 'boolean')
  if (decodeFirst && decode === undefined) throw invalidSetting('decodeFirst', 'needs a decode function')
  checkLargeNumbers(largeNumbers)
}

/** Reads an SQS record. Never throws. If the record cannot be read, `content` has the reason. */
export function readMessage(record: SqsRecord, reading: Decode | ReadingOptions = {}): Message {
  const { decode, decodeFirst, largeNumbers } = typeof reading === 'function' ? { decode: reading } : reading
  const messageId = textOf(record?.messageId)
  const body = textOf(record?.body)
  const queueArn = textOf(record?.eventSourceARN)
  const attributes = usableAttributes(record?.messageAttributes)
  const rerun = decodeRerun(attributes[RERUN_ATTRIBUTE]?.stringValue ?? '')

  const numbers = watchNumbers(largeNumbers)
  let decodeAgain: Message['decodeAgain']
  const decodeOwn = (text: string, isPlain: boolean): DecodedBody | undefined => {
    try {
      const event = decode?.(text, record)
      if (event instanceof Promise) return refusePromise(event)
      if (!event) return undefined
      // The event comes from the user's `decode`, not from our JSON parser. So do not warn that our parser has turned a
      // large number into a string.
      numbers.gaveText = false
      decodeAgain = () => readMessage(record, reading).content
      return eventOf(event)
    } catch (error) {
      // An SNS message need not be JSON, but most `decode` functions start with `JSON.parse`. Treat that error as an
      // unrecognized format.
      if (isPlain && errorName(error) === 'SyntaxError') return undefined
      return { ok: false, reason: `decode failed: ${thrownReason(error)}` }
    }
  }

  const { content: opened, ...wrappers } =
    rerun === undefined || isValidRerun(rerun)
      ? unwrapBody(body, { decode: decodeOwn, decodeFirst, largeNumbers: numbers.policy })
      : { content: BAD_RERUN }
  const sentAt = toNumber(record?.attributes?.SentTimestamp) || 0
  const content = opened.ok && opened.event.time === '' ? withTime(opened, firstSent(wrappers, sentAt)) : opened
  const id = content.ok ? ledgerId(content.event, rerun) : messageId
  const groupId = textOf(record?.attributes?.MessageGroupId) || messageId

  return {
    id,
    messageId,
    receiptHandle: textOf(record?.receiptHandle),
    body,
    attributes,
    queueArn,
    group: queueArn.endsWith('.fifo') ? groupId : id,
    groupId,
    receiveCount: Math.max(1, toNumber(record?.attributes?.ApproximateReceiveCount) || 1),
    sentAt,
    round: roundFrom(content.ok ? content.event.life : undefined, rerun?.round ?? 0),
    content,
    envelope: { sqs: record, ...wrappers },
    ...omitUndefined({ rerun, decodeAgain }),
    ...(numbers.gaveText && { hasNumberAsText: true }),
  }
}

function refusePromise(promise: Promise<unknown>): DecodedBody {
  // Prevent an unhandled rejection from crashing the process.
  promise.catch(() => {})
  return { ok: false, reason: 'decode returned a promise; it must not be async' }
}

/**
 * Returns when the event was first sent. Prefers the EventBridge or SNS timestamp, which is part of the body and
 * therefore survives a redrive.
 */
function firstSent({ eventBridge, sns }: Omit<Envelope, 'sqs'>, sentAt: number): number {
  return parseTime(eventBridge?.time ?? sns?.Timestamp)?.at ?? sentAt
}

/**
 * Returns the id under which the ledger stores the event, normally `uniqueId(event)`.
 *
 * If events from two sources have the same id, the second is stored under a longer id that includes its source. The
 * ledger notices the clash only while the first event's row exists. So a redrive of the second event carries the longer
 * id in `rerun.id`, to find its own row even after the first has expired.
 */
function ledgerId(event: Event, rerun: Rerun | undefined): string {
  return rerun?.id !== undefined && rerun.id === sourceQualifiedId(event) ? rerun.id : uniqueId(event)
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : ''
}

/**
 * Returns only the message attributes that can be sent back to SQS, so that a malformed attribute cannot make the send
 * to the DLQ fail.
 */
function usableAttributes(all: SqsRecord['messageAttributes'] | undefined): Record<string, SqsAttribute> {
  const usable: [string, SqsAttribute][] = []
  for (const [name, attribute] of Object.entries(all ?? {})) {
    const { dataType, stringValue, binaryValue } = attribute ?? {}
    if (typeof dataType !== 'string') continue
    if (isText(binaryValue)) usable.push([name, { dataType, binaryValue }])
    else if (typeof stringValue === 'string') usable.push([name, { dataType, stringValue }])
  }
  return Object.fromEntries(usable)
}

const BAD_RERUN = { ok: false, reason: 'the outbox attribute names too many handlers, or an invalid one' } as const

/**
 * Whether a record comes straight from a service such as SNS or S3, which would take the consumer's response for a
 * success. A record that a wrapper has converted has a `messageId`.
 */
export function isFromOtherService(record: SqsRecord): boolean {
  // SNS capitalizes the field.
  const { messageId, EventSource, eventSource = EventSource } = Object(record)
  return !messageId && textOf(eventSource).startsWith('aws:') && eventSource !== 'aws:sqs'
}
