import {
  type BatchResultErrorEntry,
  ChangeMessageVisibilityBatchCommand,
  DeleteMessageBatchCommand,
  type MessageAttributeValue,
  SendMessageCommand,
  type SQSClient,
} from '@aws-sdk/client-sqs'
import { createSqsClient } from '../aws/sqs-client.ts'
import { errorName } from '../base/errors.ts'
import { checkClient, checkOptions, checkQueuePair, checkQueueUrl, isFifo } from '../base/options.ts'
import { withVariable } from '../deployment/first-use.ts'
import { VARIABLES } from '../deployment/settings.ts'
import type { ConsumerQueue, SqsAttribute, VisibilityOutcome } from './queue.ts'

export type SqsQueueOptions = {
  /** An SQS client. Default: a new one. */
  readonly client?: SQSClient
  /**
   * The URL of the dead-letter queue. It must be FIFO if the queue is. Default: the environment variable
   * `DEAD_LETTER_QUEUE_URL`, which the constructs set.
   */
  readonly deadLetterQueueUrl?: string
  /** The URL of the queue. Default: each message names its queue. */
  readonly queueUrl?: string
}

const OPTIONS = { client: true, deadLetterQueueUrl: true, queueUrl: true } satisfies Record<keyof SqsQueueOptions, true>
const DEAD_LETTERS = {
  option: 'deadLetterQueueUrl',
  variable: VARIABLES.deadLetterQueueUrl,
  example: 'https://sqs.invalid/0/dead-letters',
}

type BatchInput<Entry> = { readonly QueueUrl: string; readonly Entries: (Entry & { readonly Id: string })[] }

/** Connects a consumer to its SQS queue and its dead-letter queue. */
export function createSqsQueue(options: SqsQueueOptions = {}): ConsumerQueue {
  checkOptions('createSqsQueue', options, OPTIONS)
  const { deadLetterQueueUrl, queueUrl } = options
  if (deadLetterQueueUrl == null) {
    const missing = { ...DEAD_LETTERS, example: DEAD_LETTERS.example + (isFifo(String(queueUrl)) ? '.fifo' : '') }
    return withVariable(missing, (url) => createSqsQueue({ ...options, deadLetterQueueUrl: url }))
  }
  const { client = createSqsClient() } = options
  checkClient('client', client, 'SQS')
  if (queueUrl !== undefined) checkQueuePair({ queueUrl, deadLetterQueueUrl })
  return openQueue(client, deadLetterQueueUrl, queueUrl)
}

/** Like `createSqsQueue()`. A consumer that uses it has no code for the options in its bundle. */
export function defaultQueue(): ConsumerQueue {
  return withVariable(DEAD_LETTERS, (url) => openQueue(createSqsClient(), url))
}

function openQueue(client: SQSClient, deadLetterQueueUrl: string, queueUrl?: string): ConsumerQueue {
  checkQueueUrl('deadLetterQueueUrl', deadLetterQueueUrl)
  const fifo = isFifo(deadLetterQueueUrl)

  const urlOf = (queueArn: string): string => queueUrl ?? queueUrlFromArn(deadLetterQueueUrl, queueArn)
  const change = async <Entry>(
    queueArn: string,
    entries: readonly Entry[],
    send: (input: BatchInput<Entry>) => Promise<{ readonly Failed: BatchResultErrorEntry[] | undefined }>,
  ): Promise<readonly VisibilityOutcome[]> => {
    if (entries.length === 0) return []
    // Use the index as the entry id. SQS would refuse some other ids here.
    const Entries = entries.map((entry, n) => ({ Id: String(n), ...entry }))
    try {
      // A mocked client may answer with nothing.
      const { Failed = [] } = (await send({ QueueUrl: urlOf(queueArn), Entries })) ?? {}
      const failed = new Map(Failed.map((entry) => [entry.Id, entry]))
      return entries.map((_, n) => outcomeOf(failed.get(String(n))))
    } catch {
      // An outage or a missing permission does not mean that the messages are lost.
      return entries.map(() => 'failed')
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
    deadLetter: async ({ body, groupId, deduplicationId, attributes }) => {
      try {
        await client.send(
          new SendMessageCommand({
            QueueUrl: deadLetterQueueUrl,
            MessageBody: body,
            MessageAttributes: toAttributes(attributes),
            ...(fifo ? { MessageGroupId: groupId, MessageDeduplicationId: deduplicationId } : {}),
          }),
        )
        return { status: 'sent' }
      } catch (error) {
        return { status: 'failed', reason: errorName(error) }
      }
    },
  }
}

/**
 * If SQS refuses a receipt handle, the message was received again or is gone. SQS also answers `InvalidParameterValue`
 * if a message would be hidden for more than 12 hours in total. So the text must mention the receipt handle.
 */
function outcomeOf(failed: BatchResultErrorEntry | undefined): VisibilityOutcome {
  if (failed === undefined) return 'changed'
  const { Code = '', Message = '' } = failed
  if (/ReceiptHandleIsInvalid|MessageNotInflight/.test(Code)) return 'lost'
  return /InvalidParameterValue/.test(Code) && /receipt ?handle/i.test(Message) ? 'lost' : 'failed'
}

/** Converts attributes from the form that Lambda uses to the form that SQS accepts. */
export function toAttributes(
  attributes: Readonly<Record<string, SqsAttribute>>,
): Record<string, MessageAttributeValue> {
  return Object.fromEntries(
    Object.entries(attributes).map(([name, { dataType, stringValue, binaryValue }]) => [
      name,
      binaryValue === undefined || binaryValue === ''
        ? { DataType: dataType, StringValue: stringValue }
        : { DataType: dataType, BinaryValue: Buffer.from(binaryValue, 'base64') },
    ]),
  )
}

/**
 * Returns the URL of the queue with this ARN. SQS needs the queue and its dead-letter queue in one Region and account.
 * So they also have the same endpoint: that of AWS, of a VPC or of a test.
 */
function queueUrlFromArn(deadLetterQueueUrl: string, arn: string): string {
  const [account, name] = arn.split(':').slice(-2)
  return new URL(`../${account}/${name}`, deadLetterQueueUrl).href
}
