import { omitUndefined } from '../../base/members.ts'
import type { ExpectedCopy } from '../../ledger/operations/leftovers.ts'
import type { DlqCopy } from './classify-copy.ts'
import { groupOf } from './read-copy.ts'
import { copyId, type DeadLetter } from './stored-letters.ts'
import { VISIBLE_PER_GROUP } from './walk-queue.ts'

/*
 * Which messages of a FIFO dead-letter queue (DLQ) are hidden? SQS returns only the first messages of each group, so
 * the rest must be inferred from the ledger.
 *
 * A *copy* is a dead letter's message in the DLQ. The ledger expects one for each dead letter, and for each recorded
 * *leftover*: a copy that stayed in the DLQ when its dead letter was resolved. An expected copy is hidden if:
 *
 *   1. it was not received,
 *   2. it is not older than the first message of its group that was received and kept, and
 *   3. no earlier redrive has presumably deleted it.
 */

/** The tolerated difference between a dead letter's time in the ledger and the `SentTimestamp` of its copy, in ms. */
export const SKEW_MS = 60_000

/** What is known about one DLQ while it is read. Unless stated otherwise, the keys are copy ids. */
export type CopyInventory = {
  readonly queueUrl: string
  /** Turns rule 3 off, so that the copies of redriven dead letters are searched for too. */
  readonly expectsRedriven: boolean
  readonly deadLetters: Map<string, DeadLetter>
  readonly leftovers: ReadonlyMap<string, ExpectedCopy>
  /** The copies of `deadLetters` and `leftovers`. */
  readonly expected: Map<string, ExpectedCopy>
  /** An index of `expected`, by the ledger's hash of the group. */
  expectedByGroupHash: ReadonlyMap<string, readonly ExpectedCopy[]>
  readonly received: Set<string>
  readonly deleted: Set<string>
  /** The messages that were received and not deleted, by SQS message group. */
  readonly keptByGroup: Map<string, KeptMessages>
  /** How many of the kept messages belong to resolved dead letters. */
  keptLeftovers: number
}

/** `firstSentAt` is in epoch milliseconds. `groupHash` links the SQS message group to the ledger's dead letters. */
type KeptMessages = { readonly count: number; readonly firstSentAt: number; readonly groupHash: string }

const NONE_KEPT: KeptMessages = { count: 0, firstSentAt: 0, groupHash: '' }

/** A received message, with the id under which the inventory expects it. */
export type MatchedCopy = DlqCopy & Pick<ExpectedCopy, 'copyId'>

/** Of `letters`, only the dead ones are expected to have a copy. A parked event, for example, has none. */
export function createInventory(
  queueUrl: string,
  letters: readonly DeadLetter[],
  leftovers: readonly ExpectedCopy[],
  { expectsRedriven }: Pick<CopyInventory, 'expectsRedriven'>,
): CopyInventory {
  const dead = letters.filter(({ item }) => item.state === 'dead')
  const deadLetters = new Map(dead.map((letter) => [copyId(letter), letter]))
  const expected = byCopyId([...leftovers, ...Array.from(deadLetters.values(), expectedCopy)])

  return {
    queueUrl,
    expectsRedriven,
    deadLetters,
    leftovers: byCopyId(leftovers),
    expected,
    expectedByGroupHash: byGroupHash(expected),
    received: new Set(),
    deleted: new Set(),
    keptByGroup: new Map(),
    keptLeftovers: 0,
  }
}

/** Adds those of `letters` that have become dead letters of this DLQ since, unless their copies were received. */
export function addNewDeadLetters(inventory: CopyInventory, letters: readonly DeadLetter[]): void {
  const { queueUrl, deadLetters, expected, received } = inventory
  for (const letter of letters) {
    const id = copyId(letter)
    if (letter.item.state !== 'dead' || letter.item.queueUrl !== queueUrl) continue
    if (deadLetters.has(id) || received.has(id)) continue
    deadLetters.set(id, letter)
    expected.set(id, expectedCopy(letter))
  }
  inventory.expectedByGroupHash = byGroupHash(expected)
}

export function recordReceived(inventory: CopyInventory, copy: MatchedCopy, outcome: 'deleted' | 'kept'): void {
  inventory.received.add(copy.copyId)
  if (outcome === 'deleted') {
    inventory.deleted.add(copy.copyId)
    return
  }

  const group = groupOf(copy.message) ?? ''
  const sentAt = Number(copy.message.Attributes?.SentTimestamp)
  const kept = inventory.keptByGroup.get(group) ?? { count: 0, firstSentAt: sentAt, groupHash: copy.letter.groupHash }
  inventory.keptByGroup.set(group, { ...kept, count: kept.count + 1 })
  if (copy.kind === 'resolved') inventory.keptLeftovers += 1
}

/** Whether every expected copy of these groups was received. */
export function hasReceivedAll({ expected, received }: CopyInventory, groupHashes: ReadonlySet<string>): boolean {
  return [...expected.values()].every((copy) => !groupHashes.has(copy.groupHash) || received.has(copy.copyId))
}

/** Applies the three rules to one SQS message group. */
export function hiddenCopiesOf(inventory: CopyInventory, group: string): readonly ExpectedCopy[] {
  const kept = inventory.keptByGroup.get(group) ?? NONE_KEPT
  return (inventory.expectedByGroupHash.get(kept.groupHash) ?? [])
    .filter((copy) => !inventory.received.has(copy.copyId))
    .filter((copy) => copy.since >= kept.firstSentAt - SKEW_MS)
    .filter((copy) => !isPresumedDeleted(inventory, copy, kept))
}

/** Returns each hidden copy once. Only a group with a kept message can hide any. */
export function allHiddenCopies(inventory: CopyInventory): readonly ExpectedCopy[] {
  const copies = [...inventory.keptByGroup.keys()].flatMap((group) => hiddenCopiesOf(inventory, group))
  return [...byCopyId(copies).values()]
}

/**
 * A redrive deletes its dead letter's copy, unless SQS does not return it. That may have happened if the copy is a
 * recorded leftover, or if its group already has as many kept messages as SQS returns.
 */
function isPresumedDeleted(inventory: CopyInventory, copy: ExpectedCopy, kept: KeptMessages): boolean {
  if (inventory.expectsRedriven) return false
  const wasRedriven = inventory.deadLetters.get(copy.copyId)?.item.redriven === true
  const mayHaveBeenHidden = inventory.leftovers.has(copy.copyId) || kept.count >= VISIBLE_PER_GROUP
  return wasRedriven && !mayHaveBeenHidden
}

export function expectedCopy(letter: DeadLetter): ExpectedCopy {
  const { id, groupHash, item, bodyHash } = letter
  return {
    copyId: copyId(letter),
    id,
    groupHash,
    since: item.since,
    ...omitUndefined({ bodyHash: bodyHash || undefined }),
  }
}

function byCopyId(copies: readonly ExpectedCopy[]): Map<string, ExpectedCopy> {
  return new Map(copies.map((copy) => [copy.copyId, copy]))
}

function byGroupHash(expected: CopyInventory['expected']): CopyInventory['expectedByGroupHash'] {
  return Map.groupBy(expected.values(), ({ groupHash }) => groupHash)
}
