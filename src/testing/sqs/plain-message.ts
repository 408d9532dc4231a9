import { omitUndefined } from '../../base/members.ts'
import type { StoredMessage } from './queue-state.ts'
import type { WireEntry } from './sqs-rules.ts'

/** @deprecated Call `LocalQueue.accept` with the fields of a `SendMessage` request instead, such as `MessageBody`. */
export type PlainMessage = Omit<StoredMessage, 'sentAt' | 'visibleAt' | 'receiveCount'> & {
  readonly delaySeconds?: number
}

export function toEntry(message: PlainMessage): Omit<WireEntry, 'Id'> {
  return {
    MessageBody: message.body,
    MessageAttributes: message.attributes,
    MessageGroupId: message.groupId,
    MessageDeduplicationId: message.deduplicationId ?? message.messageId,
    ...omitUndefined({ DelaySeconds: message.delaySeconds }),
  }
}
