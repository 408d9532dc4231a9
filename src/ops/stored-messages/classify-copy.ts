import type { Message } from '@aws-sdk/client-sqs'
import { omitUndefined } from '../../base/members.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { groupInSortKey, indexSortKey } from '../../ledger/format/open-index.ts'
import { hasLetter, isDead, isDone, stateOf } from '../../ledger/format/state.ts'
import { addLetter } from '../../ledger/operations/change-ledger-entry.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { readByIdAndSource, readFromAllLedgers } from '../store/read-event.ts'
import { queueName } from '../store/sqs-queues.ts'
import { type CheckedSystem, type ConsumerResources, ledgerNamed } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { consumerOf } from '../wiring/consumer-of.ts'
import { type DeadItem, namesOf } from './dead-item.ts'
import { attributesOf, type CopyFacts, groupOf, readDeadLetter, wasMovedBySqs } from './read-copy.ts'
import { type DeadLetter, storedLetter } from './stored-letters.ts'

/** A message in a dead-letter queue, and what the ledger says about it. */
export type DlqCopy = {
  /**
   * How the DLQ message relates to the ledger:
   * - `stored`: the ledger also stores the message.
   * - `only`: it exists only in the DLQ, for example because SQS moved it there.
   * - `resolved`: it is stale. The event has since been handled, discarded, erased, or dead-lettered again.
   */
  readonly kind: 'stored' | 'only' | 'resolved'
  readonly message: Message
  readonly letter: DeadLetter
  /** One dead letter for each handler that the message lists. */
  readonly items: readonly DeadItem[]
  /** The ledger rows that the message is for, if they were read. */
  readonly ledgerEntries: readonly LedgerEntry[]
}

/** Classifies a DLQ message by reading its ledger rows. `system` must contain only the consumers that use this DLQ. */
export async function classifyCopy(
  system: CheckedSystem,
  message: Message,
  facts: CopyFacts,
  unchecked: Unchecked,
): Promise<DlqCopy> {
  const denied = 'whether messages in the dead-letter queues are resolved: that needs dynamodb:Query on the ledger'
  const read = readByIdAndSource(system, facts.id, facts.hasId ? undefined : facts.event)
  const { id = facts.id, ledgerEntries: all = [], forgotten = false } = (await ifAllowed(read, denied, unchecked)) ?? {}

  const { handlers, attempts, round = 0, since = 0, event } = facts
  const [name = 'sqs'] = handlers
  const ledgerEntries = all.filter((one) => handlers.length === 0 || handlers.includes(one.name))
  // `attempts` is set only if a consumer sent the message to the DLQ, and not if SQS moved it there.
  const own = attempts === undefined ? undefined : ledgerEntries[0]
  const isResolved = forgotten || (own?.row !== undefined && (await isStale(system, message, round, own.row)))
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
  const groupHash = groupInSortKey(indexSortKey({ id, name, event: own?.event ?? event, groupId: groupOf(message) }))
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

const SQS_MESSAGE_ID = /[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/

/**
 * A redrive closes the row of an event whose id comes from SQS, and deletes its stored message. If SQS moves the
 * redriven message back, that message may be all that is left of the event. So the event's new id decides, which has
 * this message's id in place of the old one.
 */
async function isStale(system: CheckedSystem, message: Message, round: number, row: LedgerRow): Promise<boolean> {
  const hasNewId = stateOf(row) === 'moved' && row.movedTo === undefined
  if (!wasMovedBySqs(message) || !hasNewId) return isOutdated(round, row)

  const newId = row.id.replace(SQS_MESSAGE_ID, message.MessageId ?? '')
  const { ledgerEntries, forgotten } = await readFromAllLedgers(system, newId)
  const newRow = ledgerEntries.find(({ name }) => name === row.name)?.row
  return forgotten || isDone(newRow) || hasLetter(newRow)
}

/**
 * Whether a DLQ message is stale, because its event was finished or redriven since. The ledger row counts redrives in
 * `row.round`. A DLQ message carries the value for the next redrive, so it is current if its `round` is `row.round +
 * 1`.
 */
function isOutdated(round: number, row: LedgerRow): boolean {
  if (isDone(row)) return true
  // An outdated round is not enough. SQS itself may have moved a redriven message to the DLQ during its retries. The
  // ledger then has no copy of that message, so it must not be treated as stale.
  return round <= row.round && (isDead(row) || hasLetter(row))
}

/**
 * A dead letter's message can be only in the DLQ. This copies such a message into the ledger, so that it survives the
 * DLQ's retention period. It does nothing unless the ledger row is dead. The write is rejected if the row has changed
 * in the meantime, or if `forget` has erased the event.
 */
export async function storeCopy({ kind, message, letter, ledgerEntries: [found] }: DlqCopy): Promise<void> {
  const { event, attempts, since = 0 } = readDeadLetter(message)
  if (kind !== 'only' || attempts === undefined || found === undefined) return

  const { Body: body = '', MessageId: messageId = '' } = message
  const groupId = groupOf(message) ?? messageId
  const queueArn = queueName(letter.consumer?.queueUrl ?? '')
  const stored = { body, attributes: attributesOf(message), groupId, messageId, queueArn, sentAt: since }
  await addLetter(found, stored, event)
}
