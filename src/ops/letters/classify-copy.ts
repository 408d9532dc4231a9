import type { Message } from '@aws-sdk/client-sqs'
import { omitUndefined } from '../../base/options.ts'
import { addLetter } from '../../ledger/change-ledger-entry.ts'
import type { LedgerEntry } from '../../ledger/ledger-entries.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { groupAt, indexSortKey } from '../../ledger/open-index.ts'
import { hasLetter, isDead, isDone } from '../../ledger/state.ts'
import { readNamed } from '../store/read-event.ts'
import { queueName } from '../store/sqs-queues.ts'
import { type CheckedSystem, type ConsumerResources, ledgerNamed } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { consumerOf } from '../wiring/consumer-of.ts'
import { type DeadItem, namesOf } from './dead-item.ts'
import { attributesOf, type CopyFacts, groupOf, readDeadLetter } from './read-copy.ts'
import { type DeadLetter, storedLetter } from './stored-letters.ts'

/** A message in a dead-letter queue, and what the ledger says about it. */
export type Copy = {
  /**
   * `stored`: the ledger has its letter. `only`: there is nothing but this message, because an older version sent it
   * or SQS moved it. `resolved`: the event was handled, discarded or forgotten, or has died again since.
   */
  readonly kind: 'stored' | 'only' | 'resolved'
  readonly message: Message
  readonly letter: DeadLetter
  /** One for each handler that the message names. */
  readonly items: readonly DeadItem[]
  /** The ledger rows that the message is for, if they were read. */
  readonly ledgerEntries: readonly LedgerEntry[]
}

/** Asks the ledger about a message. `system` has only the consumers that use its dead-letter queue. */
export async function classifyCopy(
  system: CheckedSystem,
  message: Message,
  facts: CopyFacts,
  unchecked: Unchecked,
): Promise<Copy> {
  const denied = 'whether messages in the dead-letter queues are resolved: that needs dynamodb:Query on the ledger'
  const read = readNamed(system, facts.id, facts.hasId ? undefined : facts.event)
  const { id = facts.id, ledgerEntries: all = [], forgotten = false } = (await ifAllowed(read, denied, unchecked)) ?? {}
  const { handlers, attempts, round = 0, since = 0, event } = facts
  const [name = 'sqs'] = handlers
  const ledgerEntries = all.filter((one) => handlers.length === 0 || handlers.includes(one.name))
  // Only a consumer's copy has a number of attempts.
  const own = attempts === undefined ? undefined : ledgerEntries[0]
  const isResolved = forgotten || (own?.row !== undefined && isOutdated(round, own.row))
  const consumer = consumerOf(system, { name }) ?? (system.consumers.at(-1) as ConsumerResources)
  if (own !== undefined && own.parts > 0 && !isResolved) {
    const stored = storedLetter(system, own)
    const letter = { ...stored, consumer: stored.consumer ?? consumer }
    return { kind: 'stored', message, letter, items: [letter.item], ledgerEntries }
  }
  const item: DeadItem = {
    where: 'message',
    id,
    handler: name,
    reason: facts.reason ?? 'moved by SQS after too many receives',
    since,
    queueUrl: consumer.deadLetterQueueUrl,
    ...namesOf(event),
    ...omitUndefined({ attempts }),
    ...(own?.redrivenAt !== undefined && { redriven: true }),
  }
  const ledger = own?.ledger ?? ledgerNamed(system, consumer.ledgerTable)
  const groupHash = groupAt(indexSortKey({ id, name, event: own?.event ?? event, groupId: groupOf(message) }))
  const letter = {
    id,
    name,
    item,
    tag: message.MessageId ?? '',
    ledger,
    consumer,
    round: round - 1,
    groupHash,
    order: '',
  }
  const items = [item, ...handlers.slice(1).map((handler) => ({ ...item, handler }))]
  return { kind: isResolved ? 'resolved' : 'only', message, letter, items, ledgerEntries }
}

/** A copy has the round after the one in which its event died. */
function isOutdated(round: number, row: LedgerRow): boolean {
  if (isDone(row)) return true
  // An open row without a letter still needs its message: SQS has moved it here during its round.
  return round <= row.round && (isDead(row) || hasLetter(row))
}

/**
 * Stores a copy of an older version as a letter, so that it outlives the queue. Does nothing unless its row is dead. The
 * transaction fails if the row has changed, or if the event was forgotten in the meantime.
 */
export async function storeCopy({ kind, message, letter, ledgerEntries: [found] }: Copy): Promise<void> {
  const { event, attempts, since = 0 } = readDeadLetter(message)
  if (kind !== 'only' || attempts === undefined || found === undefined) return
  const { Body: body = '', MessageId: messageId = '' } = message
  const groupId = groupOf(message) ?? messageId
  const queueArn = queueName(letter.consumer?.queueUrl ?? '')
  const stored = { body, attributes: attributesOf(message), groupId, messageId, queueArn, sentAt: since }
  await addLetter(found, stored, event)
}
