import { valuesOf } from '../several.ts'
import { readQueueDepth } from '../store/sqs-queues.ts'
import type { OutboxSystem } from '../system.ts'
import { consumerOf, matchConsumer } from '../wiring/consumer-of.ts'

/**
 * The approximate number of queued messages for which the ledger has no unfinished row, such as those not yet received.
 * Commands find events through the ledger, so they miss these.
 */
export type OnlyQueued = { readonly consumer: string; readonly messages: number }

/**
 * Estimates the queued messages without a ledger row, by subtracting the events in `rows` from each queue's depth. If a
 * handler name matches no consumer, all queues are checked. Unreadable queues are omitted.
 */
export async function readOnlyQueued(
  system: OutboxSystem,
  handler: string | readonly string[] | undefined,
  rows: readonly { readonly id: string; readonly handler: string }[],
): Promise<readonly OnlyQueued[]> {
  const named = valuesOf(handler).map((name) => matchConsumer(system.consumers, { name }).consumers)
  const consumers = named.length > 0 && named.every(({ length }) => length > 0) ? named.flat() : system.consumers
  const queues = new Map(consumers.map(({ queueUrl, name }) => [queueUrl, name]))
  const read = async ([queueUrl, consumer]: readonly [string, string]): Promise<OnlyQueued> => {
    const { visible, inFlight } = await readQueueDepth(system.sqs, queueUrl)
    const own = rows.filter((row) => (consumerOf(system, { name: row.handler })?.queueUrl ?? queueUrl) === queueUrl)
    return { consumer, messages: visible + inFlight - new Set(own.map(({ id }) => id)).size }
  }
  return (await Promise.all([...queues].map(read))).filter(({ messages }) => messages > 0)
}
