import { finishLetter } from '../claim/transitions.ts'
import type { Hold, LedgerTable } from '../format/items.ts'
import type { LedgerRow } from '../format/ledger-row.ts'
import { hasLetter, isDead, isDone } from '../format/state.ts'
import { readRows } from '../store/dynamo-reads.ts'
import { changeHold, type ItemChange, setPosition } from '../store/dynamo-transactions.ts'
import type { Slot } from '../store/hold-pages.ts'
import { changeRow, OUTSIDE_HOLD } from '../store/letter-parts.ts'
import { toUnusedDeleted } from '../store/shared-bodies.ts'

/**
 * Builds the transaction that cleans up the positions which a release has passed, at most one page of them. It also
 * returns the hold as that transaction leaves it.
 *
 * - A finished event loses its stored message, and its shared body once no other handler needs that.
 * - A dead letter leaves the hold.
 * - The head moves up to the first position that is not in `passed`.
 */
export async function toAdvanced(
  table: LedgerTable,
  hold: Hold,
  passed: readonly Slot[],
): Promise<readonly [Hold, readonly ItemChange[]]> {
  const asRead = passed.flatMap(({ row, letter }) => (letter === undefined ? [] : (row ?? [])))
  const hasRunSince = (row: LedgerRow): boolean => !isDone(row) && !isDead(row)
  const reread = (await readRows(table, asRead.filter(hasRunSince))).flatMap((row) => row ?? [])
  const finished = [...asRead, ...reread].filter((row) => isDone(row) && hasLetter(row))
  const bodies = passed.flatMap(({ body }) => body ?? [])
  const unusedBodies = await toUnusedDeleted(table, bodies, finished)

  const now = table.clock.now()
  const changes = [
    ...finished.flatMap((row) => finishLetter({ id: row.id, name: row.name, row }, now)),
    ...asRead.filter(isDead).map((row) => changeRow({ id: row.id, name: row.name, row }, OUTSIDE_HOLD)),
    ...unusedBodies,
  ]

  const atHead = passed.filter(({ position }, n) => position === hold.head + n)
  if (atHead.length === 0) return [hold, changes]
  const next = { ...hold, head: hold.head + atHead.length, token: table.clock.id(), advanced: now }
  const cleared = atHead.map(({ position }) => setPosition(hold, position, undefined, now))
  return [next, [changeHold(hold, next, now), ...cleared, ...changes]]
}
