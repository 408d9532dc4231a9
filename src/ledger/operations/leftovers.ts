import { chunksOf } from '../../base/chunks.ts'
import type { ItemKey, LedgerTable } from '../format/items.ts'
import { readPartition } from '../store/dynamo-reads.ts'
import { transact } from '../store/dynamo-transactions.ts'

/*
 * Tracks stale DLQ messages. SQS returns only the first ten messages of a FIFO group. So if an operator redrives or
 * discards a group's eleventh dead letter, the CLI cannot receive its DLQ message to delete it. The ledger records such
 * messages, so that later commands do not report them as unresolved dead letters.
 */

/** Identifies the message that a dead letter is expected to have in the DLQ. */
export type ExpectedCopy = {
  readonly copyId: string
  /** The event id. */
  readonly id: string
  readonly groupHash: string
  /** When the message was sent to the DLQ, in epoch milliseconds. */
  readonly since: number
  readonly bodyHash?: string | undefined
}

const keyOf = (queue: string, copyId = ''): ItemKey => ({
  pk: `leftovers ${queue}`,
  sk: `! ${copyId}`,
})

const PER_TRANSACTION = 25
/** The maximum message retention of SQS. */
const KEEP_MS = 14 * 86_400_000

/**
 * Lists the messages that are still in the DLQ named `queue` although their dead letters were redriven or discarded.
 */
export async function readLeftovers(ledger: LedgerTable, queue: string): Promise<readonly ExpectedCopy[]> {
  const items = await readPartition(ledger, keyOf(queue).pk)
  return items.flatMap(({ copy }) => (copy === undefined ? [] : [copy as ExpectedCopy]))
}

/**
 * Tracks the DLQ messages whose dead letters are already redriven or discarded. Adds a record for each message in
 * `left`, which is still in the DLQ, and clears the record for each message in `gone`.
 */
export async function noteLeftovers(
  ledger: LedgerTable,
  queue: string,
  left: readonly ExpectedCopy[],
  gone: readonly ExpectedCopy[],
): Promise<void> {
  const expires = Math.floor((ledger.clock.now() + KEEP_MS) / 1000)
  const changes = [
    ...left.map((copy) => ({ key: keyOf(queue, copy.copyId), set: { copy, expires } })),
    ...gone.map(({ copyId }) => ({ key: keyOf(queue, copyId), set: { copy: undefined, expires } })),
  ]
  for (const page of chunksOf(changes, PER_TRANSACTION)) await transact(ledger, page)
}
