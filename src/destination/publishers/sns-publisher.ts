import { PublishBatchCommand, SNSClient } from '@aws-sdk/client-sns'
import { clientSettings } from '../../aws/client-settings.ts'
import { readTopicArn } from '../../aws/topic-arn.ts'
import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { checkClient, checkOptions } from '../../base/options.ts'
import { isFifo } from '../../base/queue-urls.ts'
import type { AttributeMapping } from '../../event/attribute-mapping.ts'
import {
  checkDestinationName,
  FIFO_RESOURCE,
  type OutgoingMessage,
  type Publisher,
  type PublishOutcome,
  sendUnlessFaulty,
} from '../destinations.ts'
import { entryOutcome, plainCode, requestOutcome } from './batch-outcomes.ts'
import { createSnsEntryBuilder, DEFAULT_TOPIC_BYTES, type SnsEntry } from './sns-entry.ts'
import { isRequestTooLarge } from './too-large.ts'

export type { OutgoingMessage, Publisher, PublishOutcome }

const MAX_REQUEST_ENTRIES = 10

export type SnsPublisherOptions = {
  /** The ARN of the topic. The function needs `sns:Publish` on it. */
  readonly topicArn: string
  /** An SNS client for the Region of the topic. Default: a new one. */
  readonly client?: SNSClient
  /**
   * The name of this destination, 1–64 characters. Never change it: it is stored with events. Default: the topic's
   * name.
   */
  readonly name?: string
  /**
   * What the message contains. `'event'`: the whole event. `'data'`: only its data, as JSON, or unchanged if it is a
   * string. Use that if no subscriber uses this package. Default: `'event'`.
   */
  readonly body?: 'event' | 'data'
  /** The field of the event that becomes the `Subject`, such as `headers.title`. Default: no subject. */
  readonly subject?: string
  /** Up to 10 message attributes, as a mapping or as its JSON text. Default: none. */
  readonly attributes?: AttributeMapping | string
}

const OPTIONS = {
  topicArn: true,
  client: true,
  name: true,
  body: true,
  subject: true,
  attributes: true,
} satisfies Record<keyof SnsPublisherOptions, true>

/**
 * Sends events to an SNS topic. A FIFO topic keeps each group in order, and a standard topic does not.
 *
 * @example
 * import { createSnsPublisher } from 'dynamodb-outbox/sns'
 *
 * const topicArn = 'arn:aws:sns:us-east-1:111111111111:orders'
 * export const route = { source: 'shop', to: createSnsPublisher({ topicArn, attributes: { event: 'type' } }) }
 */
export function createSnsPublisher(options: SnsPublisherOptions): Publisher {
  checkOptions('createSnsPublisher', options, OPTIONS)
  const { topicArn } = options
  const { region, topicName } = readTopicArn('topicArn', topicArn)
  const { name = topicName, client = new SNSClient({ ...clientSettings(), region }) } = options
  checkClient('client', client, 'SNS')
  checkDestinationName('name', name)
  const prepare = createSnsEntryBuilder(options, isFifo(topicArn))

  return {
    name,
    ...(isFifo(topicArn) && { [FIFO_RESOURCE]: topicArn }),
    maxEntries: MAX_REQUEST_ENTRIES,
    maxBytes: DEFAULT_TOPIC_BYTES,
    sizeOf: (message) => prepare(message).bytes,
    publish: async (messages, abortSignal) => {
      const send = async (some: readonly SnsEntry[]): Promise<PublishOutcome[]> => {
        const entries = some.map(({ entry }, index) => ({ Id: String(index), ...entry }))
        const command = new PublishBatchCommand({ TopicArn: topicArn, PublishBatchRequestEntries: entries })
        const answer = await client.send(command, omitUndefined({ abortSignal }))
        return some.map((_, index) => entryOutcome(answer, index, classifyFailure))
      }
      const judge = (error: unknown): PublishOutcome => requestOutcome(error, classifyFailure)

      const prepared = messages.map(prepare)
      return sendUnlessFaulty(prepared, ({ fault }) => fault, { send, isAboutOneEntry, judge })
    },
  }
}

/** The error for an invalid attribute. SNS uses the first name, and the SDK the second. */
const INVALID_VALUE: readonly string[] = ['ParameterValueInvalid', 'InvalidParameterValue']

/** Whether a single bad entry could have caused this error. If so, the entries are resent one by one to isolate it. */
function isAboutOneEntry(error: unknown): boolean {
  if (isRequestTooLarge(error)) return true
  return ['BatchRequestTooLong', 'InvalidParameter', ...INVALID_VALUE].includes(plainCode(errorName(error)))
}

/**
 * Only the size and the content of a message are permanent errors. `InvalidParameter` can also mean a wrong topic, so
 * its message decides. That message is never passed on, because it can quote a value.
 */
function classifyFailure(code: string, message: string): PublishOutcome {
  const says = (pattern: RegExp): boolean => code === 'InvalidParameter' && pattern.test(message)
  const refused = (why: string): PublishOutcome => ({ status: 'refused', reason: `${code}: ${why}` })

  if (code === 'BatchRequestTooLong' || says(/message too long/i))
    return refused("the event and its attributes exceed the topic's MaximumMessageSize, which is 256 KiB by default")
  if (INVALID_VALUE.includes(code) || says(/message attribute|parameter: MessageAttributes\b/i))
    return refused('SNS rejects a message attribute')
  if (says(/parameter: Subject\b/i)) return refused('SNS rejects the subject')
  if (says(/empty message|parameter: Message\b/i)) return refused('SNS rejects the message body')
  return { status: 'failed', reason: code }
}
