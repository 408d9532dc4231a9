import type { MessageAttributeValue } from '@aws-sdk/client-sqs'
import { omitUndefined } from '../base/members.ts'
import { decodeRerun, encodeRerun, RERUN_ATTRIBUTE, type Rerun } from '../event/codec.ts'
import type { SqsAttribute } from './envelope.ts'

/** SQS allows ten attributes on a message, and one is ours. */
export const MAX_FOREIGN_ATTRIBUTES = 9
/** The maximum size of an SQS message in bytes. It counts the body, and the name, type and value of each attribute. */
const MAX_BYTES = 1_048_576

type Attributes = Readonly<Record<string, SqsAttribute>>
type Content = { readonly body: string; readonly attributes: Attributes }

/**
 * Builds the SQS message attributes for a message that goes to the DLQ or is redriven. They are the original
 * attributes, plus one of ours that says which handlers must run again (`rerun`). If the message came from a replay
 * that lets handlers write their follow-up events again, our attribute keeps that setting (`events`).
 *
 * SQS would reject an oversized message, which would block its group for days. So if there is no room, this drops the
 * original attributes first, and then ours.
 *
 * Only messages from other producers are that large, and they can be redriven without our attribute. Their event id is
 * the SQS message id, which changes in a redrive, so the consumer does not see a duplicate.
 */
export function rerunAttributes({ body, attributes }: Content, rerun: Rerun): Attributes {
  const { events } = decodeRerun(attributes[RERUN_ATTRIBUTE]?.stringValue ?? '') ?? {}
  const attribute = (value: Rerun): Attributes => ({
    [RERUN_ATTRIBUTE]: { dataType: 'String', stringValue: encodeRerun({ ...value, ...omitUndefined({ events }) }) },
  })

  const ours = attribute(rerun)
  const { id: _, ...shorter } = rerun
  const foreign = Object.entries(attributes).filter(([attribute]) => attribute !== RERUN_ATTRIBUTE)
  const all = { ...Object.fromEntries(foreign.slice(0, MAX_FOREIGN_ATTRIBUTES)), ...ours }

  const room = MAX_BYTES - Buffer.byteLength(body)
  return [all, ours, attribute(shorter)].find((some) => attributeBytes(some) <= room) ?? {}
}

/** Returns the names of a message's own attributes that `sent` lacks, because `rerunAttributes` had no room for them. */
export function droppedAttributes({ attributes }: Pick<Content, 'attributes'>, sent: object = {}): readonly string[] {
  return Object.keys(attributes).filter((name) => name !== RERUN_ATTRIBUTE && !Object.hasOwn(sent, name))
}

function attributeBytes(attributes: Attributes): number {
  return Object.entries(attributes).reduce((sum, [name, { dataType, stringValue = '', binaryValue = '' }]) => {
    return sum + Buffer.byteLength(name + dataType + stringValue) + Buffer.byteLength(binaryValue, 'base64')
  }, 0)
}

/** Converts message attributes from the format in Lambda's SQS event to the format of `SendMessage`. */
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
