import type { Message } from '@aws-sdk/client-sqs'
import { isFifo } from '../../base/queue-urls.ts'
import { shellQuote } from '../../base/words.ts'
import { decodeRerun, encodeRerun, isValidRerun, RERUN_ATTRIBUTE, type Rerun } from '../../event/codec.ts'
import type { Letter } from '../../ledger/format/letter.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { droppedAttributes, MAX_FOREIGN_ATTRIBUTES, rerunAttributes, toAttributes } from '../../message/attributes.ts'
import { MAX_BODY_BYTES } from '../../table/row.ts'
import { classifyError } from '../../transaction/failures/classify-error.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { type DeadLetterQueue, sendToQueue } from '../store/sqs-queues.ts'
import { planRedrive } from './plan-requests.ts'
import { groupOf } from './read-copy.ts'

/** Builds the SQS message for redriving a message that is stored in the ledger. */
export function messageFromLetter(letter: Letter, rerun: Rerun, queueUrl: string, deduplicationId: string): Message {
  const hasGroup = isFifo(queueUrl) || letter.groupId !== letter.messageId
  return {
    Body: letter.body,
    MessageAttributes: toAttributes(rerunAttributes(letter, earlierRerun(letter, rerun) ?? rerun)),
    Attributes: { ...(hasGroup && { MessageGroupId: letter.groupId }), MessageDeduplicationId: deduplicationId },
  }
}

/**
 * Returns the metadata of a redrive or replay whose message could not be parsed, if `rerun` now redrives that message.
 * It must go to the same handlers, in the same round. As a redrive of `<consumer>/-`, it would run other handlers again
 * if their name or the event's id has changed, and would leave out its own handler if that has a finished row.
 */
function earlierRerun({ attributes, messageId }: Letter, rerun: Rerun): Rerun | undefined {
  const wasUnparsed = rerun.id === messageId && rerun.handlers.every(isConsumerWide)
  if (!wasUnparsed) return undefined

  const earlier = decodeRerun(attributes[RERUN_ATTRIBUTE]?.stringValue ?? '')
  const namesHandlers = earlier !== undefined && isValidRerun(earlier) && !earlier.handlers.some(isConsumerWide)
  return namesHandlers ? earlier : undefined
}

/** Returns a warning for each attribute of a stored message that `messageFromLetter` has left out. */
export function attributeWarnings(letter: Letter, { MessageAttributes }: Message): readonly string[] {
  return droppedAttributes(letter, MessageAttributes).map(
    (name) =>
      `The message attribute ${shellQuote(name)} is left out. SQS allows 10 attributes and 1 MiB for a message, and a redrive needs one attribute of its own.`,
  )
}

/** Returns the warnings that a redrive of this entry's stored message would give. Never throws. */
export function foreseeAttributeWarnings({ id, name, row, letter }: LedgerEntry): readonly string[] {
  try {
    const stored = letter()
    const rerun = { round: (row?.round ?? 0) + 1, handlers: [name], attempts: row?.attempts ?? 0, id }
    return stored === undefined ? [] : attributeWarnings(stored, messageFromLetter(stored, rerun, '', ''))
  } catch {
    // The stored message is corrupt. The redrive itself reports that.
    return []
  }
}

/**
 * Whether a DLQ message is at a limit of SQS, so that it may lack an attribute of the original. A dry run reads the
 * stored message only then.
 */
export function isFull({ Body = '', MessageAttributes = {} }: Message): boolean {
  return Object.keys(MessageAttributes).length > MAX_FOREIGN_ATTRIBUTES || Buffer.byteLength(Body) > MAX_BODY_BYTES
}

/**
 * Builds the SQS message for redriving a DLQ message. The content is unchanged, except that `change` is merged into the
 * attribute with the redrive metadata (`RERUN_ATTRIBUTE`).
 *
 * The deduplication id must differ from that of the first delivery, or SQS could drop the redrive. It must also be the
 * same in every redrive, so that SQS drops a repeat within five minutes. If a consumer sent the message to the DLQ, its
 * deduplication id already meets both needs. If SQS moved it there, its message id is used instead.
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
 * Sends up to ten messages, and returns those that SQS accepted. Every message that may have been accepted is also
 * appended to `mayHave`, which the caller needs if a request throws.
 */
type OrderedSend = (
  queue: DeadLetterQueue,
  messages: readonly Message[],
  mayHave?: Message[],
) => Promise<readonly Message[]>

/**
 * Creates a sender that preserves group order. Once SQS rejects a message, the rest of its group is not sent, even in
 * later calls. It adds the ids of the new messages to `sentIds`.
 */
export function createOrderedSend(sentIds?: Set<string>): OrderedSend {
  const stuck = new Set<string>()
  return async (queue, messages, mayHave = []) => {
    const groupIn = (message: Message): string =>
      `${queue.queueUrl} ${groupOf(message) ?? message.Attributes?.MessageDeduplicationId}`

    const accepted: Message[] = []
    for (const request of planRedrive(messages)) {
      const free = request.filter((message) => !stuck.has(groupIn(message)))
      const taken = await sendToQueue(queue, free, sentIds).catch((error: unknown) => {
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
