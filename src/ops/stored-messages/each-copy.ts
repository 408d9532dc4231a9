import type { Message } from '@aws-sdk/client-sqs'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { groupInSortKey, indexSortKey } from '../../ledger/format/open-index.ts'
import { type ExpectedCopy, noteLeftovers, readLeftovers } from '../../ledger/operations/leftovers.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { type DeadLetterQueue, deadLetterQueues, deleteFromDlq, queueName } from '../store/sqs-queues.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import type { DlqCopy } from './classify-copy.ts'
import {
  addNewDeadLetters,
  allHiddenCopies,
  type CopyInventory,
  createInventory,
  expectedCopy,
  hasReceivedAll,
  hiddenCopiesOf,
  recordReceived,
} from './copy-inventory.ts'
import { createMatcher } from './match-copy.ts'
import { groupOf, readDeadLetter } from './read-copy.ts'
import { type DeadLetter, readStoredLetters } from './stored-letters.ts'
import { walkDeadLetters } from './walk-queue.ts'

/*
 * Shows a command the messages in the dead-letter queues (DLQs), and reports those that SQS did not return.
 *
 * A *copy* is a dead letter's message in the DLQ. A *leftover* is a copy whose dead letter is already resolved. If a
 * command resolves a dead letter but cannot receive its copy, it records that leftover in the ledger. For each DLQ:
 *
 *   1. List the copies that it should contain: those of the dead letters, and the recorded leftovers.
 *   2. Receive its messages in batches. Match each to its dead letter, and pass the batch to the command's `visit`.
 *   3. Report what remains, including the expected copies that SQS did not return.
 */

/** Deletes messages from the DLQ, and returns those that were deleted successfully. */
export type RemoveCopies = (copies: readonly DlqCopy[]) => Promise<readonly DlqCopy[]>

/** Called for each batch of copies. Those that it does not remove stay in the DLQ. */
type Visit = (copies: readonly DlqCopy[], remove: RemoveCopies) => Promise<void>

type Options = {
  readonly signal?: AbortSignal | undefined
  readonly unchecked: Unchecked
  /**
   * The ledger rows of the events that the caller is looking for. Some DLQ messages have no readable event id if their
   * body is in a custom format. Such a message is matched to one of these rows by its SQS deduplication id.
   */
  readonly named?: readonly LedgerEntry[]
  /**
   * Set if the caller wants only the copies of the given dead letters. Other DLQs and other groups are then left out,
   * and reading stops once the expected copies of their groups are received. The total of `hidden` is 0.
   */
  readonly isExact?: boolean
}

/** The messages that remain in one DLQ after it was read. */
type DlqRemainder = {
  readonly queueUrl: string
  /** The copies that should exist according to the ledger, but that SQS did not return. */
  readonly unseen: readonly ExpectedCopy[]
  /** How many further messages SQS counts in the DLQ but did not return. */
  readonly hidden: number
  /** How many leftovers stay in the DLQ, whether SQS returned them or not. */
  readonly leftover: number
  /**
   * Call this with the dead letters that the command has redriven or discarded. It records their `unseen` copies as
   * leftovers, and returns their number. It also clears the records of the leftovers that were deleted.
   */
  readonly leave: (resolved: readonly DeadLetter[]) => Promise<number>
}

type DlqRemainders = Pick<DlqRemainder, 'hidden' | 'leftover'> & { readonly queues: readonly DlqRemainder[] }

/** Reads the DLQs one after another, and matches their messages to the dead letters from the ledgers (`letters`). */
export async function eachCopy(
  system: CheckedSystem,
  letters: readonly DeadLetter[],
  options: Options,
  visit: Visit,
): Promise<DlqRemainders> {
  const queues: DlqRemainder[] = []
  for (const queue of deadLetterQueues(system)) {
    const consumers = system.consumers.filter((one) => one.deadLetterQueueUrl === queue.deadLetterQueueUrl)
    const ownLetters = letters.filter(({ item }) => item.queueUrl === queue.deadLetterQueueUrl)
    if (options.signal?.aborted || (options.isExact && ownLetters.length === 0)) continue
    queues.push(await readQueue({ ...system, consumers, ledgerTables: [] }, queue, ownLetters, options, visit))
  }

  const sum = (field: 'hidden' | 'leftover'): number => queues.reduce((total, queue) => total + queue[field], 0)
  return { queues, hidden: options.isExact ? 0 : sum('hidden'), leftover: sum('leftover') }
}

/** Reads one DLQ. `system` and `letters` contain only the consumers and dead letters that belong to it. */
async function readQueue(
  system: CheckedSystem,
  queue: DeadLetterQueue,
  letters: readonly DeadLetter[],
  options: Options,
  visit: Visit,
): Promise<DlqRemainder> {
  const { isExact = false } = options
  const { deadLetterQueueUrl: queueUrl } = queue
  const ledger = ledgers(system)[0] as LedgerTable

  const leftovers = (await ifAllowed(readLeftovers(ledger, queueName(queueUrl)), 'leftovers', new Set())) ?? []
  const inventory = createInventory(queueUrl, letters, leftovers, { expectsRedriven: isExact })
  const match = createMatcher(system, inventory, options)
  const groupHashes = new Set(letters.map(({ groupHash }) => groupHash))
  const stopEarly = new AbortController()
  const signal = AbortSignal.any([stopEarly.signal, options.signal ?? stopEarly.signal])

  const visitBatch = async (messages: readonly Message[]): Promise<readonly Message[]> => {
    const relevant = isExact ? messages.filter((message) => mayBelongTo(message, letters, groupHashes)) : messages
    const copies = await Promise.all(relevant.map(match))
    const deleted = await visitAndDelete(queue, copies, visit)

    for (const copy of copies) recordReceived(inventory, copy, deleted.includes(copy.message) ? 'deleted' : 'kept')
    if (isExact && inventory.deadLetters.size > 0 && hasReceivedAll(inventory, groupHashes)) stopEarly.abort()
    return deleted
  }

  const { hidden } = await walkDeadLetters(queue, visitBatch, {
    signal,
    now: () => system.clock.now(),
    expected: (group) => hiddenCopiesOf(inventory, group).length,
    onlyExpected: isExact,
    // Events can become dead letters during the read. Listing them again is cheaper than searching the DLQ for them.
    refresh: async () => {
      const current = await readStoredLetters(system, { signal, unchecked: new Set() })
      addNewDeadLetters(inventory, current.letters)
    },
  })
  return remainderOf(ledger, inventory, hidden)
}

/** Whether a message has the id or the group of one of `letters`. Also true if its event cannot be read. */
function mayBelongTo(message: Message, letters: readonly DeadLetter[], groupHashes: ReadonlySet<string>): boolean {
  const { id, event } = readDeadLetter(message)
  if (event === undefined || letters.some((letter) => letter.id === id)) return true
  return groupHashes.has(groupInSortKey(indexSortKey({ id, name: '', event, groupId: groupOf(message) })))
}

/** Passes the copies to `visit`, and returns the messages that it has deleted. */
async function visitAndDelete(
  queue: DeadLetterQueue,
  copies: readonly DlqCopy[],
  visit: Visit,
): Promise<readonly Message[]> {
  const deleted: Message[] = []
  await visit(copies, async (chosen) => {
    const messages = chosen.map(({ message }) => message)
    deleted.push(...(await deleteFromDlq(queue, messages)))
    return chosen.filter(({ message }) => deleted.includes(message))
  })
  return deleted
}

/** `notReturned` estimates how many messages SQS did not return. The inventory can name some or all of them. */
function remainderOf(ledger: LedgerTable, inventory: CopyInventory, notReturned: number): DlqRemainder {
  const { queueUrl } = inventory
  const unseen = notReturned === 0 ? [] : allHiddenCopies(inventory)
  const unseenIds = new Set(unseen.map(({ copyId }) => copyId))
  const unseenLeftovers = unseen.filter(({ copyId }) => !inventory.deadLetters.has(copyId))

  return {
    queueUrl,
    hidden: Math.max(0, notReturned - unseen.length),
    unseen,
    leftover: inventory.keptLeftovers + unseenLeftovers.length,
    leave: async (resolved) => {
      const newLeftovers = resolved.map(expectedCopy).filter(({ copyId }) => unseenIds.has(copyId))
      const deletedLeftovers = [...inventory.leftovers.values()].filter(({ copyId }) => inventory.deleted.has(copyId))
      await noteLeftovers(ledger, queueName(queueUrl), newLeftovers, deletedLeftovers)
      return newLeftovers.length
    },
  }
}
