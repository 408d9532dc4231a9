import { isGivenUp } from '../../ledger/format/state.ts'
import { discardLedgerEntry, discardTogether } from '../../ledger/operations/change-ledger-entry.ts'
import { eventIdOf } from '../find/find-event.ts'
import type { HistoryEntry, RowSummary } from '../row-summary.ts'
import { wakeHeldRows } from '../store/dynamo-held-rows.ts'
import { readRow } from '../store/dynamo-outbox-rows.ts'
import { discardDeadRow, discardUpdate, type RowChange } from '../store/dynamo-row-changes.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'

const TRIES = 8
/** The maximum number of ledger rows per transaction. DynamoDB allows 100 actions, and the outbox row needs one. */
const MAX_TOGETHER = 99

/**
 * Discards an outbox row that is a dead letter. If a worker (a consumer that polls the outbox) failed on the event, the
 * event also has dead ledger rows. The CLI can find those only through the outbox row, so they are discarded in the
 * same transaction. Ledger rows that do not fit into the transaction are discarded first.
 */
export async function discardRow(
  system: CheckedSystem,
  row: RowSummary,
  entry: HistoryEntry,
  keepSeconds: number,
): Promise<RowChange> {
  if (row.origin === undefined) return discardDeadRow(system, row, entry, keepSeconds)

  for (let tries = 1; tries <= TRIES; tries += 1) {
    const found = await readRow(system, row)
    if (found === undefined || !isSameDeadRow(found.summary, row)) break

    const { ledgerEntries } = await readFromAllLedgers(system, eventIdOf(found))
    const dead = ledgerEntries.filter((one) => one.parts === 0 && isGivenUp(one.row))
    if (dead.length === 0) return discardDeadRow(system, row, entry, keepSeconds)

    for (const one of dead.slice(MAX_TOGETHER)) await discardLedgerEntry(one, entry, (now) => isGivenUp(now.row))
    const update = discardUpdate(system, found, entry, keepSeconds)
    const isWritten = await discardTogether(dead.slice(0, MAX_TOGETHER), entry, update)
    if (row.holds) await wakeHeldRows(system, row)
    if (isWritten) return 'written'
  }
  return 'changed'
}

function isSameDeadRow(now: RowSummary, listed: RowSummary): boolean {
  return now.state === 'dead' && now.id === listed.id && now.redrives === listed.redrives
}
