import { valuesOf } from '../one-or-many.ts'
import { countAllMessages } from '../store/sqs-queues.ts'
import type { OutboxSystem } from '../system.ts'
import { ignoreUnlessRequired } from '../unchecked.ts'
import { consumerOf, matchConsumer } from '../wiring/consumer-of.ts'

/**
 * The approximate number of messages in a consumer's queue that have no unfinished ledger row, for example because they
 * were never received. Commands such as `discard` find events through the ledger, so they miss these messages.
 */
export type OnlyQueued = { readonly consumer: string; readonly messages: number }

/**
 * Estimates how many queued messages have no ledger row: each queue's depth, minus its events in `rows`. Checks the
 * queues of the given handlers, or all queues if a handler matches no known consumer. Queues that cannot be read are
 * omitted, unless the operation requires the read.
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
    const queued = (await countAllMessages(system.sqs, queueUrl).catch(ignoreUnlessRequired)) ?? 0
    const own = rows.filter((row) => (consumerOf(system, { name: row.handler })?.queueUrl ?? queueUrl) === queueUrl)
    return { consumer, messages: queued - new Set(own.map(({ id }) => id)).size }
  }
  return (await Promise.all([...queues].map(read))).filter(({ messages }) => messages > 0)
}
