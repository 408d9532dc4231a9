import type { Update } from '@aws-sdk/client-dynamodb'
import type { UpdateSpec } from '../../aws/update.ts'
import type { Event } from '../../event/event.ts'
import { retryConflicts } from '../../ledger/operations/retry-conflicts.ts'
import { guardedUpdate } from '../../table/guard.ts'
import { withEntry } from '../../table/history.ts'
import { eventIdentityOf, storedIdOf } from '../../table/read-row.ts'
import { rowKey } from '../../table/row.ts'
import {
  type OperatorChange,
  type Return,
  TO_FORGET_KEY,
  toDiscard,
  toForget,
  toProgress,
  toRedrive,
  toReturned,
  toSetAside,
} from '../../table/transitions.ts'
import type { HistoryEntry, RowSummary } from '../row-summary.ts'
import type { CheckedSystem } from '../system.ts'
import { wakeHeldRows } from './dynamo-held-rows.ts'
import type { FoundRow } from './dynamo-outbox-rows.ts'
import { type Attributes, historyValue, sendUpdate } from './dynamo-update.ts'

/**
 * The result of a conditional update. `changed` means that nothing was written, because the row had changed since it
 * was read.
 */
export type RowChange = 'written' | 'changed'

/*
 * Writes operators' changes to outbox rows, as defined in `table/transitions.ts`. Each write uses optimistic locking,
 * so it succeeds only if the row is unchanged since it was read:
 *
 *     operator A   reads: dead, 0 redrives ──▶ writes: pending, 1 redrive
 *     operator B   reads: dead, 0 redrives ───────────▶ the condition fails, because A has changed the row
 *
 * If A's write succeeds but its response is lost, the AWS SDK retries, and that retry also fails the condition. A is
 * then told that the row has changed, although the row is pending as A intended.
 */

export function redriveDeadRow(system: CheckedSystem, row: RowSummary, entry: HistoryEntry): Promise<RowChange> {
  return changeRow(system, row, toRedrive(row, actOn(system, row, entry)))
}

/** Lets a worker run a finished row again, in the handlers that have missed it. */
export function returnRowToWorker(
  system: CheckedSystem,
  row: RowSummary,
  entry: HistoryEntry,
  to: Return,
): Promise<RowChange> {
  return changeRow(system, row, toReturned(row, actOn(system, row, entry), to))
}

/** Lists handlers as finished on a worker's row, although they have not run. */
export function markAsFinished(
  system: CheckedSystem,
  row: RowSummary,
  handlers: readonly string[],
): Promise<RowChange> {
  return changeRow(system, row, toProgress({ accepted: handlers }))
}

export function setDeadRowAside(system: CheckedSystem, row: RowSummary, entry: HistoryEntry): Promise<RowChange> {
  return changeRow(system, row, toSetAside(actOn(system, row, entry)))
}

export function discardDeadRow(
  system: CheckedSystem,
  row: RowSummary,
  entry: HistoryEntry,
  keepSeconds: number,
): Promise<RowChange> {
  return changeRow(system, row, toDiscard(actOn(system, row, entry), keepSeconds))
}

/** Builds the update that discards a dead row, for use in a transaction. */
export function discardUpdate(
  system: CheckedSystem,
  { summary: row, storedId }: FoundRow,
  entry: HistoryEntry,
  keepSeconds: number,
): Update {
  const change = toDiscard(actOn(system, row, entry), keepSeconds)
  return guardedUpdate(system.outboxTable ?? '', { ...row, storedId }, change)
}

export function forgetRow(
  system: CheckedSystem,
  row: RowSummary,
  entry: HistoryEntry,
  keepSeconds: number,
): Promise<RowChange> {
  return changeRow(system, row, toForget(row, { at: entry.at, history: historyValue([entry]) }, keepSeconds))
}

export async function forgetKey(
  system: CheckedSystem,
  { source, key, id }: Pick<Event, 'source' | 'key' | 'id'>,
): Promise<void> {
  const { outboxTable } = system
  if (key === undefined || outboxTable === undefined) return
  // Ignore a failed condition. It means that the row that reserves this idempotency key has expired, or belongs to a
  // newer event, so there is nothing to erase.
  await write(system, guardedUpdate(outboxTable, { ...rowKey({ source, key }), storedId: id }, TO_FORGET_KEY))
}

function actOn({ clock }: CheckedSystem, row: RowSummary, entry: HistoryEntry): OperatorChange {
  return { at: clock.now(), history: historyValue(withEntry(row.history, entry)) }
}

async function changeRow(system: CheckedSystem, row: RowSummary, change: UpdateSpec): Promise<RowChange> {
  const { outboxTable = '' } = system
  let found = await write(system, guardedUpdate(outboxTable, { ...row, storedId: row.id }, change))
  // The update requires the stored `id` attribute to equal `row.id`. If another program wrote the row without a usable
  // id, `row.id` is a generated value, and the condition fails. In that case, retry with the stored `id`, which the
  // failed write has returned.
  if (found !== undefined && storedIdOf(found) !== row.id && eventIdentityOf(found, row).id === row.id)
    found = await write(system, guardedUpdate(outboxTable, { ...row, storedId: storedIdOf(found) }, change))
  // Also after a failed condition, which a lost response can cause.
  if (row.holds) await wakeHeldRows(system, row)
  return found === undefined ? 'written' : 'changed'
}

function write({ dynamo, clock }: CheckedSystem, update: Update): Promise<Attributes | undefined> {
  return retryConflicts(clock, 1, () => sendUpdate(dynamo, update))
}
