import type { LedgerTable } from '../../ledger/items.ts'
import { queueName } from '../store/sqs-queues.ts'
import { type ConsumerResources, covers, type OutboxSystem } from '../system.ts'

/** The consumer that runs a handler. `queue`: the name of the queue that its message came from, if that is known. */
export function consumerOf(
  { consumers }: OutboxSystem,
  { ledger, name, queue }: { readonly ledger: LedgerTable; readonly name: string; readonly queue?: string },
): ConsumerResources | undefined {
  const sharing = consumers.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  return (
    sharing.find(({ queueUrl }) => queueName(queueUrl) === queue) ??
    sharing.find((consumer) => covers(consumer.name, name)) ??
    (queue === undefined && sharing.length === 1 ? sharing[0] : undefined)
  )
}
