import { OutboxError } from '../../errors.ts'
import { closeRow, finishLetter, transact } from '../../ledger/dynamo-transactions.ts'
import { rowKey } from '../../ledger/items.ts'
import { given } from '../../options.ts'
import { type HistoryEntry, withEntry } from '../inspect/row-summary.ts'
import { type Handling, readHandling } from './read-event.ts'

const TRIES = 8

/**
 * Writes the transaction that `plan` returns. If the row has changed since it was read, reads it and plans again.
 * Returns what the last plan saw. Throws `UNAVAILABLE` if the row keeps changing.
 */
export async function changeHandling(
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
    if (found.row?.status === 'done') return withoutLetter(found)
    const set = given({ history: act && withEntry(found.row?.history ?? [], act), movedTo })
    return closeRow(found, { as, now: found.ledger.clock.now(), set })
  })
  return last?.row?.status !== 'done' || last.row.closed !== undefined
}

/** Deletes the letter of a row that is done. A consumer leaves it if it crashes, or if it is of an older version. */
export async function tidy(handling: Handling): Promise<void> {
  await changeHandling(handling, withoutLetter)
}

function withoutLetter(found: Handling): ReturnType<typeof finishLetter> {
  return found.row?.status === 'done' && found.parts > 0 ? finishLetter(found, found.ledger.clock.now()) : []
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
