import { OutboxError } from '../../base/errors.ts'
import { silentTelemetry } from '../../base/telemetry.ts'
import { createTimeBudget } from '../../base/time-budget.ts'
import { createBreaker } from '../../destination/breaker.ts'
import { outgoingMessage } from '../../destination/destinations.ts'
import { createSqsPublisher } from '../../destination/publishers/sqs-publisher.ts'
import { createSender } from '../../destination/sender.ts'
import { encodeRerun } from '../../event/codec.ts'
import { sha256 } from '../../event/event.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { keyText } from '../../table/row.ts'
import { eventIn } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { ReplayRecord } from './dynamo-replay-record.ts'
import type { ReplayOptions } from './selection/replay-options.ts'
import { unseenHandlers } from './unseen-handlers.ts'

/** Sends one event of a replay. Resolves to false if the event is rejected. */
export type Send = (row: PendingRow, handlers: readonly string[], round?: number) => Promise<boolean>

/**
 * Returns a sender that passes each event to the `handle` callback. If the callback throws, the sender aborts `stop`
 * immediately, so that the groups being replayed concurrently do not call it again.
 */
export function createCallbackSender({ handle }: ReplayOptions, stop: AbortController): Send {
  return async ({ body }) => {
    const event = eventIn(body)
    if (event === undefined) return false

    try {
      await handle?.(event)
      return true
    } catch (error) {
      stop.abort()
      throw error
    }
  }
}

/** Returns a function that sends an event to a consumer's queue, in the same message format as the relay. */
export function createQueueSender(
  { sqs, clock }: CheckedSystem,
  consumer: WiredConsumer,
  record: ReplayRecord,
  options: ReplayOptions,
): Send {
  const { queueUrl } = consumer
  const unseen = unseenHandlers(consumer, options)
  const flags = { ...(options.withEvents && { events: true as const }), ...(unseen.length > 0 && { unseen }) }

  const publisher = createSqsPublisher({ client: sqs, queueUrl, name: 'replay' })
  const budget = createTimeBudget(clock, Number.POSITIVE_INFINITY)
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const breaker = createBreaker(clock)
  const sender = createSender({ publisher, breaker, clock, budget, logger, telemetry: silentTelemetry })

  return async (row, handlers, round = record.round) => {
    // The message's `round` tells a replay from a duplicate: a handler runs an event once per round, and the original
    // delivery has round 0.
    const rerun = encodeRerun({ round, handlers, ...flags })
    const message = {
      ...outgoingMessage(row),
      deduplicationId: sha256(`${record.name} ${round} ${keyText(row)}`),
      rerun,
    }

    const outcome = await sender.send(message, Number.POSITIVE_INFINITY)
    if (outcome.status === 'accepted' || outcome.status === 'refused') return outcome.status === 'accepted'
    throw new OutboxError(
      'UNAVAILABLE',
      `The queue ${queueUrl} did not accept an event (${outcome.reason}). Run the same replay again, with the same absolute times: it continues from there.`,
    )
  }
}
