import {
  SendMessageBatchCommand,
  type SendMessageBatchCommandOutput,
  type SendMessageBatchRequestEntry,
  type SQSClient,
} from '@aws-sdk/client-sqs'
import { errorName, propertyOf } from '../../base/errors.ts'
import { checkClient, checkOptions, checkQueueUrl, invalidSetting, isFifo, omitUndefined } from '../../base/options.ts'
import { RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { sha256 } from '../../event/event.ts'
import { isName } from '../../event/validate.ts'
import {
  checkDestinationName,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendTogether,
  sendUnlessFaulty,
} from '../destinations.ts'
import { dataBody, faultOfData } from './sqs-data-body.ts'

/** The maximum total size of the messages in one `SendMessageBatch` request: 1 MiB, including attributes. */
const MAX_REQUEST_BYTES = 1_048_576
const MAX_REQUEST_ENTRIES = 10

/** The message attribute that has the rest of the event, if the body has only its data. */
const EVENT_ATTRIBUTE = 'outbox-event'

type Entry = Omit<SendMessageBatchRequestEntry, 'Id'>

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
}

const OPTIONS = { client: true, queueUrl: true, name: true, body: true } satisfies Record<
  keyof SqsPublisherOptions,
  true
>

/**
 * Sends events to an SQS queue. A FIFO queue keeps each group in order. A standard queue does not, but uses SQS fair
 * queuing so that a busy group does not delay other groups.
 *
 * @example
 * import { SQSClient } from '@aws-sdk/client-sqs'
 * import { createSqsPublisher } from 'dynamodb-outbox/relay'
 *
 * const queueUrl = 'https://sqs.us-east-1.amazonaws.com/111111111111/shipping.fifo'
 * export const route = { source: 'shop', to: createSqsPublisher({ client: new SQSClient(), queueUrl }) }
 */
export function createSqsPublisher(options: SqsPublisherOptions): Publisher {
  checkOptions('createSqsPublisher', options, OPTIONS)
  const { client, queueUrl, body = 'event' } = options
  checkClient('client', client, 'SQS')
  checkQueueUrl('queueUrl', queueUrl)
  const { name = queueUrl.slice(queueUrl.lastIndexOf('/') + 1) } = options
  checkDestinationName('name', name)
  if (body !== 'event' && body !== 'data') throw invalidSetting('body', 'must be "event" or "data"')
  return {
    name,
    queueUrl,
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: MAX_REQUEST_BYTES,
    sizeOf: (message) => entryBytes(contentOf(message, body)),
    publish: async (messages, abortSignal) => {
      const send = async (some: readonly Entry[]): Promise<PublishOutcome[]> => {
        // Use the index as the batch entry id, because some event ids are not valid entry ids in SQS.
        const Entries = some.map((entry, index) => ({ Id: String(index), ...entry }))
        const command = new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries })
        const answer = await client.send(command, omitUndefined({ abortSignal }))
        return some.map((_, index) => entryOutcome(answer, index))
      }
      const entries = messages.map((message) => ({ ...contentOf(message, body), ...idsOf(message, isFifo(queueUrl)) }))
      const requests = { send, isAboutOneEntry, judge: requestOutcome }
      if (body === 'event') return sendTogether(entries, requests)
      return sendUnlessFaulty(entries, ({ MessageBody }) => faultOfData(MessageBody), requests)
    },
  }
}

/** The size of a message in bytes, as SQS counts it: its body, and the name, type and value of each attribute. */
function entryBytes({ MessageBody = '', MessageAttributes = {} }: Entry): number {
  const attributes = Object.entries(MessageAttributes).map(([name, value]) => name + value.DataType + value.StringValue)
  return Buffer.byteLength(MessageBody) + Buffer.byteLength(attributes.join(''))
}

/** Returns the body and the attributes of a message. A row that is not a CloudEvent is sent unchanged. */
function contentOf({ body, rerun }: OutgoingMessage, format: 'event' | 'data'): Entry {
  const parts = format === 'data' ? dataBody(body) : undefined
  const MessageBody = parts === undefined ? body : parts.data
  if (parts === undefined && rerun === undefined) return { MessageBody }
  const texts = Object.entries(omitUndefined({ [RERUN_ATTRIBUTE]: rerun, [EVENT_ATTRIBUTE]: parts?.attributes }))
  const attributes = texts.map(([name, StringValue]) => [name, { DataType: 'String', StringValue }])
  return { MessageBody, MessageAttributes: Object.fromEntries(attributes) }
}

/**
 * Returns the group and deduplication ids of a message. A FIFO queue orders messages by `MessageGroupId`. A standard
 * queue uses it only as the tenant id for fair queuing, where a separate tenant for each event would be useless. So on
 * a standard queue, an ungrouped event gets its source as `MessageGroupId`, instead of its id.
 */
function idsOf(message: OutgoingMessage, isOrdered: boolean): Pick<Entry, 'MessageGroupId' | 'MessageDeduplicationId'> {
  const { groupId, deduplicationId, source = '' } = message
  if (isOrdered) return { MessageGroupId: groupId, MessageDeduplicationId: deduplicationId }
  const group = deduplicationId.startsWith(groupId) ? source : groupId
  if (/^[!-~]{1,128}$/.test(group)) return { MessageGroupId: group }
  // SQS rejects a `MessageGroupId` that has spaces or is too long, so hash it. Omit it if there is no valid source,
  // which can happen if another program wrote the row.
  return isName(group, 'source') ? { MessageGroupId: `h-${sha256(group)}` } : {}
}

/**
 * Returns one entry's outcome from a successful `SendMessageBatch` response. An entry that is in neither `Failed` nor
 * `Successful` counts as failed.
 */
function entryOutcome(answer: SendMessageBatchCommandOutput, index: number): PublishOutcome {
  const id = String(index)
  const failed = answer.Failed?.find((entry) => entry.Id === id)
  if (failed !== undefined) return classifyFailure(failed.Code ?? 'unknown', failed.Message ?? '')
  const sent = answer.Successful?.some((entry) => entry.Id === id) ?? false
  return sent ? { status: 'accepted' } : { status: 'failed', reason: 'the entry is missing in the answer' }
}

/** Returns the outcome of an entry whose whole request failed with this error. */
function requestOutcome(error: unknown): PublishOutcome {
  const message = propertyOf(error, 'message')
  return classifyFailure(errorName(error), typeof message === 'string' ? message : '')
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
  return ENTRY_ERRORS.has(plainCode(errorName(error)))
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
function classifyFailure(name: string, message: string): PublishOutcome {
  const code = plainCode(name)
  const content = code === 'InvalidMessageContents' || code === 'BatchRequestTooLong'
  const tooLong = (code === 'InvalidParameterValue' || code === 'ValidationError') && TOO_LONG.test(message)
  if (content || tooLong) return { status: 'refused', reason: message === '' ? code : `${code}: ${message}` }
  return { status: 'failed', reason: code }
}

/**
 * Shortens the names of errors: `AWS.SimpleQueueService.BatchRequestTooLong` becomes `BatchRequestTooLong`, and
 * `InvalidParameterValueException` becomes `InvalidParameterValue`.
 */
function plainCode(code: string): string {
  return code.slice(Math.max(code.lastIndexOf('.'), code.lastIndexOf('#')) + 1).replace(/Exception$/, '')
}
