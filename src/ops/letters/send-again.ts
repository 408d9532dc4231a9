import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../base/options.ts'
import { rerunAttributes } from '../../consumer/dead-letter.ts'
import { toAttributes } from '../../consumer/sqs-queue.ts'
import { decodeRerun, encodeRerun, RERUN_ATTRIBUTE, type Rerun } from '../../event/codec.ts'
import type { Letter } from '../../ledger/letter.ts'
import { classifyError } from '../../outbox/failures/classify-error.ts'
import { type DeadLetterQueue, send } from '../store/sqs-queues.ts'
import { planRedrive } from './plan-requests.ts'
import { groupOf } from './read-copy.ts'

/** A stored letter as it is sent back to its queue. */
export function messageFromLetter(letter: Letter, rerun: Rerun, queueUrl: string, deduplicationId: string): Message {
  const hasGroup = isFifo(queueUrl) || letter.groupId !== letter.messageId
  return {
    Body: letter.body,
    MessageAttributes: toAttributes(rerunAttributes(letter, rerun)),
    Attributes: { ...(hasGroup && { MessageGroupId: letter.groupId }), MessageDeduplicationId: deduplicationId },
  }
}

/**
 * A message of the dead-letter queue as it is sent back. It stays the same, apart from `change` in our attribute.
 *
 * The deduplication id of a consumer's copy is made of event, handler and round. So SQS drops a repeated redrive within
 * five minutes, but not a redrive right after the event was first sent. A message that SQS moved gets its message id.
 */
export function messageFromDlqCopy(message: Message, change?: Partial<Rerun>): Message {
  const { Attributes, MessageAttributes, MessageId = '' } = message
  const rerun = decodeRerun(MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
  if (rerun === undefined) return { ...message, Attributes: { ...Attributes, MessageDeduplicationId: MessageId } }
  const ours = change && {
    [RERUN_ATTRIBUTE]: { DataType: 'String', StringValue: encodeRerun({ ...rerun, ...change }) },
  }
  return {
    ...message,
    MessageAttributes: { ...MessageAttributes, ...ours },
    Attributes: { MessageDeduplicationId: MessageId, ...Attributes },
  }
}

/**
 * Sends up to ten messages, and returns those that the queue has accepted. `mayHave` collects all that it may have, which
 * the caller needs if a request throws.
 */
type OrderedSend = (
  queue: DeadLetterQueue,
  messages: readonly Message[],
  mayHave?: Message[],
) => Promise<readonly Message[]>

/** After a queue refuses a message, the rest of its group is not sent, also in later calls. */
export function createOrderedSend(): OrderedSend {
  const stuck = new Set<string>()
  return async (queue, messages, mayHave = []) => {
    const groupIn = (message: Message): string =>
      `${queue.queueUrl} ${groupOf(message) ?? message.Attributes?.MessageDeduplicationId}`
    const accepted: Message[] = []
    for (const request of planRedrive(messages)) {
      const free = request.filter((message) => !stuck.has(groupIn(message)))
      const taken = await send(queue, free).catch((error: unknown) => {
        const { kind, sentBefore } = classifyError(error, 0)
        if (kind === 'unanswered' || sentBefore) mayHave.push(...free)
        throw error
      })
      accepted.push(...taken)
      mayHave.push(...taken)
      for (const message of free) if (!accepted.includes(message)) stuck.add(groupIn(message))
    }
    return accepted
  }
}
