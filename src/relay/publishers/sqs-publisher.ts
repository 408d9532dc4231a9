import {
  SendMessageBatchCommand,
  type SendMessageBatchCommandOutput,
  type SendMessageBatchRequestEntry,
  type SQSClient,
} from '@aws-sdk/client-sqs'
import { errorName, propertyOf } from '../../base/errors.ts'
import { checkClient, checkOptions, checkQueueUrl, isFifo, omitUndefined } from '../../base/options.ts'
import { RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { sha256 } from '../../event/event.ts'
import { isName } from '../../event/validate.ts'
import {
  checkDestinationName,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendTogether,
} from '../destinations.ts'

/** The most bytes that all messages of one request may have together: 1 MiB for bodies and attributes. */
const MAX_REQUEST_BYTES = 1_048_576
const MAX_REQUEST_ENTRIES = 10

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
}

const OPTIONS = { client: true, queueUrl: true, name: true } satisfies Record<keyof SqsPublisherOptions, true>

/**
 * Sends events to an SQS queue. A FIFO queue keeps the order of groups. In a standard queue, a busy group does not
 * delay the others.
 */
export function createSqsPublisher(options: SqsPublisherOptions): Publisher {
  checkOptions('createSqsPublisher', options, OPTIONS)
  const { client, queueUrl } = options
  checkClient('client', client, 'SQS')
  checkQueueUrl('queueUrl', queueUrl)
  const { name = queueUrl.slice(queueUrl.lastIndexOf('/') + 1) } = options
  checkDestinationName('name', name)
  return {
    name,
    queueUrl,
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: MAX_REQUEST_BYTES,
    sizeOf: messageBytes,
    publish: (messages, abortSignal) => {
      const send = async (some: readonly OutgoingMessage[]): Promise<PublishOutcome[]> => {
        // Use the index as the entry id. SQS would refuse some event ids here.
        const Entries = some.map((message, index) => ({ Id: String(index), ...createEntry(message, isFifo(queueUrl)) }))
        const command = new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries })
        const answer = await client.send(command, omitUndefined({ abortSignal }))
        return some.map((_, index) => entryOutcome(answer, index))
      }
      return sendTogether(messages, { send, isAboutOneEntry, judge: requestOutcome })
    },
  }
}

/** The size of a message in bytes, as SQS counts it: its body, and the name, type and value of its attribute. */
function messageBytes({ body, rerun }: OutgoingMessage): number {
  const attribute = rerun === undefined ? 0 : Buffer.byteLength(`${RERUN_ATTRIBUTE}String${rerun}`)
  return Buffer.byteLength(body) + attribute
}

/**
 * In a standard queue, the group only says whose event it is, so that SQS can treat all senders fairly. An event without
 * a group would be alone in its own group, so its source is used instead.
 */
function createEntry(message: OutgoingMessage, isOrdered: boolean): Omit<SendMessageBatchRequestEntry, 'Id'> {
  const { body: MessageBody, rerun, groupId, deduplicationId, source = '' } = message
  const attributes = { [RERUN_ATTRIBUTE]: { DataType: 'String', StringValue: rerun } }
  const entry = rerun === undefined ? { MessageBody } : { MessageBody, MessageAttributes: attributes }
  if (isOrdered) return { ...entry, MessageGroupId: groupId, MessageDeduplicationId: deduplicationId }
  const group = deduplicationId.startsWith(groupId) ? source : groupId
  if (/^[!-~]{1,128}$/.test(group)) return { ...entry, MessageGroupId: group }
  // SQS refuses spaces and long names here. A row of another program may have no source.
  return isName(group, 'source') ? { ...entry, MessageGroupId: `h-${sha256(group)}` } : entry
}

/** What a 200 answer says about one entry. An entry in neither list counts as not sent. */
function entryOutcome(answer: SendMessageBatchCommandOutput, index: number): PublishOutcome {
  const id = String(index)
  const failed = answer.Failed?.find((entry) => entry.Id === id)
  if (failed !== undefined) return classifyFailure(failed.Code ?? 'unknown', failed.Message ?? '')
  const sent = answer.Successful?.some((entry) => entry.Id === id) ?? false
  return sent ? { status: 'accepted' } : { status: 'failed', reason: 'the entry is missing in the answer' }
}

/** Judges an entry by the error of its request. */
function requestOutcome(error: unknown): PublishOutcome {
  const message = propertyOf(error, 'message')
  return classifyFailure(errorName(error), typeof message === 'string' ? message : '')
}

/** Errors of a whole request that one of its entries may have caused. */
const ENTRY_ERRORS: ReadonlySet<string> = new Set([
  'BatchRequestTooLong',
  'InvalidMessageContents',
  'InvalidParameterValue',
  'InvalidParameterCombination',
  'MissingParameter',
  'ValidationError',
])

/** Whether to send the entries one by one, so that only the bad one is refused. */
function isAboutOneEntry(error: unknown): boolean {
  return ENTRY_ERRORS.has(plainCode(errorName(error)))
}

/** What SQS says if a message is too long for SQS or for this queue. There is no error code for it. */
const TOO_LONG = /must be shorter than|cannot be longer than|too long/i

/**
 * SQS never accepts forbidden characters, or a message that is too long. Every other error counts as an outage: a
 * missing queue, a missing permission, wrong keys, throttling, and unknown codes. `SenderFault` does not help, because
 * it is also true for a revoked permission or a disabled key.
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
