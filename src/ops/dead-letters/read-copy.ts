import type { Message, SendMessageBatchRequestEntry } from '@aws-sdk/client-sqs'
import { readContent } from '../../consumer/message.ts'
import { decodeRerun, encodeRerun, RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { uniqueId } from '../../event/event.ts'
import { given } from '../../options.ts'

/** What a message in a dead-letter queue says about itself. */
type DeadLetter = {
  /** The event's id. If the message is not an event: its SQS message id. */
  readonly id: string
  /** The handlers that have given up, as `consumer/handler`. Empty if SQS moved the message. */
  readonly handlers: readonly string[]
  readonly attempts?: number
  readonly reason?: string
  /** The event's type. Absent if the message is not an event. */
  readonly type?: string
  /** When the message came into the dead-letter queue, in ms. */
  readonly since?: number
}

/** Reads a message that `ReceiveMessage` has returned. Never throws. */
export function readDeadLetter({ Body = '', MessageId = '', Attributes, MessageAttributes }: Message): DeadLetter {
  const decoded = readContent(Body)
  const since = Number(Attributes?.SentTimestamp)
  const rerun = decodeRerun(MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
  return {
    id: decoded.ok ? uniqueId(decoded.event) : MessageId,
    handlers: rerun?.handlers ?? [],
    ...given({
      attempts: rerun?.attempts,
      reason: rerun?.reason,
      type: decoded.ok ? decoded.event.type : undefined,
      since: Number.isFinite(since) ? since : undefined,
    }),
  }
}

/** The old and the new name of a handler, as `consumer/handler`. */
export type Renamed = { readonly from: string; readonly to: string }

type EntryOptions = {
  readonly index: number
  /** A standard queue can have groups, but no deduplication ids. */
  readonly fifo: boolean
  readonly as?: Renamed | undefined
}

/**
 * The message as it is sent back to its queue. Body, group and attributes stay the same, so it starts the next round of
 * the handlers that it names. `as` replaces the name of a handler that was renamed.
 *
 * The deduplication id of a consumer's dead letter is made of event, handler and round. So SQS drops a repeated redrive
 * within five minutes, but not a redrive right after the event was first sent. A message that SQS moved gets its
 * message id as deduplication id.
 */
export function redriveEntry(message: Message, { index, fifo, as }: EntryOptions): SendMessageBatchRequestEntry {
  const { Body, Attributes, MessageAttributes, MessageId } = message
  const copied = MessageAttributes?.[RERUN_ATTRIBUTE] !== undefined
  const deduplicationId = (copied ? Attributes?.MessageDeduplicationId : undefined) ?? MessageId
  return {
    Id: String(index),
    MessageBody: Body,
    MessageAttributes: as === undefined ? MessageAttributes : renamed(MessageAttributes, as),
    MessageGroupId: Attributes?.MessageGroupId,
    MessageDeduplicationId: fifo ? deduplicationId : undefined,
  }
}

function renamed(attributes: Message['MessageAttributes'], { from, to }: Renamed): Message['MessageAttributes'] {
  const rerun = decodeRerun(attributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
  if (rerun === undefined) return attributes
  const handlers = rerun.handlers.map((name) => (name === from ? to : name))
  const StringValue = encodeRerun({ ...rerun, handlers })
  return { ...attributes, [RERUN_ATTRIBUTE]: { DataType: 'String', StringValue } }
}

/** Bytes in one request. SQS allows 1,048,576; the rest is for what `sizeOf` does not count. */
const MAX_BYTES = 1_000_000

/**
 * Splits at most 10 messages into requests. Each request has at most one message of a group, the earliest first, so SQS
 * cannot accept a later message before an earlier one. A single message always fits, because it was in a queue before.
 */
export function planRedrive(messages: readonly Message[]): Message[][] {
  return inRounds(messages).flatMap(packed)
}

function inRounds(messages: readonly Message[]): Message[][] {
  const rounds: Message[][] = []
  const next = new Map<string, number>()
  for (const message of messages) {
    const group = groupOf(message)
    const round = group === undefined ? 0 : (next.get(group) ?? 0)
    if (group !== undefined) next.set(group, round + 1)
    const entries = rounds[round]
    if (entries === undefined) rounds.push([message])
    else entries.push(message)
  }
  return rounds
}

function packed(messages: readonly Message[]): Message[][] {
  const parts: Message[][] = []
  let bytes = MAX_BYTES
  for (const message of messages) {
    bytes += sizeOf(message)
    if (bytes > MAX_BYTES) {
      parts.push([])
      bytes = sizeOf(message)
    }
    parts.at(-1)?.push(message)
  }
  return parts
}

function sizeOf({ Body = '', MessageAttributes = {} }: Message): number {
  return Buffer.byteLength(Body) + Buffer.byteLength(JSON.stringify(MessageAttributes))
}

export function groupOf({ Attributes }: Message): string | undefined {
  return Attributes?.MessageGroupId
}
