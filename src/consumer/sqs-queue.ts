import {
  type BatchResultErrorEntry,
  ChangeMessageVisibilityBatchCommand,
  DeleteMessageBatchCommand,
  GetQueueAttributesCommand,
  SendMessageCommand,
  type SQSClient,
} from '@aws-sdk/client-sqs'
import { createSqsClient } from '../aws/sqs-client.ts'
import { errorName } from '../base/errors.ts'
import { checkClient, checkOptions } from '../base/options.ts'
import { checkQueuePair, checkQueueUrl, isFifo } from '../base/queue-urls.ts'
import { withVariable } from '../deployment/first-use.ts'
import { VARIABLES } from '../deployment/settings.ts'
import { toAttributes } from '../message/attributes.ts'
import type { ConsumerQueue, DeadLetterCopy, DeadLetterOutcome, VisibilityOutcome } from './queue.ts'

export type SqsQueueOptions = {
  /**
   * An SQS client. Give it a request timeout, or an unanswered request blocks its batch. Default: a new client with a
   * request timeout.
   */
  readonly client?: SQSClient
  /**
   * The URL of the dead-letter queue. It must be FIFO if the queue is. Default: the environment variable
   * `DEAD_LETTER_QUEUE_URL`, which the constructs set.
   */
  readonly deadLetterQueueUrl?: string
  /** The URL of the queue. Default: derived from each record's `eventSourceARN`. */
  readonly queueUrl?: string
}

const OPTIONS = { client: true, deadLetterQueueUrl: true, queueUrl: true } satisfies Record<keyof SqsQueueOptions, true>
const DEAD_LETTERS = {
  option: 'deadLetterQueueUrl',
  variable: VARIABLES.deadLetterQueueUrl,
  example: 'https://sqs.invalid/0/dead-letters',
}

/** A command hides the messages that it reads, so those in flight count too. */
const COUNTS = ['ApproximateNumberOfMessages', 'ApproximateNumberOfMessagesNotVisible'] as const

type BatchInput<Entry> = { readonly QueueUrl: string; readonly Entries: (Entry & { readonly Id: string })[] }

/** Connects a consumer to its SQS queue and its dead-letter queue. */
export function createSqsQueue(given: SqsQueueOptions = {}): ConsumerQueue {
  const options = checkOptions('createSqsQueue', given, OPTIONS)
  const { deadLetterQueueUrl, queueUrl } = options
  if (deadLetterQueueUrl == null) {
    const missing = { ...DEAD_LETTERS, example: DEAD_LETTERS.example + (isFifo(String(queueUrl)) ? '.fifo' : '') }
    return withVariable(missing, (url) => createSqsQueue({ ...options, deadLetterQueueUrl: url }))
  }

  const { client = createSqsClient() } = options
  checkClient('client', client, 'SQS')
  if (queueUrl !== undefined) checkQueuePair({ queueUrl, deadLetterQueueUrl })
  checkQueueUrl('deadLetterQueueUrl', deadLetterQueueUrl)

  const urlOf = (queueArn: string): string => queueUrl ?? queueUrlFromArn(deadLetterQueueUrl, queueArn)

  const change = async <Entry>(
    queueArn: string,
    entries: readonly Entry[],
    send: (input: BatchInput<Entry>) => Promise<{ readonly Failed: BatchResultErrorEntry[] | undefined }>,
  ): Promise<readonly VisibilityOutcome[]> => {
    if (entries.length === 0) return []

    // Use the index as the entry id, because SQS restricts the format of batch entry ids.
    const Entries = entries.map((entry, n) => ({ Id: String(n), ...entry }))
    try {
      // A mocked client may resolve to undefined.
      const { Failed = [] } = (await send({ QueueUrl: urlOf(queueArn), Entries })) ?? {}
      const failed = new Map(Failed.map((entry) => [entry.Id, entry]))
      return entries.map((_, n) => outcomeOf(failed.get(String(n))))
    } catch {
      // Do not report the receipt handles as invalid (`lost`). After an outage or a permission error, they may still be
      // valid.
      return entries.map(() => 'failed')
    }
  }

  const sendTo = async (QueueUrl: string, message: DeadLetterCopy, trace?: string): Promise<DeadLetterOutcome> => {
    const { body, groupId, deduplicationId, attributes } = message
    try {
      await client.send(
        new SendMessageCommand({
          QueueUrl,
          MessageBody: body,
          MessageAttributes: toAttributes(attributes),
          ...(isFifo(QueueUrl) ? { MessageGroupId: groupId, MessageDeduplicationId: deduplicationId } : {}),
          ...(trace && { MessageSystemAttributes: { AWSTraceHeader: { DataType: 'String', StringValue: trace } } }),
        }),
      )
      return { status: 'sent' }
    } catch (error) {
      return { status: 'failed', reason: errorName(error) }
    }
  }

  return {
    urlOf,
    setVisibility: (queueArn, entries) =>
      change(
        queueArn,
        entries.map(({ receiptHandle, seconds }) => ({ ReceiptHandle: receiptHandle, VisibilityTimeout: seconds })),
        (input) => client.send(new ChangeMessageVisibilityBatchCommand(input)),
      ),
    deleteMessages: (queueArn, receiptHandles) =>
      change(
        queueArn,
        receiptHandles.map((ReceiptHandle) => ({ ReceiptHandle })),
        (input) => client.send(new DeleteMessageBatchCommand(input)),
      ),
    deadLetter: (copy) => sendTo(deadLetterQueueUrl, copy),
    hasDeadLetters: async () => {
      try {
        const request = new GetQueueAttributesCommand({ QueueUrl: deadLetterQueueUrl, AttributeNames: [...COUNTS] })
        const { Attributes = {} } = await client.send(request)
        return COUNTS.some((name) => Number(Attributes[name]) > 0)
      } catch {
        return false
      }
    },
    send: (queueArn, message) => sendTo(urlOf(queueArn), message, message.traceHeader),
  }
}

/**
 * Classifies the result of one batch entry. A rejected receipt handle means `lost`: the message was redelivered or
 * deleted. SQS also returns `InvalidParameterValue` if the total visibility timeout would exceed 12 hours, so that code
 * counts as `lost` only if the error message mentions the receipt handle.
 */
function outcomeOf(failed: BatchResultErrorEntry | undefined): VisibilityOutcome {
  if (failed === undefined) return 'changed'
  const { Code = '', Message = '' } = failed
  if (/ReceiptHandleIsInvalid|MessageNotInflight/.test(Code)) return 'lost'
  return /InvalidParameterValue/.test(Code) && /receipt ?handle/i.test(Message) ? 'lost' : 'failed'
}

/**
 * Builds a queue's URL from its ARN and the DLQ's URL. SQS requires a queue and its DLQ to be in the same Region and
 * account, so they share an endpoint, whether it is public, in a VPC or local.
 */
function queueUrlFromArn(deadLetterQueueUrl: string, arn: string): string {
  const [account, name] = arn.split(':').slice(-2)
  return new URL(`../${account}/${name}`, deadLetterQueueUrl).href
}
