import type { Message } from '@aws-sdk/client-sqs'
import { omitUndefined } from '../../base/members.ts'
import { sha256 } from '../../event/event.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { groupInSortKey, indexSortKey } from '../../ledger/format/open-index.ts'
import { type ExpectedCopy, noteLeftovers, readLeftovers } from '../../ledger/operations/leftovers.ts'
import { type LedgerEntry, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { MAX_BODY_BYTES } from '../../table/row.ts'
import { type DeadLetterQueue, deadLetterQueues, deleteFromDlq, queueName } from '../store/sqs-queues.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import { ifAllowed, type SkippedChecks } from '../unchecked.ts'
import { classifyCopy, type DlqCopy } from './classify-copy.ts'
import { groupOf, readDeadLetter } from './read-copy.ts'
import { copyId, type DeadLetter, readStoredLetters } from './stored-letters.ts'
import { VISIBLE_PER_GROUP, walkDeadLetters } from './walk-queue.ts'

/** Deletes messages from the DLQ, and returns those that were deleted successfully. */
export type RemoveCopies = (copies: readonly DlqCopy[]) => Promise<readonly DlqCopy[]>

type Visit = (copies: readonly DlqCopy[], remove: RemoveCopies) => Promise<void>

type Options = {
  readonly signal?: AbortSignal | undefined
  readonly unchecked: SkippedChecks
  /**
   * The ledger rows of the events that the caller is looking for. A DLQ message from an older release has no readable
   * event id if its body is in a custom format. Such a message is matched to one of these rows by its SQS deduplication
   * id.
   */
  readonly named?: readonly LedgerEntry[]
  /**
   * Looks only at the message groups of the given dead letters, and stops reading the DLQ as soon as it has received
   * their messages.
   */
  readonly isExact?: boolean
}

/** The messages that remain in one DLQ after it was read. */
type DlqRemainder = {
  readonly queueUrl: string
  /**
   * How many messages SQS counts in the DLQ but did not return. Excludes those that the ledger knows about, which are
   * listed in `unseen`.
   */
  readonly hidden: number
  /** The DLQ copies that should exist according to the ledger, but that SQS did not return. */
  readonly unseen: readonly ExpectedCopy[]
  /** The number of stale messages in the DLQ: their dead letters had already been resolved before this read. */
  readonly leftover: number
  /**
   * Call this with the dead letters that the command has redriven or discarded. Some of their DLQ messages could not be
   * deleted, because SQS never returned them. This records those messages in the ledger, so that later commands know
   * that they are stale, and returns their number.
   */
  readonly leave: (resolved: readonly DeadLetter[]) => Promise<number>
}

type DlqRemainders = Pick<DlqRemainder, 'hidden' | 'leftover'> & { readonly queues: readonly DlqRemainder[] }

/** Reads all DLQs, and matches their messages to the dead letters from the ledgers (`letters`). */
export async function eachCopy(
  system: CheckedSystem,
  letters: readonly DeadLetter[],
  options: Options,
  visit: Visit,
): Promise<DlqRemainders> {
  const queues: DlqRemainder[] = []
  for (const queue of deadLetterQueues(system)) {
    const consumers = system.consumers.filter(
      ({ deadLetterQueueUrl }) => deadLetterQueueUrl === queue.deadLetterQueueUrl,
    )
    const own = letters.filter(({ item }) => item.queueUrl === queue.deadLetterQueueUrl)
    if (options.signal?.aborted || (options.isExact && own.length === 0)) continue
    queues.push(await readQueue({ ...system, consumers, ledgerTables: [] }, queue, own, options, visit))
  }

  const sum = (field: 'hidden' | 'leftover'): number => queues.reduce((total, rest) => total + rest[field], 0)
  return { queues, hidden: options.isExact ? 0 : sum('hidden'), leftover: sum('leftover') }
}

/**
 * The tolerated difference between a dead letter's time in the ledger and the `SentTimestamp` of its DLQ copy, in ms.
 */
const SKEW_MS = 60_000

async function readQueue(
  system: CheckedSystem,
  queue: DeadLetterQueue,
  letters: readonly DeadLetter[],
  options: Options,
  visit: Visit,
): Promise<DlqRemainder> {
  const { deadLetterQueueUrl: queueUrl } = queue
  const ledger = ledgers(system)[0] as LedgerTable
  const noted = (await ifAllowed(readLeftovers(ledger, queueName(queueUrl)), 'leftovers', new Set())) ?? []
  const dead = new Map(letters.filter(({ item }) => item.state === 'dead').map((letter) => [copyId(letter), letter]))
  const unseen = new Map([...noted, ...[...dead.values()].map(expectedCopy)].map((copy) => [copy.copyId, copy]))
  let byGroup = Map.groupBy(unseen.values(), ({ groupHash }) => groupHash)

  /**
   * The oldest message that was received and not deleted, for each SQS message group. The queue is FIFO, so any
   * messages of the group that SQS did not return must be newer.
   */
  const fronts = new Map<string, Pick<ExpectedCopy, 'groupHash' | 'since'>>()
  const staying = new Map<string, number>()
  const notedIds = new Set(noted.map((copy) => copy.copyId))

  /**
   * Whether an earlier redrive has presumably deleted this dead letter's DLQ message, so that there is no need to
   * search the DLQ for it. A redrive deletes the message unless SQS does not return it.
   */
  const isDeleted = (id: string, group: string): boolean =>
    dead.get(id)?.item.redriven === true &&
    !options.isExact &&
    !notedIds.has(id) &&
    (staying.get(group) ?? 0) < VISIBLE_PER_GROUP
  const hiddenIn = (group: string): readonly ExpectedCopy[] => {
    const { groupHash = '', since = 0 } = fronts.get(group) ?? {}
    return (byGroup.get(groupHash) ?? []).filter(
      (copy) => unseen.has(copy.copyId) && copy.since >= since - SKEW_MS && !isDeleted(copy.copyId, group),
    )
  }

  const match = createMatcher(system, dead, noted, options)
  const wanted = new Set(letters.map(({ groupHash }) => groupHash))
  const matters = (message: Message): boolean => {
    const { id = '', event } = options.isExact ? readDeadLetter(message) : {}
    if (event === undefined || letters.some((letter) => letter.id === id)) return true
    return wanted.has(groupInSortKey(indexSortKey({ id, name: '', event, groupId: groupOf(message) })))
  }

  const visited = new Set<string>()
  const deleted = new Set<string>()
  const allSeen = new AbortController()
  let leftover = 0

  const visitPage = async (messages: readonly Message[]): Promise<readonly Message[]> => {
    const copies = await Promise.all(messages.filter(matters).map(match))
    const gone: Message[] = []
    await visit(copies, async (chosen) => {
      const toDelete = chosen.map(({ message }) => message)
      gone.push(...(await deleteFromDlq(queue, toDelete)))
      return chosen.filter(({ message }) => gone.includes(message))
    })

    for (const { message, letter, kind, copyId: id } of copies) {
      const group = groupOf(message) ?? ''
      const stays = !gone.includes(message)
      unseen.delete(id)
      visited.add(id)
      if (stays) staying.set(group, (staying.get(group) ?? 0) + 1)
      else deleted.add(id)
      if (stays && kind === 'resolved') leftover += 1
      if (stays && !fronts.has(group))
        fronts.set(group, { groupHash: letter.groupHash, since: Number(message.Attributes?.SentTimestamp) })
    }

    if (options.isExact && dead.size > 0 && ![...unseen.values()].some(({ groupHash }) => wanted.has(groupHash)))
      allSeen.abort()
    return gone
  }

  const signal = AbortSignal.any([allSeen.signal, options.signal ?? allSeen.signal])
  const expected = (group: string): number => hiddenIn(group).length

  /**
   * Reloads the dead letters from the ledger, to learn about those that were added while the DLQ was being read. That
   * is cheaper than searching the DLQ for their messages.
   */
  const refresh = async (): Promise<void> => {
    for (const letter of (await readStoredLetters(system, { signal, unchecked: new Set() })).letters) {
      const id = copyId(letter)
      if (letter.item.state !== 'dead' || letter.item.queueUrl !== queueUrl || dead.has(id) || visited.has(id)) continue
      dead.set(id, letter)
      unseen.set(id, expectedCopy(letter))
    }
    byGroup = Map.groupBy(unseen.values(), ({ groupHash }) => groupHash)
  }

  const { hidden } = await walkDeadLetters(queue, visitPage, {
    signal,
    expected,
    refresh,
    onlyExpected: options.isExact,
  })

  const behind = new Map(hidden === 0 ? [] : [...fronts.keys()].flatMap(hiddenIn).map((copy) => [copy.copyId, copy]))
  return {
    queueUrl,
    hidden: Math.max(0, hidden - behind.size),
    unseen: [...behind.values()],
    leftover: leftover + [...behind.keys()].filter((id) => !dead.has(id)).length,
    leave: async (resolved) => {
      const left = resolved.map(expectedCopy).filter((copy) => behind.has(copy.copyId))
      await noteLeftovers(
        ledger,
        queueName(queueUrl),
        left,
        noted.filter((copy) => deleted.has(copy.copyId)),
      )
      return left.length
    },
  }
}

function expectedCopy(letter: DeadLetter): ExpectedCopy {
  const { id, groupHash, item, bodyHash } = letter
  return {
    copyId: copyId(letter),
    id,
    groupHash,
    since: item.since,
    ...omitUndefined({ bodyHash: bodyHash || undefined }),
  }
}

/**
 * Remembers the hash of a dead letter's body, if the body is close to the SQS size limit. The DLQ message of such a
 * dead letter can be recognized only by that hash. Call this before the body is deleted from the ledger.
 */
export function rememberBody(letter: DeadLetter, ledgerEntry: LedgerEntry | undefined): void {
  try {
    letter.bodyHash ??= largeHash(ledgerEntry?.letter()?.body)
  } catch {
    // The message that the ledger stores is corrupt, so it cannot be hashed. An empty hash matches no DLQ message.
    letter.bodyHash = ''
  }
}

/**
 * Hashes a message body that is close to the SQS size limit, and returns '' for smaller bodies. A DLQ message that
 * large has no room for the attribute with the event id, so the hash is used to find its dead letter in the ledger.
 */
function largeHash(body = ''): string {
  return Buffer.byteLength(body) > MAX_BODY_BYTES ? sha256(body) : ''
}

/**
 * Returns a function that finds the dead letter that a DLQ message belongs to. It first looks among the dead letters
 * that were already listed (`dead`), and queries the ledger only if that fails.
 */
function createMatcher(
  system: CheckedSystem,
  dead: ReadonlyMap<string, DeadLetter>,
  noted: readonly ExpectedCopy[],
  { named = [], unchecked }: Options,
): (message: Message) => Promise<DlqCopy & Pick<ExpectedCopy, 'copyId'>> {
  const namedIds = new Map(named.flatMap(({ row }) => (row === undefined ? [] : [[copyId(row), row.id] as const])))
  const matched = new Set<DeadLetter>()

  const byBody = async (hash: string, sent: number): Promise<string | undefined> => {
    for (const [id, letter] of dead) {
      if (Math.abs(letter.item.since - sent) > SKEW_MS) continue
      if (letter.bodyHash === undefined) rememberBody(letter, await readLedgerEntry(letter.ledger, letter))
      if (letter.bodyHash !== hash || matched.has(letter)) continue
      matched.add(letter)
      return id
    }
    return noted.find(({ bodyHash, since }) => bodyHash === hash && Math.abs(since - sent) <= SKEW_MS)?.copyId
  }

  return async (message) => {
    const { MessageDeduplicationId: deduplicationId = '' } = message.Attributes ?? {}
    const facts = { ...readDeadLetter(message), ...omitUndefined({ id: namedIds.get(deduplicationId) }) }
    const {
      handlers: [name],
      round = 0,
      since = 0,
    } = facts

    const hash = name === undefined && !dead.has(deduplicationId) ? largeHash(message.Body) : ''
    const stated = name === undefined ? deduplicationId : copyId({ id: facts.id, name, round: round - 1 })
    const foundByBody = hash ? await byBody(hash, since) : undefined
    const id = foundByBody || stated
    const letter = dead.get(id)
    if (letter !== undefined)
      return { kind: 'stored', message, letter, items: [letter.item], ledgerEntries: [], copyId: id }

    const note = hash === '' ? undefined : noted.find((copy) => copy.copyId === id)
    const copy = await classifyCopy(system, message, { ...facts, id: note?.id ?? facts.id }, unchecked)
    return { ...copy, kind: note === undefined ? copy.kind : 'resolved', copyId: id }
  }
}
