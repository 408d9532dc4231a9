import type { Message } from '@aws-sdk/client-sqs'
import { omitUndefined } from '../../base/options.ts'
import { readContent } from '../../consumer/message.ts'
import { decodeRerun, RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { uniqueId } from '../../event/event.ts'
import { type EventNames, nameEvent } from '../../ledger/ledger-row.ts'
import type { Letter } from '../../ledger/letter.ts'
import { roundFrom } from '../../old-formats/hashed-id.ts'

/** What a message in a dead-letter queue says about itself. */
export type CopyFacts = {
  /** The id in the ledger. If the message is not an event and does not state one: its SQS message id. */
  readonly id: string
  /** Whether a consumer has stated the id. */
  readonly hasId: boolean
  /** The round that the message starts. */
  readonly round?: number
  readonly event?: EventNames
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
      event: event && nameEvent(event),
      type: event?.type,
      since: Number.isFinite(since) ? since : undefined,
    }),
  }
}

export function groupOf({ Attributes }: Message): string | undefined {
  return Attributes?.MessageGroupId
}

/** The attributes of a message in the form that Lambda uses, and letters too. */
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
