import {
  type AttributeMapping,
  checkEventOrData,
  checkField,
  type MappedAttribute,
  readAttributeMapping,
} from '../../event/attribute-mapping.ts'
import type { OutgoingMessage } from '../destinations.ts'
import { dataBody } from './data-body.ts'
import {
  createFieldReader,
  type MessageAttributes,
  mapAttributes,
  messageBytes,
  scalarText,
} from './message-attributes.ts'

/* The test kit and the CLI use this file too, so it must not import the SNS client, or its types. */

/**
 * A topic's default `MaximumMessageSize`, which also limits the sum of a batch. The sender gives a larger event a
 * request of its own, so a topic with a higher limit accepts it.
 */
export const DEFAULT_TOPIC_BYTES = 262_144
/** The highest `MaximumMessageSize` that a topic can have. */
const MAX_MESSAGE_BYTES = 1_048_576
const MAX_SUBJECT_LENGTH = 100

type FormatOptions = {
  readonly body?: 'event' | 'data'
  readonly subject?: string
  readonly attributes?: AttributeMapping | string
}

type Format = {
  readonly body: 'event' | 'data'
  readonly subject: string | undefined
  readonly mapping: readonly MappedAttribute[]
  readonly isOrdered: boolean
}

/** An entry of a request, with its size. If it has a `fault`, it must not be sent. */
export type SnsEntry = {
  readonly entry: {
    readonly Message: string | undefined
    readonly Subject?: string | undefined
    readonly MessageAttributes?: MessageAttributes
    readonly MessageGroupId?: string
    readonly MessageDeduplicationId?: string
  }
  readonly bytes: number
  readonly fault: string | undefined
}

/** Returns the function that builds a topic's entries. Throws `INVALID_SETTING` for an invalid option. */
export function createSnsEntryBuilder(
  options: FormatOptions,
  isOrdered: boolean,
): (message: OutgoingMessage) => SnsEntry {
  const { body = 'event', subject } = options
  checkEventOrData('body', body)
  if (subject !== undefined) checkField('subject', subject)
  const mapping = readAttributeMapping('attributes', 'SNS', options.attributes)
  return (message) => prepare(message, { body, subject, mapping, isOrdered })
}

/**
 * Builds an entry with only what the user has mapped. `outbox` and `outbox-event` are left out, because JSON text in an
 * attribute can hide a message from every filter. A standard topic gets no group id, which would turn on fair queuing
 * in its subscribers' queues.
 */
function prepare(message: OutgoingMessage, format: Format): SnsEntry {
  const parts = format.body === 'data' ? dataBody(message.body) : undefined
  const body = parts === undefined ? message.body : parts.data
  const read = createFieldReader(message)
  const { attributes, fault } = mapAttributes(format.mapping, read, 'SNS')
  const subject = format.subject === undefined ? undefined : read(format.subject)
  const bytes = messageBytes(body, attributes)

  return {
    entry: {
      Message: body,
      ...(subject !== undefined && { Subject: scalarText(subject) }),
      ...(Object.keys(attributes).length > 0 && { MessageAttributes: attributes }),
      ...(format.isOrdered && { MessageGroupId: message.groupId, MessageDeduplicationId: message.deduplicationId }),
    },
    bytes,
    fault: fault ?? faultOfSubject(subject, format) ?? faultOfBody(body, bytes),
  }
}

function faultOfSubject(value: unknown, { subject: field }: Format): string | undefined {
  if (value === undefined) return undefined
  const text = scalarText(value)
  if (text !== undefined && text.length <= MAX_SUBJECT_LENGTH && !/[\p{Cc}\p{Cs}]/u.test(text)) return undefined
  return `subject: ${field} must be text of at most ${MAX_SUBJECT_LENGTH} characters, without line breaks or other control characters`
}

function faultOfBody(body: string | undefined, bytes: number): string | undefined {
  if (body === undefined) return 'the data is binary, but an SNS message must be text'
  if (body === '') return 'the data is an empty string, but an SNS message cannot be empty'
  // The SDK throws when it encodes a lone surrogate, which would look like an outage.
  if (!body.isWellFormed()) return 'the data is a string with a lone surrogate, but an SNS message must be UTF-8'
  return bytes > MAX_MESSAGE_BYTES
    ? `the event has ${bytes} bytes; SNS accepts at most ${MAX_MESSAGE_BYTES}`
    : undefined
}
