import { decodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import type { LocalQueue } from '../../../src/testing/sqs/local-queue.ts'

/** `handler` is the one that the message is meant for, or `c/-` for all. */
export type Sent = { readonly body: string; readonly sentAt: number; readonly handler: string }

export type QueueRecord = {
  /** Every message that the queue has accepted, by its id. */
  readonly sent: ReadonlyMap<string, Sent>
  /** The messages that the consumer has not deleted, oldest first. SQS may have expired some. */
  readonly undeleted: () => Sent[]
}

/** Records a queue's messages, which SQS itself shows only by receiving them. */
export function recordQueue(queue: LocalQueue, now: () => number): QueueRecord {
  const { accept, delete: remove } = queue
  const sent = new Map<string, Sent>()
  const undeleted = new Map<string, Sent>()
  const recording: Pick<LocalQueue, 'accept' | 'delete'> = {
    accept: (entry, moved) => {
      const accepted = accept(entry, moved)
      if (!accepted.isNew || !('MessageBody' in entry)) return accepted
      const rerun = decodeRerun(entry.MessageAttributes?.[RERUN_ATTRIBUTE]?.StringValue ?? '')
      const message = { body: entry.MessageBody, sentAt: now(), handler: rerun?.handlers[0] ?? 'c/-' }
      for (const messages of [sent, undeleted]) messages.set(accepted.messageId, message)
      return accepted
    },
    delete: (handle) => {
      const result = remove(handle)
      // A local queue's receipt handle is the message id, a dot and a number.
      if (result === 'ok') undeleted.delete(handle.replace(/\.\d+$/, ''))
      return result
    },
  }
  Object.assign(queue, recording)
  return { sent, undeleted: () => [...undeleted.values()] }
}
