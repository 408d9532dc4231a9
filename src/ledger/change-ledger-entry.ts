import type { Update } from '@aws-sdk/client-dynamodb'
import { chunksOf } from '../base/chunks.ts'
import { errorName, OutboxError } from '../base/errors.ts'
import { omitUndefined } from '../base/options.ts'
import { type HistoryEntry, withEntry } from '../table/history.ts'
import { readHold, readPosition, readRows } from './dynamo-reads.ts'
import { changeHold, type ItemChange, setPosition, tombstone, toUpdate, transact } from './dynamo-transactions.ts'
import { type LedgerTable, rowKey } from './items.ts'
import { emptyLedgerEntry, type LedgerEntry, readEvent, readLedgerEntry } from './ledger-entries.ts'
import type { EventNames, LedgerKey, LedgerRow } from './ledger-row.ts'
import type { Letter } from './letter.ts'
import { changeRow, storeLetter } from './letter-parts.ts'
import { indexSortKey } from './open-index.ts'
import { cursorOf, isActive, isClaimed, isClosed, isDead, isDone, isGivenUp, stateOf } from './state.ts'
import {
  finishLetter,
  toClosed,
  toCursorMoved,
  toDiscarded,
  toForgotten,
  toRedriven,
  toRenamed,
  toReopened,
  toStopped,
  toUnsent,
  type Unfinished,
} from './transitions.ts'

/* What operators write to the rows and letters of a ledger. */

const TRIES = 8

/**
 * Writes the transaction that `plan` returns. If the row has changed since it was read, reads it and plans again.
 * Returns what the last plan saw. Throws `UNAVAILABLE` if the row keeps changing.
 */
async function changeLedgerEntry(
  first: LedgerEntry,
  plan: (found: LedgerEntry) => readonly ItemChange[] | Promise<readonly ItemChange[]>,
): Promise<LedgerEntry | undefined> {
  let found: LedgerEntry | undefined = first
  for (let tries = 1; found !== undefined; tries += 1) {
    const changes = await plan(found)
    if (changes.length === 0 || (await transact(found.ledger, changes))) break
    if (tries === TRIES)
      throw new OutboxError('UNAVAILABLE', 'Other processes kept changing a ledger row. Wait a moment, then try again.')
    found = await readLedgerEntry(first.ledger, first)
  }
  return found
}

/**
 * Ends a row without its handler, and deletes its letter. `takes` is asked again whenever the row has changed. `handled`:
 * the handler has finished first.
 */
export async function discardLedgerEntry(
  ledgerEntry: LedgerEntry,
  act: HistoryEntry,
  takes: (found: LedgerEntry) => boolean = () => true,
): Promise<'closed' | 'handled' | 'refused'> {
  const last = await changeLedgerEntry(ledgerEntry, (found) => {
    if (isDone(found.row)) return withoutLetter(found)
    return takes(found) ? toDiscarded(found, act, found.ledger.clock.now()) : []
  })
  if (stateOf(last?.row) === 'handled') return 'handled'
  return last === undefined || isClosed(last.row) || takes(last) ? 'closed' : 'refused'
}

/** The most actions of a transaction. */
const MAX_ACTIONS = 100

/**
 * Discards these rows as they were read, in one transaction with `update`. False if nothing was written: something has
 * changed, or there are no rows or too many.
 */
export async function discardTogether(
  ledgerEntries: readonly LedgerEntry[],
  act: HistoryEntry,
  update: Update,
): Promise<boolean> {
  const updates = ledgerEntries.flatMap((found) =>
    toDiscarded(found, act, found.ledger.clock.now()).map((change) => toUpdate(found.ledger.tableName, change)),
  )
  const [first] = ledgerEntries
  return first !== undefined && updates.length < MAX_ACTIONS && transact(first.ledger, [], [...updates, update])
}

/** With the parts of their letters, so many rows fit into a transaction. */
const ROWS_TOGETHER = 25
/** The transaction was too large, or kept meeting other writes. */
const TOO_MUCH: ReadonlySet<string> = new Set(['ValidationException', 'TransactionCanceledException'])

/** `last`: the row as it was read last. If it is closed, that was before the write, and only its pages can be newer. */
export type Stopped = { readonly last: LedgerEntry; readonly isClosed: boolean }

/**
 * Discards rows, and creates those that are missing: 25 in a transaction, and singly after a refusal. `takes` is asked
 * again for a row that has changed. The results are in the order of `rows`.
 */
export async function stopLedgerEntries(
  rows: readonly Unfinished[],
  act: HistoryEntry,
  takes: (found: LedgerEntry) => boolean,
): Promise<readonly Stopped[]> {
  const stopOne = async (one: Unfinished): Promise<Stopped> => {
    const isOpen = (found: LedgerEntry): boolean => !isDone(found.row) && takes(found)
    const last = await changeLedgerEntry(one, (found) =>
      isOpen(found) ? toStopped({ ...one, ...found }, act, one.ledger.clock.now()) : [],
    )
    return { last: last ?? one, isClosed: last !== undefined && (isOpen(last) || stateOf(last.row) === 'discarded') }
  }
  const stopTogether = async (some: readonly Unfinished[]): Promise<readonly Stopped[]> => {
    const updates = some.flatMap((one) =>
      toStopped(one, act, one.ledger.clock.now()).map((change) => toUpdate(one.ledger.tableName, change)),
    )
    const [first] = some
    const isWritten =
      first !== undefined &&
      (await transact(first.ledger, [], updates).catch((error: unknown) => {
        if (TOO_MUCH.has(errorName(error))) return false
        throw error
      }))
    return isWritten ? some.map((last) => ({ last, isClosed: true })) : allEnded(some.map(stopOne))
  }
  return (await allEnded(chunksOf(rows, ROWS_TOGETHER).map(stopTogether))).flat()
}

/** Like `Promise.all`, but no write goes on after it has rejected. */
async function allEnded<Result>(writes: readonly Promise<Result>[]): Promise<Result[]> {
  await Promise.allSettled(writes)
  return Promise.all(writes)
}

/** The mark of a redrive. `undo` takes it back, unless somebody has changed the row. */
export type Mark = { readonly last: LedgerEntry | undefined; readonly undo: () => Promise<void> }

/**
 * Records a redrive, and marks the dead letter if it is still the one that was read. Call it before the message is sent.
 * `last`: the row before the mark.
 */
export async function markRedriven(ledgerEntry: LedgerEntry, act: HistoryEntry): Promise<Mark> {
  const now = ledgerEntry.ledger.clock.now()
  const isSameDeath = ({ row, parts }: LedgerEntry): boolean =>
    row === undefined ? parts > 0 : isGivenUp(row) && row.round === ledgerEntry.row?.round
  const last = await changeLedgerEntry(ledgerEntry, (found) =>
    isSameDeath(found) ? toRedriven(found, act, now) : withOperatorAction(found, act),
  )
  const undo = async (): Promise<void> => {
    if (last === undefined) return
    const changes = isSameDeath(last) ? toUnsent(last, now) : withoutOperatorAction(last, act)
    if (changes.length > 0) await transact(last.ledger, changes)
  }
  return { last, undo }
}

/**
 * Closes the row of an event whose message was sent under another id, or to the handler `movedTo`. With `keepsLetter`,
 * the same transaction stores its letter under that name, unless the handler has the event already.
 */
export async function moveLedgerEntry(
  ledgerEntry: LedgerEntry,
  act: HistoryEntry,
  { movedTo, keepsLetter }: { readonly movedTo: string | undefined; readonly keepsLetter: boolean },
): Promise<void> {
  const { ledger, id } = ledgerEntry
  const renaming = async (found: LedgerEntry): Promise<readonly ItemChange[]> => {
    const letter = keepsLetter ? found.letter() : undefined
    if (letter === undefined || movedTo === undefined) return []
    const { ledgerEntries, forgotten } = await readEvent(ledger, id)
    const to = ledgerEntries.find(({ name }) => name === movedTo) ?? emptyLedgerEntry(ledger, { id, name: movedTo })
    const isFree = to.parts === 0 && ['none', 'moved'].includes(stateOf(to.row))
    return isFree && !forgotten ? toRenamed(found, to, letter, act) : []
  }
  await changeLedgerEntry(ledgerEntry, async (found) => {
    if (isDone(found.row)) return withoutLetter(found)
    const closing = toClosed(found, { as: 'moved', now: ledger.clock.now(), set: omitUndefined({ movedTo }) })
    return [...closing, ...(await renaming(found))]
  })
}

/**
 * Copies the cursor of a row to the handler `movedTo`, unless that one has ended the event, or is as far. Call it before
 * the message is sent, or that would start at the first page. False if the row has ended, or the event is forgotten.
 */
export async function moveCursor(ledgerEntry: LedgerEntry, movedTo: string): Promise<boolean> {
  const { ledger, id } = ledgerEntry
  let isForgotten = false
  const last = await changeLedgerEntry(ledgerEntry, async (found) => {
    const { row } = found
    if (row === undefined || isDone(row) || cursorOf(row) === undefined) return []
    const { ledgerEntries, forgotten } = await readEvent(ledger, id)
    const to = ledgerEntries.find(({ name }) => name === movedTo) ?? emptyLedgerEntry(ledger, { id, name: movedTo })
    const pages = cursorOf(to.row) === undefined ? 0 : (to.row?.paged?.count ?? 0)
    const hasEnded = isDone(to.row) && stateOf(to.row) !== 'moved'
    isForgotten = forgotten
    if (forgotten || hasEnded || pages >= (row.paged?.count ?? 0)) return []
    return [changeRow(found, { changed: row.changed }), ...toCursorMoved(found, to, found.letter())]
  })
  return last !== undefined && !isDone(last.row) && !isForgotten
}

/** Deletes the letter of a row that is done. A consumer leaves it if it crashes, or if it is of an older version. */
export async function deleteStaleLetter(ledgerEntry: LedgerEntry): Promise<void> {
  await changeLedgerEntry(ledgerEntry, withoutLetter)
}

function withoutLetter(found: LedgerEntry): ReturnType<typeof finishLetter> {
  return isDone(found.row) && found.parts > 0 ? finishLetter(found, found.ledger.clock.now()) : []
}

/**
 * Records an operator's act in a row, without disturbing a handler that is running. Only the last few acts are kept,
 * because each delivery reads the whole row.
 */
export async function recordOperatorAction(ledgerEntry: LedgerEntry, act: HistoryEntry): Promise<void> {
  await changeLedgerEntry(ledgerEntry, (found) => withOperatorAction(found, act))
}

function withOperatorAction({ row, storedHistory: history }: LedgerEntry, act: HistoryEntry): readonly ItemChange[] {
  if (row === undefined) return []
  return [{ key: rowKey(row), set: { history: withEntry(row.history, act) }, expect: { pk: row.id, history } }]
}

/** Takes back {@link withOperatorAction}. A row that is not dead has no other mark of a redrive. */
function withoutOperatorAction({ row, storedHistory: history }: LedgerEntry, act: HistoryEntry): readonly ItemChange[] {
  if (row === undefined) return []
  return [{ key: rowKey(row), set: { history }, expect: { history: withEntry(row.history, act) } }]
}

/** Starts the next round in the row of a dead letter. False if the row has changed. */
export function reopen(ledger: LedgerTable, row: LedgerRow): Promise<boolean> {
  return transact(ledger, toReopened(row, ledger.clock.now()))
}

/**
 * Stores the letter of a dead row that has none, because an older version gave it up. Does nothing if the row has
 * changed, or if the event was forgotten in the meantime.
 */
export async function addLetter(found: LedgerEntry, letter: Letter, names: EventNames | undefined): Promise<void> {
  if (!isDead(found.row)) return
  const { clock } = found.ledger
  const event = found.event ?? names
  const place = indexSortKey({ ...found, event, groupId: letter.groupId, sentAt: letter.sentAt })
  const set = { token: clock.id(), since: letter.sentAt, ...omitUndefined({ event }) }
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
export async function forgetLedgerEntry(
  ledgerEntry: LedgerEntry,
  act: HistoryEntry,
  mayClose: (found: LedgerEntry) => boolean,
): Promise<boolean> {
  const last = await changeLedgerEntry(ledgerEntry, (found) => (mayClose(found) ? toForgotten(found, act) : []))
  return last !== undefined && mayClose(last)
}

/** Moves the head of a hold past the events that have left it. An empty hold expires. It stops if a consumer is faster. */
export async function trimHold(table: LedgerTable, id: string): Promise<void> {
  let hold = await readHold(table, id)
  while (hold.head < hold.tail && (await readPosition(table, id, hold.head))?.letter === undefined) {
    const next = { ...hold, head: hold.head + 1, token: table.clock.id() }
    const now = table.clock.now()
    if (!(await transact(table, [changeHold(hold, next, now), setPosition(hold, hold.head, undefined, now)]))) return
    hold = next
  }
}
