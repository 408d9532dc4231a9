import type { Message } from '@aws-sdk/client-sqs'
import { sha256 } from '../../event/event.ts'
import { readDeadLetter } from '../letters/read-copy.ts'

/** The messages that this pass has sent back to their queue, and that became dead letters again. */
type RedriveTracker = { readonly has: (message: Message) => boolean; readonly add: (message: Message) => void }

/**
 * If a handler still fails, its message comes back at once. Without this check, a pass would redrive it again and
 * again. A message has come back if it has the same body and handlers as one that was sent, and is newer by SQS's
 * clock. `as`: the new name under which the messages were sent.
 */
export function createRedriveTracker(as?: string): RedriveTracker {
  const received = new Map<string, number>()
  const nameOf = (handlers: readonly string[], { Body }: Message): string => sha256(`${handlers.join()} ${Body}`)
  // A message that SQS moved names no handler. It comes back as one message for each handler that fails.
  const namesOf = (message: Message): string[] =>
    [readDeadLetter(message).handlers, []].map((handlers) => nameOf(handlers, message))
  return {
    has: (message) => {
      const sent = Number(message.Attributes?.SentTimestamp)
      return namesOf(message).some((name) => sent >= (received.get(name) ?? Number.POSITIVE_INFINITY))
    },
    add: (message) =>
      received.set(
        nameOf(
          as === undefined ? readDeadLetter(message).handlers.filter((name) => !name.endsWith('/-')) : [as],
          message,
        ),
        Number(message.Attributes?.ApproximateFirstReceiveTimestamp),
      ),
  }
}
