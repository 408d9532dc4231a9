import type { Message } from '@aws-sdk/client-sqs'
import { omitUndefined } from '../../base/members.ts'
import { decodeRerun, RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { uniqueId } from '../../event/event.ts'
import { roundFrom } from '../../event/hashed-id.ts'
import { type EventNames, eventNamesOf } from '../../ledger/format/ledger-row.ts'
import type { Letter } from '../../ledger/format/letter.ts'
import { readContent } from '../../message/formats.ts'

/** The metadata that can be read from a DLQ message alone, without the ledger. */
export type CopyFacts = {
  /**
   * The event's id in the ledger. Falls back to the SQS message id if neither the body nor the attributes contain one.
   */
  readonly id: string
  /** Whether the consumer recorded the id in a message attribute. */
  readonly hasId: boolean
  readonly round?: number
  readonly event?: EventNames
  /** The handlers that failed, as `consumer/handler`. Empty if SQS itself moved the message to the DLQ. */
  readonly handlers: readonly string[]
  readonly attempts?: number
  readonly reason?: string
  /** The event's type. Absent if the message is not an event. */
  readonly type?: string
  /** When the message was sent, in epoch milliseconds: to the DLQ, or to its first queue if SQS has moved it. */
  readonly since?: number
}

/** Extracts the event's id and the failure details from a DLQ message. Never throws. */
export function readDeadLetter({ Body = '', MessageId = '', Attributes, MessageAttributes }: Message): CopyFacts {
  const decoded = readContent(Body)
  const event = decoded.ok ? decoded.event : undefined
  const since = Number(Attributes?.SentTimestamp)
  const rerun = decodeRerun(MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')

  return {
    id: rerun?.id ?? (event === undefined ? MessageId : uniqueId(event)),
    hasId: rerun?.id !== undefined,
    handlers: rerun?.handlers ?? [],
    ...omitUndefined({
      attempts: rerun?.attempts,
      reason: rerun?.reason,
      round: rerun && roundFrom(event?.life, rerun.round),
      event: event && eventNamesOf(event),
      type: event?.type,
      since: Number.isFinite(since) ? since : undefined,
    }),
  }
}

/** Whether SQS has moved the message to the DLQ after `maxReceiveCount`. It then keeps its id and its timestamps. */
export function wasMovedBySqs({ Attributes }: Message): boolean {
  return Attributes?.DeadLetterQueueSourceArn !== undefined
}

export function groupOf({ Attributes }: Message): string | undefined {
  return Attributes?.MessageGroupId
}

/** Converts message attributes from the SDK's format to that of Lambda events, which the ledger also uses. */
export function attributesOf({ MessageAttributes = {} }: Message): Letter['attributes'] {
  return Object.fromEntries(
    Object.entries(MessageAttributes).map(([name, { DataType: dataType = 'String', StringValue, BinaryValue }]) => [
      name,
      {
        dataType,
        ...omitUndefined({
          stringValue: StringValue,
          binaryValue: BinaryValue && Buffer.from(BinaryValue).toString('base64'),
        }),
      },
    ]),
  )
}
