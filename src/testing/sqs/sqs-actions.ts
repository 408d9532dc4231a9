import { createHash } from 'node:crypto'
import type { Clock } from '../../base/clock.ts'
import { omitUndefined } from '../../base/members.ts'
import { LOCAL_ACCOUNT } from '../lambda-events.ts'
import { KIT_DEFAULTS, KIT_TAG, type LocalQueue, type QueueRegistry } from './local-queue.ts'
import type { HandleResult, StoredMessage } from './queue-state.ts'
import {
  attributesFault,
  batchFault,
  entryFault,
  fault,
  MAX_VISIBILITY_SECONDS,
  type SqsFault,
  sendBatchFault,
  type WireEntry,
} from './sqs-rules.ts'

/** The response to an SQS request: a JSON body, or an error. */
export type SqsAnswer = { readonly body: object } | { readonly fault: SqsFault }

type SqsContext = {
  readonly clock: Clock
  readonly queues: QueueRegistry
  readonly refuseEntry?: ((entry: WireEntry) => SqsFault | undefined) | undefined
  /** Aborts when the client has disconnected. */
  readonly gone?: AbortSignal | undefined
}

type SqsAction = (queue: LocalQueue, input: SqsInput, context: SqsContext) => SqsAnswer | Promise<SqsAnswer>

/** One message in a request. */
type SqsEntry = WireEntry & { readonly ReceiptHandle?: string; readonly VisibilityTimeout?: number }

/** The parameters of SQS requests that the actions use. */
export type SqsInput = Partial<SqsEntry> & {
  readonly QueueUrl?: string
  readonly QueueName?: string
  readonly QueueNamePrefix?: string
  readonly Attributes?: Readonly<Record<string, string>>
  readonly tags?: Readonly<Record<string, string>>
  readonly AttributeNames?: readonly string[]
  readonly MaxNumberOfMessages?: number
  readonly WaitTimeSeconds?: number
  readonly MessageSystemAttributeNames?: readonly string[]
  readonly MessageAttributeNames?: readonly string[]
  readonly Entries?: readonly (Partial<SqsEntry> & { readonly Id: string })[]
}

/** The local implementations of the SQS API actions that need an existing queue, by action name. */
export const SQS_ACTIONS: Readonly<Record<string, SqsAction>> = {
  SendMessage: single(send),
  SendMessageBatch: batch(send, sendBatchFault),
  ReceiveMessage: receiveMessage,
  DeleteMessage: single(deleteMessage),
  DeleteMessageBatch: batch(deleteMessage),
  ChangeMessageVisibility: single(changeVisibility),
  ChangeMessageVisibilityBatch: batch(changeVisibility),
  GetQueueUrl: (queue) => ({ body: { QueueUrl: queue.url } }),
  GetQueueAttributes: getAttributes,
  SetQueueAttributes: (queue, { Attributes = {} }) => {
    const refused = attributesFault(Attributes)
    if (refused !== undefined) return { fault: refused }
    queue.setAttributes(Attributes)
    return DONE
  },
  PurgeQueue: (queue) => {
    queue.purge()
    return DONE
  },
  DeleteQueue: (queue, _, { queues }) => {
    queues.remove(queue.name)
    return DONE
  },
}

const DONE: SqsAnswer = { body: {} }

/** Implements `CreateQueue`. If the queue already exists with the same attributes, returns its URL. */
export function createQueue(
  queues: QueueRegistry,
  { QueueName = '', Attributes = {}, tags = {} }: SqsInput,
): SqsAnswer {
  const fifo = Attributes['FifoQueue'] === 'true'
  if (!(fifo ? /^[\w-]{1,75}\.fifo$/ : /^[\w-]{1,80}$/).test(QueueName)) {
    return {
      fault: fault(
        'InvalidParameterValue',
        'Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length. The name of a FIFO queue must end with .fifo, and it needs the attribute FifoQueue.',
      ),
    }
  }
  const refused = attributesFault(Attributes)
  if (refused !== undefined) return { fault: refused }

  const known = queues.find(QueueName)
  const changed = Object.keys(Attributes).find((name) => known && known.attributes()[name] !== Attributes[name])
  if (changed !== undefined) {
    const message = `A queue already exists with the same name and a different value for attribute ${changed}`
    return { fault: fault('QueueNameExists', message) }
  }

  const defaults = KIT_TAG in tags ? KIT_DEFAULTS : {}
  return { body: { QueueUrl: (known ?? queues.create(QueueName, Attributes, defaults)).url } }
}

/** Implements `ListQueues`, without pagination. */
export function listQueues(queues: QueueRegistry, { QueueNamePrefix = '' }: SqsInput): SqsAnswer {
  const QueueUrls = queues.all().flatMap(({ name, url }) => (name.startsWith(QueueNamePrefix) ? url : []))
  return { body: QueueUrls.length === 0 ? {} : { QueueUrls } }
}

function getAttributes(queue: LocalQueue, { AttributeNames = [] }: SqsInput): SqsAnswer {
  const { visible, invisible, delayed } = queue.reportedDepth()
  const all = {
    ...queue.attributes(),
    ApproximateNumberOfMessages: String(visible),
    ApproximateNumberOfMessagesNotVisible: String(invisible),
    ApproximateNumberOfMessagesDelayed: String(delayed),
  }
  return { body: { Attributes: pick(all, AttributeNames) } }
}

/**
 * Implements an SQS action for one message. `single` and `batch` turn it into both API variants, such as `SendMessage`
 * and `SendMessageBatch`.
 */
type OneMessage = (queue: LocalQueue, entry: SqsEntry, context: SqsContext) => SqsAnswer

function single(act: OneMessage): SqsAction {
  return (queue, input, context) => act(queue, { MessageBody: '', ...input, Id: 'single' }, context)
}

function batch(act: OneMessage, check: typeof sendBatchFault = batchFault): SqsAction {
  return (queue, { Entries = [] }, context) => {
    const entries = Entries.map((entry) => ({ MessageBody: '', ...entry }))
    const refused = check(entries, queue.rules())
    if (refused !== undefined) return { fault: refused }

    const Successful: object[] = []
    const Failed: object[] = []
    for (const entry of entries) {
      const answer = act(queue, entry, context)
      if ('body' in answer) Successful.push({ Id: entry.Id, ...answer.body })
      else Failed.push(failedEntry(entry.Id, answer.fault))
    }
    return { body: { Successful, Failed } }
  }
}

/** Builds an entry for the `Failed` list of a batch response. */
export function failedEntry(Id: string, { code, message, senderFault }: SqsFault): object {
  return { Id, Code: code, Message: message, SenderFault: senderFault }
}

function send(queue: LocalQueue, entry: SqsEntry, { refuseEntry }: SqsContext): SqsAnswer {
  const refused = entryFault(entry, queue.rules()) ?? refuseEntry?.(entry)
  if (refused !== undefined) return { fault: refused }
  const { messageId, sequenceNumber } = queue.accept(entry)
  return {
    body: { MessageId: messageId, SequenceNumber: sequenceNumber, MD5OfMessageBody: md5(entry.MessageBody) },
  }
}

/** Implements `DeleteMessage`. A FIFO queue rejects an expired receipt handle, but a standard queue reports success. */
function deleteMessage(queue: LocalQueue, { ReceiptHandle = '' }: SqsEntry): SqsAnswer {
  const result = queue.delete(ReceiptHandle)
  if (result === 'unknown') return INVALID_HANDLE
  return result === 'expired' && queue.fifo ? invalid('ReceiptHandle', 'The receipt handle has expired.') : DONE
}

function changeVisibility(queue: LocalQueue, { ReceiptHandle = '', VisibilityTimeout }: SqsEntry): SqsAnswer {
  if (VisibilityTimeout === undefined || !(VisibilityTimeout >= 0 && VisibilityTimeout <= MAX_VISIBILITY_SECONDS))
    return invalid('VisibilityTimeout', `Must be between 0 and ${MAX_VISIBILITY_SECONDS}.`)
  return VISIBILITY_ANSWERS[queue.changeVisibility(ReceiptHandle, VisibilityTimeout * 1000)]
}

const INVALID_HANDLE = { fault: fault('ReceiptHandleIsInvalid', 'The input receipt handle is invalid.') }

const VISIBILITY_ANSWERS: Readonly<Record<HandleResult, SqsAnswer>> = {
  ok: DONE,
  unknown: INVALID_HANDLE,
  expired: invalid('ReceiptHandle', 'Message does not exist or is not available for visibility timeout change.'),
  'too-long': invalid(
    'VisibilityTimeout',
    'Total VisibilityTimeout for the message is beyond the limit [43200 seconds].',
  ),
}

function invalid(parameter: string, reason: string): SqsAnswer {
  return {
    fault: fault('InvalidParameterValue', `The value for parameter ${parameter} is invalid. Reason: ${reason}`),
  }
}

async function receiveMessage(queue: LocalQueue, input: SqsInput, { clock, gone }: SqsContext): Promise<SqsAnswer> {
  const { MaxNumberOfMessages: max = 1, VisibilityTimeout } = input
  if (!(max >= 1 && max <= 10)) return invalid('MaxNumberOfMessages', 'Must be between 1 and 10.')
  const wait = input.WaitTimeSeconds ?? Number(queue.attributes()['ReceiveMessageWaitTimeSeconds'])
  if (!(wait >= 0 && wait <= 20)) return invalid('WaitTimeSeconds', 'Must be between 0 and 20.')

  const until = clock.now() + wait * 1000
  for (;;) {
    if (gone?.aborted) return DONE
    const since = clock.now()
    const messages = queue.receive(max, VisibilityTimeout === undefined ? undefined : VisibilityTimeout * 1000)
    if (messages.length > 0) return { body: { Messages: messages.map((message) => wireMessage(message, input)) } }
    if (since >= until) return DONE
    await nextChange(queue, clock, { until: Math.min(until, queue.nextVisibleAt(since) ?? until), gone })
  }
}

type Wait = { readonly until: number; readonly gone: AbortSignal | undefined }

/**
 * Waits during a long poll. Resolves when the queue changes, when the time `until` is reached, or when the client
 * disconnects (`gone`).
 */
async function nextChange(queue: LocalQueue, clock: Clock, { until, gone }: Wait): Promise<void> {
  const woken = new AbortController()
  const wake = (): void => woken.abort(new Error('woken'))
  const end = queue.onChange(wake)
  gone?.addEventListener('abort', wake, { once: true })

  await clock.sleep(Math.max(1, until - clock.now()), woken.signal).catch(() => {})
  gone?.removeEventListener('abort', wake)
  end()
}

/** The system attributes of a message, as SQS and Lambda return them. */
export function systemAttributes(message: StoredMessage): Record<string, string> {
  const { groupId, deduplicationId, sequenceNumber, deadLetterSource } = message
  return {
    SenderId: LOCAL_ACCOUNT,
    SentTimestamp: String(message.sentAt),
    ApproximateReceiveCount: String(message.receiveCount),
    ApproximateFirstReceiveTimestamp: String(message.firstReceivedAt ?? message.sentAt),
    ...omitUndefined({
      MessageGroupId: groupId,
      MessageDeduplicationId: deduplicationId,
      SequenceNumber: sequenceNumber,
      DeadLetterQueueSourceArn: deadLetterSource,
    }),
  }
}

function wireMessage(message: StoredMessage, input: SqsInput): object {
  const { AttributeNames = [], MessageSystemAttributeNames = [], MessageAttributeNames = [] } = input
  return {
    MessageId: message.messageId,
    ReceiptHandle: message.handle,
    MD5OfBody: message.md5OfBody,
    Body: message.body,
    Attributes: pick(systemAttributes(message), [...AttributeNames, ...MessageSystemAttributeNames]),
    MessageAttributes: pick(message.attributes, MessageAttributeNames),
  }
}

/**
 * Returns the requested attributes, or undefined if none match. Each entry in `names` is an attribute name, `All`, or a
 * prefix followed by `.*`.
 */
function pick<Value>(all: Readonly<Record<string, Value>>, names: readonly string[]): object | undefined {
  const isWanted = (name: string): boolean =>
    names.some(
      (wanted) =>
        wanted === 'All' || wanted === name || (wanted.endsWith('.*') && name.startsWith(wanted.slice(0, -2))),
    )
  const wanted = Object.entries(all).filter(([name]) => isWanted(name))
  return wanted.length === 0 ? undefined : Object.fromEntries(wanted)
}

export function md5(text: string): string {
  return createHash('md5').update(text).digest('hex')
}
