import { chunksOf } from '../base/chunks.ts'
import { readPartition } from './dynamo-reads.ts'
import { transact } from './dynamo-transactions.ts'
import type { ItemKey, LedgerTable } from './items.ts'

/*
 * SQS shows ten messages of a group. So a dead letter can be resolved while its copy is out of reach. The ledger notes
 * such a leftover. Otherwise later commands could not tell it from a hidden message that somebody has to look at.
 */

/** A copy that should be in a dead-letter queue. */
export type ExpectedCopy = {
  readonly copyId: string
  /** Of the event. */
  readonly id: string
  readonly groupHash: string
  /** When it was sent, in ms since 1970. */
  readonly since: number
  readonly bodyHash?: string | undefined
}

const keyOf = (queue: string, copyId = ''): ItemKey => ({
  pk: `leftovers ${queue}`,
  sk: `! ${copyId}`,
})

const PER_TRANSACTION = 25
/** No queue keeps a message for longer. */
const KEEP_MS = 14 * 86_400_000

/** `queue`: the name of the dead-letter queue. */
export async function readLeftovers(ledger: LedgerTable, queue: string): Promise<readonly ExpectedCopy[]> {
  const items = await readPartition(ledger, keyOf(queue).pk)
  return items.flatMap(({ copy }) => (copy === undefined ? [] : [copy as ExpectedCopy]))
}

/** Notes copies that were left in a queue, and deletes the notes of those that are gone. */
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
