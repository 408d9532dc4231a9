import { OutboxError } from '../../base/errors.ts'
import { isActive } from '../../ledger/format/state.ts'
import { forgetDigests, forgetLedgerEntry, writeTombstone } from '../../ledger/operations/change-ledger-entry.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { RowState } from '../../table/row.ts'
import type { FoundEvent } from '../find/find-event.ts'
import type { HistoryEntry, RowSummary } from '../row-summary.ts'
import { readRow } from '../store/dynamo-outbox-rows.ts'
import { forgetKey, forgetRow } from '../store/dynamo-row-changes.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { RowRetention } from '../store/row-retention.ts'
import { rememberBody } from '../stored-messages/match-copy.ts'
import { type DeadLetter, storedLetter } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, ledgers } from '../system.ts'

const UNDELIVERED: ReadonlySet<RowState> = new Set(['pending', 'scheduled', 'worker'])

const isUnsent = (row: RowSummary | undefined): boolean =>
  row !== undefined && UNDELIVERED.has(row.state) && row.forgotten === undefined

/** Whether the entry's handler is running the event, or will run it again. */
export const isOpen = ({ row }: LedgerEntry): boolean => isActive(row)

export function isUndelivered({ row, ledgerEntries }: FoundEvent): boolean {
  return isUnsent(row?.summary) || ledgerEntries.some(isOpen)
}

export function undeliveredError(what: string): OutboxError {
  const advice =
    'Wait until it is handled. Or set --undelivered to forget it now: then it is not sent or tried again, unless it is already on its way.'
  return new OutboxError(
    'INVALID_USE',
    `${what} has not been delivered yet, or a handler has not finished it. ${advice}`,
  )
}

export type EraseResult = {
  /** The event, with its ledger rows as they are after the erasure. */
  readonly event: FoundEvent
  /** The number of ledger rows that were cleared. */
  readonly entries: number
  readonly letters: readonly DeadLetter[]
}

/**
 * Deletes an event's data from all tables. It first writes a marker (tombstone) to each ledger, which keeps consumers
 * from saving the event's message. Without it, a consumer could save a new dead letter that this function misses:
 *
 *     forget:    writes the tombstone ── reads the ledger rows ── erases them
 *     consumer:                    last attempt fails ── tries to save the message ──▶ rejected by the tombstone
 */
export async function erase(
  system: CheckedSystem,
  event: FoundEvent,
  act: HistoryEntry,
  undelivered: boolean,
  retention: RowRetention,
): Promise<EraseResult> {
  const ids = idsOf(event)
  const read = async (): Promise<readonly LedgerEntry[]> =>
    (await Promise.all(ids.map((id) => readFromAllLedgers(system, id))))
      .flatMap(({ ledgerEntries }) => ledgerEntries)
      .filter((one) => one.event === undefined || one.event.source === (event.names ?? one.event).source)

  for (const ledger of ledgers(system)) await writeTombstone(ledger, event.id, act.at, undelivered)

  const letters: DeadLetter[] = []
  let entries = 0
  for (const ledgerEntry of await read()) {
    const mayClose = (found: LedgerEntry): boolean => undelivered || !isOpen(found)
    if (!(await forgetLedgerEntry(ledgerEntry, act, mayClose))) continue
    entries += 1
    const letter = storedLetter(system, ledgerEntry)
    rememberBody(letter, ledgerEntry)
    if (ledgerEntry.parts > 0) letters.push(letter)
  }

  // Erase the outbox row last. If `forget` is interrupted and run again, it may need the event id from the row's body
  // to find the ledger rows.
  if (event.names !== undefined && (event.names.group !== undefined || event.row === undefined))
    await forgetKey(system, { id: event.id, ...event.names })
  const summary = await eraseRow(system, event.row?.summary, act, undelivered, retention)
  // A timer that has joined its group meanwhile has left its hash in the row that reserves its key.
  if (event.names !== undefined && summary !== undefined && summary.pk !== event.row?.summary.pk)
    await forgetKey(system, { id: event.id, ...event.names })

  return {
    event: {
      ...event,
      ...(undelivered && { isEnded: true }),
      row: summary && { summary, body: undefined },
      ledgerEntries: await read(),
    },
    entries,
    letters,
  }
}

/**
 * Removes the digests of `events` from the ledger rows of the handlers that wrote them. `kept` are the related events
 * that keep their data. This must precede {@link erase}, which deletes the link from an event to its cause.
 */
export async function eraseDigests(events: readonly FoundEvent[], kept: readonly FoundEvent[]): Promise<void> {
  const ids = new Set(events.map(({ id }) => id))
  for (const entry of kept.flatMap(({ ledgerEntries }) => ledgerEntries))
    if (entry.row?.wrote?.some(({ id, key }) => key === undefined && ids.has(id))) await forgetDigests(entry)
}

/**
 * Returns the ids under which the ledgers store an event. There is usually one. If two sources use the same event id,
 * the ledger stores the later event under a second id.
 */
export function idsOf({ id, ledgerEntries }: FoundEvent): readonly string[] {
  return [...new Set([id, ...ledgerEntries.map((one) => one.id)])]
}

const TRIES = 5

/**
 * Erases the data in an outbox row, retrying on conflicts. Returns the row as it was before, or undefined if there is
 * none.
 */
async function eraseRow(
  system: CheckedSystem,
  first: RowSummary | undefined,
  act: HistoryEntry,
  undelivered: boolean,
  retention: RowRetention,
): Promise<RowSummary | undefined> {
  let row = first
  for (let tries = 1; tries <= TRIES; tries += 1) {
    if (row === undefined || row.id !== first?.id) return undefined
    if (isUnsent(row) && !undelivered) throw undeliveredError('This event')
    if (row.forgotten !== undefined || (await forgetRow(system, row, act, await retention())) === 'written') return row
    row = (await readRow(system, row))?.summary
  }

  throw new OutboxError('UNAVAILABLE', 'Other processes kept changing the row. Wait a moment, then try again.')
}
