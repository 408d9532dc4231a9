import { OutboxError } from '../errors.ts'
import { given } from '../options.ts'
import { type HistoryEntry, withEntry } from '../table/history.ts'
import { readRows } from './dynamo-reads.ts'
import { tombstone, transact } from './dynamo-transactions.ts'
import { type Handling, readHandling } from './handlings.ts'
import { type LedgerTable, rowKey } from './items.ts'
import type { EventNames, LedgerKey, LedgerRow } from './ledger-row.ts'
import type { Letter } from './letter.ts'
import { changeRow, storeLetter } from './letter-parts.ts'
import { placeOf } from './open-index.ts'
import { isActive, isClaimed, isDead, isDone, stateOf } from './state.ts'
import { finishLetter, toClosed, toForgotten, toReopened } from './transitions.ts'

/* What operators write to the rows and letters of a ledger. */

const TRIES = 8

/**
 * Writes the transaction that `plan` returns. If the row has changed since it was read, reads it and plans again.
 * Returns what the last plan saw. Throws `UNAVAILABLE` if the row keeps changing.
 */
async function changeHandling(
  first: Handling,
  plan: (found: Handling) => Parameters<typeof transact>[1],
): Promise<Handling | undefined> {
  let found: Handling | undefined = first
  for (let tries = 1; found !== undefined; tries += 1) {
    const changes = plan(found)
    if (changes.length === 0 || (await transact(found.ledger, changes))) break
    if (tries === TRIES)
      throw new OutboxError('UNAVAILABLE', 'Other processes kept changing a ledger row. Wait a moment, then try again.')
    found = await readHandling(first.ledger, first)
  }
  return found
}

/** Ends a row without its handler, and deletes its letter. False if the handler has finished first. */
export async function close(
  handling: Handling,
  as: 'discarded' | 'moved',
  act?: HistoryEntry,
  movedTo?: string,
): Promise<boolean> {
  const last = await changeHandling(handling, (found) => {
    if (isDone(found.row)) return withoutLetter(found)
    const set = given({ history: act && withEntry(found.row?.history ?? [], act), movedTo })
    return toClosed(found, { as, now: found.ledger.clock.now(), set })
  })
  return stateOf(last?.row) !== 'handled'
}

/** Deletes the letter of a row that is done. A consumer leaves it if it crashes, or if it is of an older version. */
export async function tidy(handling: Handling): Promise<void> {
  await changeHandling(handling, withoutLetter)
}

function withoutLetter(found: Handling): ReturnType<typeof finishLetter> {
  return isDone(found.row) && found.parts > 0 ? finishLetter(found, found.ledger.clock.now()) : []
}

/**
 * Records an operator's act in a row, without disturbing a handler that is running. Only the last few acts are kept,
 * because each delivery reads the whole row.
 */
export async function recordAct(handling: Handling, act: HistoryEntry): Promise<void> {
  await changeHandling(handling, ({ row, storedHistory: history }) =>
    row === undefined
      ? []
      : [{ key: rowKey(row), set: { history: withEntry(row.history, act) }, expect: { pk: row.id, history } }],
  )
}

/** Starts the next round in the row of a dead letter. False if the row has changed. */
export function reopen(ledger: LedgerTable, row: LedgerRow): Promise<boolean> {
  return transact(ledger, toReopened(row, ledger.clock.now()))
}

/**
 * Stores the letter of a dead row that has none, because an older version gave it up. Does nothing if the row has
 * changed, or if the event was forgotten in the meantime.
 */
export async function addLetter(found: Handling, letter: Letter, names: EventNames | undefined): Promise<void> {
  if (!isDead(found.row)) return
  const { clock } = found.ledger
  const event = found.event ?? names
  const place = placeOf({ ...found, event, groupId: letter.groupId, sentAt: letter.sentAt })
  const set = { token: clock.id(), since: letter.sentAt, ...given({ event }) }
  await transact(found.ledger, storeLetter(found, letter, { place, set, now: clock.now() }))
}

/** Ends the wait of a row for its next attempt. False if it does not wait. */
export async function makeDue(table: LedgerTable, key: LedgerKey): Promise<boolean> {
  const [row] = await readRows(table, [key])
  if (row === undefined || !isActive(row) || isClaimed(row)) return false
  return transact(table, [changeRow({ ...key, row }, { due: Math.min(row.due, table.clock.now()) })])
}

/** Marks an event as forgotten, so that no letter of it is stored any more. `undelivered`: it must not run either. */
export async function writeTombstone(ledger: LedgerTable, id: string, at: number, undelivered: boolean): Promise<void> {
  await transact(ledger, tombstone(id, at, undelivered))
}

/** Deletes the letter and the error texts of a row, and closes it. False if `mayClose` refuses, or the row is gone. */
export async function forgetHandling(
  handling: Handling,
  act: HistoryEntry,
  mayClose: (found: Handling) => boolean,
): Promise<boolean> {
  const last = await changeHandling(handling, (found) => (mayClose(found) ? toForgotten(found, act) : []))
  return last !== undefined && mayClose(last)
}
