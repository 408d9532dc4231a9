import type { Message } from '@aws-sdk/client-sqs'
import { sha256 } from '../../event/event.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { readDeadLetter, wasMovedBySqs } from '../stored-messages/read-copy.ts'

/*
 * Has a DLQ message returned, that is, did this run send it, and has it failed again? Redriving it again could loop.
 * Its body alone does not tell, because different messages can have the same one.
 *
 *   1. SQS has moved it to the DLQ. It has returned if this run sent its message id.
 *   2. Otherwise it is a consumer's copy, with a message id of its own. It has returned if it was sent after this run
 *      first took a message with the same body and handlers.
 *
 * The times of rule 2 are all from SQS, because the operator's clock may be wrong.
 */

type RedriveTracker = {
  /** Call this with each batch from the DLQ, before `add`. */
  readonly noteReceived: (batch: readonly Message[]) => void
  /** Records a message that is about to be redriven. */
  readonly add: (message: Message) => void
  readonly hasReturned: (message: Message) => boolean
}

/** `sentIds` gets the SQS message ids that the run sends. `as` is the new handler name, if the redrive uses one. */
export function createRedriveTracker(sentIds: ReadonlySet<string>, as?: string): RedriveTracker {
  const firstTaken = new Map<string, number>()
  // The latest time that SQS has reported. A message's own first receive may be long ago, for example in a listing.
  let sqsTime = 0

  const nameOf = (handlers: readonly string[], { Body }: Message): string => sha256(`${handlers.join()} ${Body}`)
  // Also match on the body alone. A message that SQS moved to the DLQ after `maxReceiveCount` names no handler. If it
  // fails again after a redrive, it comes back with a handler's name.
  const namesOf = (message: Message): string[] =>
    [readDeadLetter(message).handlers, []].map((handlers) => nameOf(handlers, message))

  return {
    noteReceived: (batch) => {
      const times = batch.map(({ Attributes }) => Number(Attributes?.ApproximateFirstReceiveTimestamp))
      sqsTime = Math.max(sqsTime, ...times)
    },
    add: (message) => {
      const handlers =
        as === undefined ? readDeadLetter(message).handlers.filter((name) => !isConsumerWide(name)) : [as]
      const name = nameOf(handlers, message)
      if (!firstTaken.has(name)) firstTaken.set(name, sqsTime)
    },
    hasReturned: (message) => {
      if (wasMovedBySqs(message)) return sentIds.has(message.MessageId ?? '')

      const sent = Number(message.Attributes?.SentTimestamp)
      return namesOf(message).some((name) => sent >= (firstTaken.get(name) ?? Number.POSITIVE_INFINITY))
    },
  }
}
