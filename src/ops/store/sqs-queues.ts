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
import { isFifo } from '../../base/queue-urls.ts'
import type { OutboxSystem } from '../system.ts'
import { ignoreUnlessRequired } from '../unchecked.ts'

/** A queue and its dead-letter queue, both FIFO or both standard. */
export type DeadLetterQueue = {
  readonly client: SQSClient
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
}

/** The commands with which operations read queues, each with its IAM action. */
export const SQS_READ_ACTIONS = [
  [GetQueueAttributesCommand, 'sqs:GetQueueAttributes'],
  [ReceiveMessageCommand, 'sqs:ReceiveMessage'],
] as const

/** Visibility timeout for received DLQ messages. If this process crashes, they reappear after this time. */
const HOLD_SECONDS = 120
const MAX_ENTRIES = 10

/** Receives up to ten messages from the dead-letter queue, with a visibility timeout of 120 s. */
export async function receiveFromDlq({ client, deadLetterQueueUrl }: DeadLetterQueue): Promise<readonly Message[]> {
  const { Messages = [] } = await client.send(
    new ReceiveMessageCommand({
      QueueUrl: deadLetterQueueUrl,
      MaxNumberOfMessages: MAX_ENTRIES,
      VisibilityTimeout: HOLD_SECONDS,
      // Use long polling, which queries all SQS servers. A short poll can return nothing although the queue has
      // messages.
      WaitTimeSeconds: 1,
      // SQS returns `DeadLetterQueueSourceArn` for `All`. Whether it does so when asked by name is unknown.
      MessageSystemAttributeNames: ['All'],
      MessageAttributeNames: ['All'],
    }),
  )
  return Messages
}

/** Counts the visible and in-flight messages in the dead-letter queue, approximately. Undefined if that fails. */
export async function countMessages({ client, deadLetterQueueUrl }: DeadLetterQueue): Promise<number | undefined> {
  const { visible, inFlight, unread } = await readQueueDepth(client, deadLetterQueueUrl)
  return unread === undefined ? visible + inFlight : undefined
}

/**
 * Sends the messages to the main queue in one batch request, and returns those that SQS accepted. Adds their new
 * message ids to `sentIds`.
 */
export async function sendToQueue(
  { client, queueUrl }: DeadLetterQueue,
  messages: readonly Message[],
  sentIds?: Set<string>,
): Promise<readonly Message[]> {
  if (messages.length === 0) return []

  const fifo = isFifo(queueUrl)
  const Entries = messages.map(({ Body, MessageAttributes, Attributes }, index) => ({
    Id: String(index),
    MessageBody: Body,
    MessageAttributes,
    MessageGroupId: Attributes?.MessageGroupId,
    // A standard queue accepts `MessageGroupId`, but not `MessageDeduplicationId`.
    MessageDeduplicationId: fifo ? Attributes?.MessageDeduplicationId : undefined,
  }))

  const { Successful = [] } = await client.send(new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries }))
  for (const { MessageId } of Successful) if (MessageId !== undefined) sentIds?.add(MessageId)
  return listed(messages, Successful)
}

/** Deletes the messages from the DLQ in one batch request, and returns those that were deleted. */
export async function deleteFromDlq(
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
 * Makes these DLQ messages visible again immediately. Errors are ignored, because the messages reappear anyway when
 * their visibility timeout expires.
 */
export async function releaseInDlq(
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

/**
 * SQS message counts can lag by a minute or more. A count of 0 therefore does not rule out messages sent within this
 * window.
 */
export const COUNT_LAG_MS = 120_000

/** The number of messages in a queue, as SQS counts them approximately. */
export type QueueDepth = {
  readonly queueUrl: string
  readonly visible: number
  /** Received, but not deleted yet. */
  readonly inFlight: number
  /** The error name if the queue could not be read. Then the numbers are 0. */
  readonly unread?: string
}

/**
 * Reads a queue's approximate message counts. It throws only a `DeniedRead`, so that one missing or inaccessible queue does not hide
 * the others.
 */
export async function readQueueDepth(client: SQSClient, queueUrl: string): Promise<QueueDepth> {
  const { delayed: _, ...depth } = await readDepthWithDelayed(client, queueUrl)
  return depth
}

/** A message that waits for its queue's `DelaySeconds` is neither visible nor in flight. */
type DepthWithDelayed = QueueDepth & { readonly delayed: number }

/** Like {@link readQueueDepth}, but also counts the delayed messages. */
export async function readDepthWithDelayed(client: SQSClient, queueUrl: string): Promise<DepthWithDelayed> {
  try {
    return await requestDepth(client, queueUrl)
  } catch (error) {
    ignoreUnlessRequired(error)
    return { queueUrl, visible: 0, inFlight: 0, delayed: 0, unread: errorName(error) }
  }
}

/** Adds up a queue's visible, in-flight and delayed messages. Rejects with the AWS SDK's errors. */
export async function countAllMessages(client: SQSClient, queueUrl: string): Promise<number> {
  const { visible, inFlight, delayed } = await requestDepth(client, queueUrl)
  return visible + inFlight + delayed
}

async function requestDepth(client: SQSClient, queueUrl: string): Promise<DepthWithDelayed> {
  const names = [
    'ApproximateNumberOfMessages',
    'ApproximateNumberOfMessagesNotVisible',
    'ApproximateNumberOfMessagesDelayed',
  ] as const
  const request = new GetQueueAttributesCommand({ QueueUrl: queueUrl, AttributeNames: [...names] })
  const { Attributes = {} } = await client.send(request)
  const [visible = 0, inFlight = 0, delayed = 0] = names.map((name) => Number(Attributes[name] ?? 0))
  return { queueUrl, visible, inFlight, delayed }
}

/**
 * Polls a dead-letter queue that SQS reports as empty, because SQS's counts can be a minute old. Returns the number of
 * messages seen, at most ten, and leaves them visible. AWS SDK errors are passed through.
 */
export async function peekDlq(client: SQSClient, QueueUrl: string, clock: Clock): Promise<number> {
  // Use long polling only on real SQS, where a short poll can miss messages. A local queue does not need it, and under
  // a fake clock the wait might never end.
  const WaitTimeSeconds = QueueUrl.startsWith('https:') && clock === systemClock ? 1 : 0
  const { Messages = [] } = await client.send(
    new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: MAX_ENTRIES, VisibilityTimeout: 0, WaitTimeSeconds }),
  )
  return new Set(Messages.map(({ MessageId }) => MessageId)).size
}

/** A queue's message retention period and visibility timeout, in milliseconds. */
export type QueueTimes = { readonly retentionMs: number; readonly visibilityMs: number }

export const LONGEST_RETENTION_MS = 14 * 86_400_000

/** Reads a queue's retention period and visibility timeout. Returns undefined if the request fails. */
export async function readQueueTimes(client: SQSClient, QueueUrl: string): Promise<QueueTimes | undefined> {
  const command = new GetQueueAttributesCommand({
    QueueUrl,
    AttributeNames: ['MessageRetentionPeriod', 'VisibilityTimeout'],
  })
  const response = await client.send(command).catch(ignoreUnlessRequired)

  const { MessageRetentionPeriod, VisibilityTimeout = 0 } = response?.Attributes ?? {}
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
