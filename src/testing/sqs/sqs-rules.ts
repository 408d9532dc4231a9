/**
 * A message attribute as it appears in an SQS request. This file validates such requests by the rules in
 * https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference.
 */

export type WireAttribute = { DataType: string; StringValue?: string; BinaryValue?: string }

/** A message in the format of a `SendMessageBatch` entry: `Id`, `MessageBody`, `MessageGroupId` and so on. @opaque */
export type WireEntry = {
  Id: string
  MessageBody: string
  MessageAttributes?: Readonly<Record<string, WireAttribute>>
  MessageGroupId?: string | undefined
  MessageDeduplicationId?: string
  DelaySeconds?: number
}

export type SqsFault = { readonly code: string; readonly message: string; readonly senderFault: boolean }

export type QueueRules = {
  readonly fifo: boolean
  /** Whether the queue has `ContentBasedDeduplication` enabled. */
  readonly contentBased: boolean
  /**
   * True if the queue's `DeduplicationScope` is `messageGroup`, so that different groups can use the same deduplication
   * id.
   */
  readonly perGroup: boolean
  readonly maxMessageBytes: number
}

const MAX_BATCH_BYTES = 1_048_576
export const MAX_VISIBILITY_SECONDS = 43_200
const MAX_BATCH_ENTRIES = 10
const MAX_ATTRIBUTES = 10

const ENTRY_ID = /^[A-Za-z0-9_-]{1,80}$/
/** The valid format of `MessageGroupId` and `MessageDeduplicationId`. */
const FIFO_ID = /^[\x21-\x7e]{1,128}$/
const FORBIDDEN = /[^\t\n\r\u{20}-\u{D7FF}\u{E000}-\u{FFFD}\u{10000}-\u{10FFFF}]/u

/** The allowed range of the numeric attributes. */
const RANGES = {
  DelaySeconds: [0, 900],
  MaximumMessageSize: [1024, MAX_BATCH_BYTES],
  MessageRetentionPeriod: [60, 1_209_600],
  ReceiveMessageWaitTimeSeconds: [0, 20],
  VisibilityTimeout: [0, MAX_VISIBILITY_SECONDS],
} as const

const OTHER_ATTRIBUTES = [
  'ContentBasedDeduplication',
  'DeduplicationScope',
  'FifoQueue',
  'FifoThroughputLimit',
  'KmsDataKeyReusePeriodSeconds',
  'KmsMasterKeyId',
  'Policy',
  'RedriveAllowPolicy',
  'RedrivePolicy',
  'SqsManagedSseEnabled',
]

/** Validates a queue's attributes. Returns the SQS error, or undefined if they are valid. */
export function attributesFault(attributes: Readonly<Record<string, string>>): SqsFault | undefined {
  const unknown = Object.keys(attributes).find((name) => !(name in RANGES || OTHER_ATTRIBUTES.includes(name)))
  if (unknown !== undefined) return fault('InvalidAttributeName', `Unknown Attribute ${unknown}.`)

  const wrong = Object.entries(RANGES).find(([name, [least, most]]) => {
    const value = Number(attributes[name] ?? least)
    return !(Number.isInteger(value) && value >= least && value <= most)
  })
  return wrong && fault('InvalidAttributeValue', `Invalid value for the parameter ${wrong[0]}.`)
}

/**
 * Validates the number and ids of a batch's entries. Returns the error that fails the whole request, or undefined if
 * the batch is valid.
 */
export function batchFault(entries: readonly { readonly Id: string }[]): SqsFault | undefined {
  const ids = entries.map((entry) => entry.Id)
  if (entries.length === 0) return fault('EmptyBatchRequest', 'There should be at least one entry in the request.')
  if (entries.length > MAX_BATCH_ENTRIES) {
    return fault(
      'TooManyEntriesInBatchRequest',
      `Maximum number of entries per request are 10. You have sent ${entries.length}.`,
    )
  }
  if (!ids.every((id) => ENTRY_ID.test(id))) {
    return fault(
      'InvalidBatchEntryId',
      'A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at most 80 letters long.',
    )
  }
  if (new Set(ids).size < ids.length)
    return fault('BatchEntryIdsNotDistinct', 'Two or more batch entries have the same id.')
  return undefined
}

/**
 * Validates a `SendMessageBatch` request as a whole. In addition to {@link batchFault}, it checks the 1 MiB total size,
 * and that each message has a deduplication id if the queue requires one.
 */
export function sendBatchFault(entries: readonly WireEntry[], rules: QueueRules): SqsFault | undefined {
  const bytes = entries.reduce((sum, entry) => sum + messageBytes(entry), 0)
  const tooLong = fault(
    'BatchRequestTooLong',
    `Batch requests cannot be longer than ${MAX_BATCH_BYTES} bytes. You have sent ${bytes} bytes.`,
  )
  const missingId = entries.map((entry) => missingIdFault(entry, rules)).find((found) => found !== undefined)
  return batchFault(entries) ?? (bytes > MAX_BATCH_BYTES ? tooLong : missingId)
}

/** Validates one message. Returns the error that fails only this batch entry, or undefined if the message is valid. */
export function entryFault(entry: WireEntry, rules: QueueRules): SqsFault | undefined {
  return (
    contentFault(entry, rules) ?? groupFault(entry) ?? (rules.fifo ? fifoFault(entry, rules) : standardFault(entry))
  )
}

function contentFault(entry: WireEntry, { maxMessageBytes }: QueueRules): SqsFault | undefined {
  const attributes = Object.entries(entry.MessageAttributes ?? {})
  const texts = [entry.MessageBody, ...attributes.map(([, { StringValue = '' }]) => StringValue)]

  if (entry.MessageBody === '') return fault('MissingParameter', 'The request must contain the parameter MessageBody.')
  if (texts.some((text) => FORBIDDEN.test(text))) {
    return fault(
      'InvalidMessageContents',
      'Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF.',
    )
  }
  if (attributes.length > MAX_ATTRIBUTES) {
    return invalid(`Number of message attributes [${attributes.length}] exceeds the allowed maximum [10].`)
  }
  if (attributes.some(([name, { StringValue, BinaryValue }]) => name === '' || !(StringValue || BinaryValue))) {
    return invalid('A message attribute must have a name and a value that are not empty.')
  }
  return messageBytes(entry) > maxMessageBytes
    ? invalid(`One or more parameters are invalid. Reason: Message must be shorter than ${maxMessageBytes} bytes.`)
    : undefined
}

function groupFault({ MessageGroupId: group }: WireEntry): SqsFault | undefined {
  if (group === undefined || FIFO_ID.test(group)) return undefined
  return invalid('The parameter MessageGroupId can only include 1 to 128 alphanumeric and punctuation characters.')
}

function fifoFault(entry: WireEntry, rules: QueueRules): SqsFault | undefined {
  const { MessageGroupId: group, MessageDeduplicationId: id } = entry
  if (group === undefined) return fault('MissingParameter', 'The request must contain the parameter MessageGroupId.')
  if (entry.DelaySeconds)
    return invalid('The request include parameter DelaySeconds that is not valid for this queue type.')
  return id !== undefined && !FIFO_ID.test(id)
    ? invalid('The parameter MessageDeduplicationId can only include 1 to 128 alphanumeric and punctuation characters.')
    : missingIdFault(entry, rules)
}

function missingIdFault(entry: WireEntry, { fifo, contentBased }: QueueRules): SqsFault | undefined {
  if (!fifo || contentBased || entry.MessageDeduplicationId !== undefined) return undefined
  return invalid(
    'The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly.',
  )
}

function standardFault(entry: WireEntry): SqsFault | undefined {
  return entry.MessageDeduplicationId === undefined
    ? undefined
    : invalid('The request include parameter MessageDeduplicationId that is not valid for this queue type.')
}

/** The size of a message: its body, and the name, type and value of each attribute. */
export function messageBytes({ MessageBody, MessageAttributes = {} }: WireEntry): number {
  let bytes = Buffer.byteLength(MessageBody)
  for (const [name, { DataType, StringValue = '', BinaryValue = '' }] of Object.entries(MessageAttributes)) {
    bytes += Buffer.byteLength(name) + Buffer.byteLength(DataType) + Buffer.byteLength(StringValue)
    bytes += Buffer.byteLength(BinaryValue, 'base64')
  }
  return bytes
}

export function fault(code: string, message: string, senderFault = true): SqsFault {
  return { code, message, senderFault }
}

function invalid(message: string): SqsFault {
  return fault('InvalidParameterValue', message)
}
