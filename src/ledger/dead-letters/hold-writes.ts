import { type Hold, type Item, itemKeyText, type LedgerTable, storedHold } from '../format/items.ts'
import { type Letter, packLetter, packReference } from '../format/letter.ts'
import { indexSortKey } from '../format/open-index.ts'
import { changeHold, type ItemChange, type PositionSize, setPosition } from '../store/dynamo-transactions.ts'
import { toMessageStored } from '../store/letter-parts.ts'
import { toBodyStored } from '../store/shared-bodies.ts'
import { positionOf, type RowAndHold } from './find-hold.ts'

/* Builds the writes with which a consumer stores messages, and lists their events in a hold. */

/** `keepSeconds` is how long a ledger row is kept after its message is deleted. */
export type LetterTable = LedgerTable & { readonly keepSeconds: number }

/** An event and a handler, with the attributes that its ledger row gets. */
export type Member = { readonly found: RowAndHold; readonly set: Item }

/** A message up to this packed size is copied for each handler, because a reference would cost about as much. */
const COPIED_BYTES = 1000

const sizeOf = (parts: readonly Uint8Array[]): number => parts.reduce((sum, { length }) => sum + length, 0)

export function toStored(
  { clock, keepSeconds }: LetterTable,
  { found, set }: Member,
  letter: Letter,
  parts?: readonly Uint8Array[],
): readonly ItemChange[] {
  return toMessageStored(found, letter, {
    place: indexSortKey({ ...found, ...found.about }),
    set: { ...set, event: found.about?.event, keep: keepSeconds },
    now: clock.now(),
    parts,
  })
}

/**
 * Builds the writes that store one message for all `members`, at consecutive positions that begin at `from`. Each row
 * records its position, unless its `set` has another. Add the write of the hold itself with {@link toExtended}.
 */
export function toListed(
  table: LetterTable,
  members: readonly Member[],
  letter: Letter,
  from: number,
): { readonly changes: readonly ItemChange[]; readonly bytes: number } {
  const { clock } = table
  const packed = packLetter(letter)
  const bytes = sizeOf(packed)
  const [first, second] = members
  const isShared = first !== undefined && second !== undefined && bytes > COPIED_BYTES
  const reference = isShared ? { bodyId: clock.id(), parts: packed.length } : undefined
  const parts = reference === undefined ? packed : [packReference(reference)]
  const size: PositionSize = reference === undefined ? { bytes } : { bytes: 0, body: { ...reference, bytes } }

  const changes = members.flatMap(({ found, set }, n) => {
    // A stored row may have a stale second position.
    const entering = positionOf(found) === undefined && { again: undefined }
    const place = { hold: storedHold(found.hold.id), position: from + n, ...entering }
    return [
      ...toStored(table, { found, set: { ...place, ...set } }, letter, parts),
      setPosition(found.hold, from + n, found, clock.now(), size),
      ...found.pointing,
    ]
  })
  const names = members.map(({ found }) => found.name)
  const body = reference && first ? toBodyStored({ ...reference, id: first.found.id, names }, packed) : []
  return { changes: [...changes, ...body], bytes }
}

/** Completes a transaction that has filled the positions below `end`, and returns the hold as it leaves it. */
export function toExtended(
  { clock }: LedgerTable,
  hold: Hold,
  end: number,
  changes: readonly ItemChange[],
): readonly [Hold, readonly ItemChange[]] {
  const next = { ...hold, tail: Math.max(hold.tail, end), token: clock.id() }
  return [next, [...distinct(changes), changeHold(hold, next, clock.now())]]
}

/** Several members repeat the write of a tombstone or a pointer, but a transaction may name an item only once. */
export function distinct(changes: readonly ItemChange[]): readonly ItemChange[] {
  return [...new Map(changes.map((change) => [itemKeyText(change.key), change])).values()]
}
