import type { Message } from '@aws-sdk/client-sqs'
import { sha256 } from '../../event/event.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { readDeadLetter } from '../stored-messages/read-copy.ts'

/** `add` records a redriven message. `has` tells whether a DLQ message is a recorded message that has failed again. */
type RedriveTracker = { readonly has: (message: Message) => boolean; readonly add: (message: Message) => void }

/**
 * Prevents a redrive loop. If a handler still fails, its message can return to the DLQ while the redrive is still
 * reading that queue.
 *
 * A message counts as returned if it has the same body and handlers as a redriven one, and a later SQS timestamp. `as`
 * is the new handler name, if the redrive uses one.
 */
export function createRedriveTracker(as?: string): RedriveTracker {
  const received = new Map<string, number>()
  const nameOf = (handlers: readonly string[], { Body }: Message): string => sha256(`${handlers.join()} ${Body}`)
  // Also match on the body alone. A message that SQS moved to the DLQ after `maxReceiveCount` names no handler. If it
  // fails again after a redrive, it comes back with a handler's name.
  const namesOf = (message: Message): string[] =>
    [readDeadLetter(message).handlers, []].map((handlers) => nameOf(handlers, message))

  return {
    has: (message) => {
      const sent = Number(message.Attributes?.SentTimestamp)
      return namesOf(message).some((name) => sent >= (received.get(name) ?? Number.POSITIVE_INFINITY))
    },
    add: (message) => {
      const handlers =
        as === undefined ? readDeadLetter(message).handlers.filter((name) => !isConsumerWide(name)) : [as]
      return received.set(nameOf(handlers, message), Number(message.Attributes?.ApproximateFirstReceiveTimestamp))
    },
  }
}
