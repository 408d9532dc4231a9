import type { SqsRecord } from '../../../src/consumer/queue.ts'
import type { StoredMessage } from '../../../src/testing/sqs/queue-state.ts'

/** Converts a queue's message to the record that Lambda passes to a consumer. */
export function sqsRecord(message: StoredMessage, arn: string): SqsRecord {
  const { messageId, body, groupId, handle = '', receiveCount, sentAt, attributes } = message
  const messageAttributes = Object.entries(attributes).map(([key, { DataType, StringValue, BinaryValue }]) => [
    key,
    { dataType: DataType, stringValue: StringValue, binaryValue: BinaryValue },
  ])
  return {
    messageId,
    receiptHandle: handle,
    body,
    attributes: {
      ApproximateReceiveCount: String(receiveCount),
      SentTimestamp: String(sentAt),
      MessageGroupId: groupId,
    },
    messageAttributes: Object.fromEntries(messageAttributes),
    eventSourceARN: arn,
  }
}
