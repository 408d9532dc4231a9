import type { Logger } from '../base/telemetry.ts'
import type { Message } from './message.ts'

/*
 * Warns about mistakes in a user's own SQS poller, which calls the consumer in place of a Lambda event source mapping.
 * Such a poller may pass incomplete records, or several batches at once. Both mistakes would otherwise go unnoticed.
 */

const ASK_FOR_SYSTEM_ATTRIBUTES = "the poller must receive with MessageSystemAttributeNames: ['All']"
const ASK_FOR_MESSAGE_ATTRIBUTES =
  "the poller must receive with MessageAttributeNames: ['All'], and pass them in Lambda's format"
const CONCURRENT_BATCHES =
  'several batches run in this process at once, so a crash can dead-letter healthy events; the poller must pass one batch at a time'

/**
 * The warning to log when a user's own SQS poller delivers an event that is already a dead letter. The message may be a
 * redrive, which only a message attribute tells apart from a duplicate. If the poller does not request attributes, the
 * consumer drops the redrive.
 */
export const DROPPED_DEAD_LETTER = `a message was dropped because its event is a dead letter; if it was redriven, ${ASK_FOR_MESSAGE_ATTRIBUTES}`

function mistakesIn({ queueArn, envelope }: Message): readonly string[] {
  const { attributes, messageAttributes } = envelope.sqs ?? {}
  const mistakes: string[] = []
  if (queueArn.endsWith('.fifo') && !attributes?.MessageGroupId)
    mistakes.push(`a FIFO record has no MessageGroupId, so events can run out of order; ${ASK_FOR_SYSTEM_ATTRIBUTES}`)
  else if (!attributes?.ApproximateReceiveCount || !attributes.SentTimestamp)
    mistakes.push(
      `a record lacks ApproximateReceiveCount or SentTimestamp, which retries need; ${ASK_FOR_SYSTEM_ATTRIBUTES}`,
    )

  if (!queueArn.endsWith('.fifo') && attributes?.SequenceNumber)
    mistakes.push(
      "a FIFO record does not name its queue, so events can run out of order; the poller must set eventSourceARN to the queue's ARN",
    )

  if (!messageAttributes || Object.values(messageAttributes).some((attribute) => !attribute?.dataType))
    mistakes.push(
      `a record has no readable messageAttributes, so redriven and replayed events are dropped; ${ASK_FOR_MESSAGE_ATTRIBUTES}`,
    )

  return mistakes
}

/**
 * Checks a batch from a custom poller. Call it when the batch starts, and call the returned function when the batch
 * ends.
 */
type PollerCheck = (logger: Logger, messages: readonly Message[]) => () => void

/**
 * Creates a check that warns once about each misconfiguration of a custom SQS poller. The batch is processed
 * regardless.
 */
export function createPollerCheck(): PollerCheck {
  const logged = new Set<string>()
  let running = 0

  return (logger, messages) => {
    const mistakes = messages.flatMap(mistakesIn)
    if (running > 0) mistakes.push(CONCURRENT_BATCHES)
    for (const mistake of mistakes) {
      if (!logged.has(mistake)) logger.warn(mistake, {})
      logged.add(mistake)
    }

    running += 1
    return () => {
      running -= 1
    }
  }
}
