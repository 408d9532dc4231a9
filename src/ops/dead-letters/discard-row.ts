import { discardLedgerEntry, discardTogether } from '../../ledger/change-ledger-entry.ts'
import { isGivenUp } from '../../ledger/state.ts'
import { eventIdOf } from '../find/find-event.ts'
import type { HistoryEntry, RowSummary } from '../row-summary.ts'
import { readRow } from '../store/dynamo-outbox-rows.ts'
import { discardDeadRow, discardUpdate, type RowChange } from '../store/dynamo-row-changes.ts'
import { readEverywhere } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'

const TRIES = 8
/** A transaction has 100 actions, and one is for the outbox row. */
const MAX_TOGETHER = 99

/**
 * The dead row of a worker stands for the dead ledger rows of its handlers. Once it is discarded, no command finds
 * them. So they end in one transaction with it, and those that do not fit end before it.
 */
export async function discardRow(system: CheckedSystem, row: RowSummary, entry: HistoryEntry): Promise<RowChange> {
  if (row.origin === undefined) return discardDeadRow(system, row, entry)
  for (let tries = 1; tries <= TRIES; tries += 1) {
    const found = await readRow(system, row)
    if (found === undefined || !isSameDeadRow(found.summary, row)) break
    const { ledgerEntries } = await readEverywhere(system, eventIdOf(found))
    const dead = ledgerEntries.filter((one) => one.parts === 0 && isGivenUp(one.row))
    if (dead.length === 0) return discardDeadRow(system, row, entry)
    for (const one of dead.slice(MAX_TOGETHER)) await discardLedgerEntry(one, entry, (now) => isGivenUp(now.row))
    if (await discardTogether(dead.slice(0, MAX_TOGETHER), entry, discardUpdate(system, found, entry))) return 'written'
  }
  return 'changed'
}

function isSameDeadRow(now: RowSummary, listed: RowSummary): boolean {
  return now.state === 'dead' && now.id === listed.id && now.redrives === listed.redrives
}
