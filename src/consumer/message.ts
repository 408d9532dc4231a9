import { errorName, thrownReason } from '../base/errors.ts'
import { checkType, invalidSetting, isText, omitUndefined } from '../base/options.ts'
import { parseTime } from '../base/time.ts'
import { type DecodedBody, decodeRerun, isValidRerun, RERUN_ATTRIBUTE, type Rerun, withTime } from '../event/codec.ts'
import { type Event, sourcedId, uniqueId } from '../event/event.ts'
import { watchNumbers } from '../event/number-warning.ts'
import { checkLargeNumbers, type LargeNumbers } from '../event/read-json.ts'
import type { Envelope } from '../handler/envelope.ts'
import { roundFrom } from '../old-formats/hashed-id.ts'
import { eventOf, type ForeignEvent, unwrapBody } from './formats.ts'
import type { SqsAttribute, SqsRecord } from './queue.ts'

/** One message of a batch. */
export type Message = {
  /** The id in the ledger and in the log. It is that of the event, or else the SQS message id. */
  readonly id: string
  readonly messageId: string
  readonly receiptHandle: string
  /** The original text. A dead letter has the same one. */
  readonly body: string
  readonly attributes: Readonly<Record<string, SqsAttribute>>
  readonly queueArn: string
  /** Messages of one group are handled in order. On a standard queue only copies of one event share a group. */
  readonly group: string
  /** The group id of its copy in the dead-letter queue. */
  readonly groupId: string
  /** How often it was delivered. Each wait that uses up no attempt is longer than the last one. */
  readonly receiveCount: number
  /** When it was sent to this queue, ms since 1970. */
  readonly sentAt: number
  /** The round of the event: 0, or a time in ms since 1970 after a redrive or replay. */
  readonly round: number
  /** Only for a replay or a redriven dead letter: the handlers that get it. */
  readonly rerun?: Rerun
  /** An event, or the reason why there is none. Then the message becomes a dead letter with this reason. */
  readonly content: DecodedBody
  readonly envelope: Envelope
  /** Only if `decode` has made the event: calls it once more. */
  readonly decodeAgain?: () => DecodedBody
  /** A number has become text, and `largeNumbers` is not set. */
  readonly hasNumberAsText?: true
}

export type { ForeignEvent }

/**
 * Reads a message in a format of your own. `body` is its text. For an SNS notification, it is the text that was
 * published. `record` is the whole message from SQS.
 *
 * Return undefined for a message that you do not know: the consumer then reads it if it can. If you throw, the message
 * becomes a dead letter with your error. Only a `SyntaxError` for a text from SNS that is not JSON counts as undefined.
 */
export type Decode = (body: string, record: SqsRecord) => ForeignEvent | undefined

/** How a consumer reads its messages. */
export type ReadingOptions = {
  /**
   * Reads messages in a format of your own. CloudEvents, EventBridge events, and notifications of SNS and S3 need none.
   * Default: none.
   */
  readonly decode?: Decode
  /** Asks `decode` about every message, also about CloudEvents and EventBridge events. Default: false. */
  readonly decodeFirst?: boolean
  /**
   * What a handler gets for a number that JavaScript would round, such as a 64-bit id: its digits as a `'string'`, a
   * `'bigint'`, or with `'round'` the nearest number. Default: `'string'`, with one warning in each process.
   */
  readonly largeNumbers?: LargeNumbers
}

/** Throws `INVALID_SETTING` for a wrong option. */
export function checkReading({ decode, decodeFirst, largeNumbers }: ReadingOptions): void {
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
      // `decode` has read the numbers itself.
      numbers.gaveText = false
      decodeAgain = () => readMessage(record, reading).content
      return eventOf(event)
    } catch (error) {
      // Any text can be published to a topic, but most `decode` functions begin with `JSON.parse`.
      if (isPlain && errorName(error) === 'SyntaxError') return undefined
      return { ok: false, reason: `decode failed: ${thrownReason(error)}` }
    }
  }
  const { content: opened, ...wrappers } =
    rerun === undefined || isValidRerun(rerun)
      ? unwrapBody(body, { decode: decodeOwn, decodeFirst, largeNumbers: numbers.reading })
      : { content: BAD_RERUN }
  const sentAt = Number(record?.attributes?.SentTimestamp) || 0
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
    receiveCount: Math.max(1, Number(record?.attributes?.ApproximateReceiveCount) || 1),
    sentAt,
    round: roundFrom(content.ok ? content.event.life : undefined, rerun?.round ?? 0),
    content,
    envelope: { sqs: record, ...wrappers },
    ...omitUndefined({ rerun, decodeAgain }),
    ...(numbers.gaveText && { hasNumberAsText: true }),
  }
}

function refusePromise(promise: Promise<unknown>): DecodedBody {
  // Its rejection must not end the process.
  promise.catch(() => {})
  return { ok: false, reason: 'decode returned a promise; it must not be async' }
}

/** The times of a bus and of a topic are part of the body, so a redrive does not change them. */
function firstSent({ eventBridge, sns }: Omit<Envelope, 'sqs'>, sentAt: number): number {
  return parseTime(eventBridge?.time ?? sns?.Timestamp)?.at ?? sentAt
}

/** A dead letter keeps its id, even if the event of another source that had the usual one has expired. */
function ledgerId(event: Event, rerun: Rerun | undefined): string {
  return rerun?.id !== undefined && rerun.id === sourcedId(event) ? rerun.id : uniqueId(event)
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : ''
}

/**
 * Returns the attributes that SQS accepts again. A strange attribute must not keep the message out of the dead-letter
 * queue.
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

/** The event in the body of a message, as a consumer without options reads it. */
export function readContent(body: string): DecodedBody {
  return unwrapBody(body).content
}
