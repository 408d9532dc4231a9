import { SendMessageBatchCommand, type SendMessageBatchRequestEntry, type SQSClient } from '@aws-sdk/client-sqs'
import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { checkClient, checkOptions } from '../../base/options.ts'
import { checkQueueUrl, isFifo } from '../../base/queue-urls.ts'
import {
  type AttributeMapping,
  checkEventOrData,
  EVENT_ATTRIBUTE,
  type MappedAttribute,
  readAttributeMapping,
} from '../../event/attribute-mapping.ts'
import { RERUN_ATTRIBUTE } from '../../event/codec.ts'
import {
  checkDestinationName,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendUnlessFaulty,
} from '../destinations.ts'
import { entryOutcome, plainCode, requestOutcome } from './batch-outcomes.ts'
import { dataBody, FORBIDDEN_CHARACTER } from './data-body.ts'
import { createFieldReader, type MessageAttributes, mapAttributes, messageBytes } from './message-attributes.ts'
import { isRequestTooLarge } from './too-large.ts'

/** The maximum total size of the messages in one `SendMessageBatch` request: 1 MiB, including attributes. */
export const MAX_REQUEST_BYTES = 1_048_576
const MAX_REQUEST_ENTRIES = 10

type Ids = Pick<SendMessageBatchRequestEntry, 'MessageGroupId' | 'MessageDeduplicationId'>

/** The body and the attributes of a message. If it has a `fault`, it must not be sent. */
type Content = {
  readonly MessageBody: string | undefined
  readonly MessageAttributes?: MessageAttributes
  readonly fault: string | undefined
}

export type SqsPublisherOptions = {
  /** An SQS client. */
  readonly client: SQSClient
  /** The URL of the queue. */
  readonly queueUrl: string
  /**
   * The name of this destination, 1–64 characters. Never change it: it is stored with events. Default: the queue's
   * name.
   */
  readonly name?: string
  /**
   * What the message body contains. `'event'`: the whole event. `'data'`: only its data, as JSON, or unchanged if it is
   * a string. Use that for a queue whose consumer does not use this package. Default: `'event'`.
   *
   * With `'data'`, the rest of the event is JSON text in the message attribute `outbox-event`.
   */
  readonly body?: 'event' | 'data'
  /** Up to 8 message attributes, as a mapping or as its JSON text. Default: none. */
  readonly attributes?: AttributeMapping | string
}

const OPTIONS = { client: true, queueUrl: true, name: true, body: true, attributes: true } satisfies Record<
  keyof SqsPublisherOptions,
  true
>

/**
 * Sends events to an SQS queue. A FIFO queue keeps each group in order. A standard queue does not, but uses SQS fair
 * queuing for events with a group, so that a busy group does not delay the others.
 *
 * @example
 * import { SQSClient } from '@aws-sdk/client-sqs'
 * import { createSqsPublisher } from 'dynamodb-outbox/relay'
 *
 * const queueUrl = 'https://sqs.us-east-1.amazonaws.com/111111111111/shipping.fifo'
 * const client = new SQSClient({ maxAttempts: 2 })
 * export const route = { source: 'shop', to: createSqsPublisher({ client, queueUrl }) }
 */
export function createSqsPublisher(options: SqsPublisherOptions): Publisher {
  checkOptions('createSqsPublisher', options, OPTIONS)
  const { client, queueUrl } = options
  checkClient('client', client, 'SQS')
  checkQueueUrl('queueUrl', queueUrl)
  const { name = queueUrl.slice(queueUrl.lastIndexOf('/') + 1) } = options
  checkDestinationName('name', name)
  const contentFor = createContentBuilder(options)
  const entryOf = createSqsEntryBuilder(options, isFifo(queueUrl))

  return {
    name,
    queueUrl,
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: MAX_REQUEST_BYTES,
    sizeOf: (message) => {
      const content = contentFor(message)
      return messageBytes(content.MessageBody, content.MessageAttributes)
    },
    publish: async (messages, abortSignal) => {
      const send = async (some: readonly (Content & Ids)[]): Promise<PublishOutcome[]> => {
        // Use the index as the batch entry id, because some event ids are not valid entry ids in SQS.
        const Entries = some.map(({ fault: _, ...entry }, index) => ({ Id: String(index), ...entry }))
        const command = new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries })
        const answer = await client.send(command, omitUndefined({ abortSignal }))
        return some.map((_, index) => entryOutcome(answer, index, classifyFailure))
      }
      const judge = (error: unknown): PublishOutcome => requestOutcome(error, classifyFailure)

      const entries = messages.map(entryOf)
      return sendUnlessFaulty(entries, ({ fault }) => fault, { send, isAboutOneEntry, judge })
    },
  }
}

type Format = Pick<SqsPublisherOptions, 'body' | 'attributes'>

/** Returns the function that builds a queue's entries. Throws `INVALID_SETTING` for an invalid option. */
export function createSqsEntryBuilder(format: Format, isOrdered: boolean): (message: OutgoingMessage) => Content & Ids {
  const contentFor = createContentBuilder(format)
  return (message) => ({ ...contentFor(message), ...idsOf(message, isOrdered) })
}

function createContentBuilder({ body = 'event', attributes }: Format): (message: OutgoingMessage) => Content {
  checkEventOrData('body', body)
  const mapping = readAttributeMapping('attributes', 'SQS', attributes)
  return (message) => contentOf(message, body, mapping)
}

/** Returns the content of a message. The body of a row that is not a CloudEvent is sent unchanged. */
function contentOf(message: OutgoingMessage, format: 'event' | 'data', mapping: readonly MappedAttribute[]): Content {
  const { body, rerun } = message
  if (format === 'event' && mapping.length === 0 && rerun === undefined) return { MessageBody: body, fault: undefined }

  const parts = format === 'data' ? dataBody(body) : undefined
  const MessageBody = parts === undefined ? body : parts.data
  const { attributes, fault } = mapAttributes(mapping, createFieldReader(message), 'SQS')
  if (rerun !== undefined) attributes[RERUN_ATTRIBUTE] = { DataType: 'String', StringValue: rerun }
  if (parts !== undefined) attributes[EVENT_ATTRIBUTE] = { DataType: 'String', StringValue: parts.attributes }

  return {
    MessageBody,
    ...(Object.keys(attributes).length > 0 && { MessageAttributes: attributes }),
    fault: fault ?? (format === 'data' ? faultOfData(MessageBody) : undefined),
  }
}

/**
 * Returns why SQS can never accept this body, if so. Its own error cannot be relied on: for an empty body, it looks
 * like an outage, which would block the group.
 */
function faultOfData(body: string | undefined): string | undefined {
  if (body === undefined) return 'the data is binary, but the body of an SQS message must be text'
  if (body === '') return 'the data is an empty string, but the body of an SQS message cannot be empty'
  if (!FORBIDDEN_CHARACTER.test(body)) return undefined
  return 'the data is a string with a character that SQS forbids, such as a control character or a lone surrogate'
}

/**
 * Returns the group and deduplication ids of a message. A FIFO queue orders messages by `MessageGroupId`. A standard
 * queue uses it only for fair queuing, which costs extra. So there, an event without a group gets none.
 */
function idsOf({ groupId, deduplicationId }: OutgoingMessage, isOrdered: boolean): Ids {
  if (isOrdered) return { MessageGroupId: groupId, MessageDeduplicationId: deduplicationId }

  // Without a group, `groupId` is the event's id. Only another program's id can look like `source/group` or its hash.
  const hasGroup = /\/|^h-/.test(groupId) && !deduplicationId.startsWith(groupId)
  return hasGroup ? { MessageGroupId: groupId } : {}
}

/** The error codes with which SQS may reject a whole `SendMessageBatch` request because of one bad entry. */
const ENTRY_ERRORS: ReadonlySet<string> = new Set([
  'BatchRequestTooLong',
  'InvalidMessageContents',
  'InvalidParameterValue',
  'InvalidParameterCombination',
  'MissingParameter',
  'ValidationError',
])

/** Whether a single bad entry could have caused this error. If so, the entries are resent one by one to isolate it. */
function isAboutOneEntry(error: unknown): boolean {
  return isRequestTooLarge(error) || ENTRY_ERRORS.has(plainCode(errorName(error)))
}

/**
 * Matches SQS's error message when a message exceeds the size limit of SQS or of the queue. There is no specific error
 * code for that.
 */
const TOO_LONG = /must be shorter than|cannot be longer than|too long/i

/**
 * Classifies an SQS error as permanent (`refused`) or retryable (`failed`). Only forbidden characters and oversized
 * messages are permanent. Every other error is treated as an outage: a missing queue, a missing permission, invalid
 * keys, throttling, and unknown codes. SQS's flag `SenderFault` is not used, because it is also true for fixable
 * problems such as a revoked permission or a disabled KMS key.
 */
function classifyFailure(code: string, message: string): PublishOutcome {
  const content = code === 'InvalidMessageContents' || code === 'BatchRequestTooLong'
  const tooLong = (code === 'InvalidParameterValue' || code === 'ValidationError') && TOO_LONG.test(message)
  if (content || tooLong) return { status: 'refused', reason: message === '' ? code : `${code}: ${message}` }
  return { status: 'failed', reason: code }
}
