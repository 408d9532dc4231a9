import { queueName } from '../store/sqs-queues.ts'
import type { OtherRun } from '../stored-messages/other-handlers.ts'
import type { DeadLetter } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem, ConsumerResources } from '../system.ts'
import { covers } from '../wiring/holding.ts'
import { receiverOf, runsHandler } from '../wiring/namesakes.ts'

/*
 * A hold belongs to one consumer name and one queue. If either has changed since, only the handlers that have an event
 * in the hold, and have kept their full name, still find it. New events can then *bypass* the hold.
 */

/** Returns the consumer that would run the held event, if new events there can bypass its hold. */
export function bypassingConsumer(
  { consumers }: CheckedSystem,
  letter: DeadLetter,
  as: string | undefined,
): ConsumerResources | undefined {
  const { hold, consumer, name, queue, item } = letter
  if (hold === undefined || consumer === undefined) return undefined

  const receiver = receiverOf(consumers, consumer, as ?? name, item.type)
  const hasMoved = queue !== undefined && queue !== queueName(receiver.queueUrl)
  return hasMoved || !covers(letter, as ?? name) ? receiver : undefined
}

/** Returns a handler of `receiver` that should have waited in the hold, but has started a later event. */
export function findBypasser(receiver: ConsumerResources, ahead: readonly OtherRun[]): string | undefined {
  const isInReceiver = (name: string): boolean => receiver.handlers === undefined || runsHandler(receiver, name)
  return ahead.find(({ handler, state, holds }) => state === 'started' && holds && isInReceiver(handler))?.handler
}
