import {
  ChangeMessageVisibilityBatchCommand,
  DeleteMessageBatchCommand,
  GetQueueAttributesCommand,
  type Message,
  ReceiveMessageCommand,
  SendMessageBatchCommand,
  type SQSClient,
} from '@aws-sdk/client-sqs'
import { chunksOf } from '../../base/chunks.ts'
import { type Clock, systemClock } from '../../base/clock.ts'
import { errorName } from '../../base/errors.ts'
import { isFifo } from '../../base/options.ts'
import type { OutboxSystem } from '../system.ts'

/** A queue and its dead-letter queue, both FIFO or both standard. */
export type DeadLetterQueue = {
  readonly client: SQSClient
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
}

/** How long others cannot receive a message if this process crashes, in seconds. */
const HOLD_SECONDS = 120
const MAX_ENTRIES = 10

/** Receives up to ten messages of the dead-letter queue. Nobody else can receive them for 120 s. */
export async function receive({ client, deadLetterQueueUrl }: DeadLetterQueue): Promise<readonly Message[]> {
  const { Messages = [] } = await client.send(
    new ReceiveMessageCommand({
      QueueUrl: deadLetterQueueUrl,
      MaxNumberOfMessages: MAX_ENTRIES,
      VisibilityTimeout: HOLD_SECONDS,
      // A long poll asks all servers of SQS. A short poll can return nothing although there are messages.
      WaitTimeSeconds: 1,
      MessageSystemAttributeNames: [
        'MessageGroupId',
        'MessageDeduplicationId',
        'SentTimestamp',
        'ApproximateFirstReceiveTimestamp',
      ],
      MessageAttributeNames: ['All'],
    }),
  )
  return Messages
}

/** Counts all messages in the dead-letter queue, approximately. Undefined if that fails. */
export async function countMessages({ client, deadLetterQueueUrl }: DeadLetterQueue): Promise<number | undefined> {
  const { visible, inFlight, unread } = await readQueueDepth(client, deadLetterQueueUrl)
  return unread === undefined ? visible + inFlight : undefined
}

/** Sends one request. Returns the messages that the queue has accepted. */
export async function send(
  { client, queueUrl }: DeadLetterQueue,
  messages: readonly Message[],
): Promise<readonly Message[]> {
  if (messages.length === 0) return []
  const fifo = isFifo(queueUrl)
  const Entries = messages.map(({ Body, MessageAttributes, Attributes }, index) => ({
    Id: String(index),
    MessageBody: Body,
    MessageAttributes,
    MessageGroupId: Attributes?.MessageGroupId,
    // A standard queue can have groups, but no deduplication ids.
    MessageDeduplicationId: fifo ? Attributes?.MessageDeduplicationId : undefined,
  }))
  const { Successful = [] } = await client.send(new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries }))
  return listed(messages, Successful)
}

/** Sends one request. Returns the messages that were deleted. */
export async function remove(
  { client, deadLetterQueueUrl }: DeadLetterQueue,
  messages: readonly Message[],
): Promise<readonly Message[]> {
  if (messages.length === 0) return []
  const Entries = messages.map(({ ReceiptHandle }, n) => ({ Id: String(n), ReceiptHandle }))
  const { Successful = [] } = await client.send(
    new DeleteMessageBatchCommand({ QueueUrl: deadLetterQueueUrl, Entries }),
  )
  return listed(messages, Successful)
}

function listed(messages: readonly Message[], entries: readonly { readonly Id?: string | undefined }[]): Message[] {
  const ids = new Set(entries.map(({ Id }) => Id))
  return messages.filter((_, n) => ids.has(String(n)))
}

/**
 * Lets others receive these messages at once. Never throws: after a failure, they become visible later by themselves.
 */
export async function release(
  { client, deadLetterQueueUrl }: DeadLetterQueue,
  receiptHandles: readonly string[],
): Promise<void> {
  for (const page of chunksOf(receiptHandles, MAX_ENTRIES)) {
    const Entries = page.map((ReceiptHandle, n) => ({ Id: String(n), ReceiptHandle, VisibilityTimeout: 0 }))
    await client
      .send(new ChangeMessageVisibilityBatchCommand({ QueueUrl: deadLetterQueueUrl, Entries }))
      .catch(() => {})
  }
}

/** The number of messages in a queue, as SQS counts them approximately. */
export type QueueDepth = {
  readonly queueUrl: string
  readonly visible: number
  /** Received, but not deleted yet. */
  readonly inFlight: number
  /** The error name if the queue could not be read. Then the numbers are 0. */
  readonly unread?: string
}

/** Never throws, so that you still see the other queues if one is missing or forbidden. */
export async function readQueueDepth(client: SQSClient, queueUrl: string): Promise<QueueDepth> {
  try {
    const { Attributes = {} } = await client.send(
      new GetQueueAttributesCommand({
        QueueUrl: queueUrl,
        AttributeNames: ['ApproximateNumberOfMessages', 'ApproximateNumberOfMessagesNotVisible'],
      }),
    )
    const { ApproximateNumberOfMessages: visible, ApproximateNumberOfMessagesNotVisible: inFlight } = Attributes
    return { queueUrl, visible: Number(visible ?? 0), inFlight: Number(inFlight ?? 0) }
  } catch (error) {
    return { queueUrl, visible: 0, inFlight: 0, unread: errorName(error) }
  }
}

/**
 * Checks a dead-letter queue whose count is 0, because the counts of SQS can be a minute old. Returns how many messages
 * it saw, at most ten. They stay visible to others. Throws errors of the AWS SDK unchanged.
 */
export async function peek(client: SQSClient, QueueUrl: string, clock: Clock): Promise<number> {
  // Only a long poll asks all servers of SQS. A local queue has one, and the clock of a test may never end the wait.
  const WaitTimeSeconds = QueueUrl.startsWith('https:') && clock === systemClock ? 1 : 0
  const { Messages = [] } = await client.send(
    new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: MAX_ENTRIES, VisibilityTimeout: 0, WaitTimeSeconds }),
  )
  return new Set(Messages.map(({ MessageId }) => MessageId)).size
}

/** How long a queue keeps a message, and hides one that was received, in ms. */
export type QueueTimes = { readonly retentionMs: number; readonly visibilityMs: number }

export const LONGEST_RETENTION_MS = 14 * 86_400_000

/** Undefined if the queue cannot be read. */
export async function readQueueTimes(client: SQSClient, QueueUrl: string): Promise<QueueTimes | undefined> {
  const command = new GetQueueAttributesCommand({
    QueueUrl,
    AttributeNames: ['MessageRetentionPeriod', 'VisibilityTimeout'],
  })
  const { MessageRetentionPeriod, VisibilityTimeout = 0 } =
    (await client.send(command).catch(() => undefined))?.Attributes ?? {}
  if (MessageRetentionPeriod === undefined) return undefined
  return { retentionMs: Number(MessageRetentionPeriod) * 1000, visibilityMs: Number(VisibilityTimeout) * 1000 }
}

export function queueName(queueUrl: string): string {
  return queueUrl.slice(queueUrl.lastIndexOf('/') + 1)
}

/** The dead-letter queues of all consumers, without duplicates. */
export function deadLetterQueues({ sqs, consumers }: OutboxSystem): readonly DeadLetterQueue[] {
  const pairs = new Map(consumers.map(({ deadLetterQueueUrl, queueUrl }) => [deadLetterQueueUrl, queueUrl]))
  return [...pairs].map(([deadLetterQueueUrl, queueUrl]) => ({ client: sqs, queueUrl, deadLetterQueueUrl }))
}
