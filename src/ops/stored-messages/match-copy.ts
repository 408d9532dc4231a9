import type { Message } from '@aws-sdk/client-sqs'
import { sha256 } from '../../event/event.ts'
import { type LedgerEntry, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { MAX_BODY_BYTES } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { classifyCopy } from './classify-copy.ts'
import { type CopyInventory, type MatchedCopy, SKEW_MS } from './copy-inventory.ts'
import { type CopyFacts, readDeadLetter } from './read-copy.ts'
import { copyId, type DeadLetter } from './stored-letters.ts'

/*
 * Which dead letter does a message in the dead-letter queue (DLQ) belong to? The link is the *copy id*, a hash of the
 * event id, handler and round. The first rule that applies gives a message's copy id:
 *
 *   1. An attribute of the message names its handler: compute the id.
 *   2. Its SQS deduplication id is the copy id of a listed dead letter: take that.
 *   3. Its body is so large that the attribute did not fit: look for a listed dead letter, and then for a leftover,
 *      with the same body and about the same time. A *leftover* is the recorded message of a resolved dead letter.
 *   4. Otherwise: take its deduplication id.
 *
 * If a listed dead letter has that copy id, the message is its copy. Other messages are looked up in the ledger.
 */

type Candidates = Pick<CopyInventory, 'deadLetters' | 'leftovers'>

type MatchOptions = {
  /** Ledger rows that supply the event id of a message, if their copy id is its deduplication id. */
  readonly named?: readonly LedgerEntry[]
  readonly unchecked: Unchecked
}

/** Returns a function that matches the messages of one DLQ. It also sees dead letters that are added later. */
export function createMatcher(
  system: CheckedSystem,
  candidates: Candidates,
  { named = [], unchecked }: MatchOptions,
): (message: Message) => Promise<MatchedCopy> {
  const { deadLetters, leftovers } = candidates
  const eventIds = new Map(named.flatMap(({ row }) => (row === undefined ? [] : [[copyId(row), row.id] as const])))
  const matchedByBody = new Set<DeadLetter>()

  return async (message) => {
    const deduplicationId = message.Attributes?.MessageDeduplicationId ?? ''
    const read = readDeadLetter(message)
    const facts = { ...read, id: eventIds.get(deduplicationId) ?? read.id }

    const computedId = computeCopyId(facts)
    const isIdentified = computedId !== undefined || deadLetters.has(deduplicationId)
    const bodyHash = isIdentified ? undefined : hashIfLarge(message.Body)
    const idByBody = bodyHash && (await findByBody(candidates, matchedByBody, bodyHash, facts.since ?? 0))
    const id = computedId ?? idByBody ?? deduplicationId

    const letter = deadLetters.get(id)
    if (letter !== undefined)
      return { kind: 'stored', message, letter, items: [letter.item], ledgerEntries: [], copyId: id }

    // A large message may not tell its event id, but the record of a leftover does.
    const leftover = bodyHash === undefined ? undefined : leftovers.get(id)
    const copy = await classifyCopy(system, message, { ...facts, id: leftover?.id ?? facts.id }, unchecked)
    return { ...copy, kind: leftover === undefined ? copy.kind : 'resolved', copyId: id }
  }
}

/** A DLQ message carries the round of the next redrive, which is one above that of its dead letter. */
function computeCopyId({ id, handlers: [name], round = 0 }: CopyFacts): string | undefined {
  return name === undefined ? undefined : copyId({ id, name, round: round - 1 })
}

/**
 * Returns the copy id for rule 3. Several dead letters can have the same body, so the one that is found is added to
 * `matched`, and is not found again.
 */
async function findByBody(
  { deadLetters, leftovers }: Candidates,
  matched: Set<DeadLetter>,
  bodyHash: string,
  sentAt: number,
): Promise<string | undefined> {
  for (const [id, letter] of deadLetters) {
    if (Math.abs(letter.item.since - sentAt) > SKEW_MS) continue
    if (letter.bodyHash === undefined) rememberBody(letter, await readLedgerEntry(letter.ledger, letter))
    if (letter.bodyHash !== bodyHash || matched.has(letter)) continue
    matched.add(letter)
    return id
  }

  const withSameBody = [...leftovers.values()].filter((copy) => copy.bodyHash === bodyHash)
  return withSameBody.find(({ since }) => Math.abs(since - sentAt) <= SKEW_MS)?.copyId
}

/** The `bodyHash` of a dead letter whose body was read, but is small or corrupt. It matches no message. */
const NO_HASH = ''

/**
 * Remembers the hash of a dead letter's body, if the body is close to the SQS size limit. The DLQ message of such a
 * dead letter can be recognized only by that hash. Call this before the body is deleted from the ledger.
 */
export function rememberBody(letter: DeadLetter, ledgerEntry: LedgerEntry | undefined): void {
  try {
    letter.bodyHash ??= hashIfLarge(ledgerEntry?.letter()?.body) ?? NO_HASH
  } catch {
    // The message that the ledger stores is corrupt.
    letter.bodyHash = NO_HASH
  }
}

function hashIfLarge(body = ''): string | undefined {
  return Buffer.byteLength(body) > MAX_BODY_BYTES ? sha256(body) : undefined
}
