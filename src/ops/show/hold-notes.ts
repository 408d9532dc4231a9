import { isDone } from '../../ledger/format/state.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { openEntries } from '../store/open-lists.ts'
import { holdText, releaseOf } from '../stored-messages/held-groups.ts'
import { type DeadLetter, heldGroups, storedLetter } from '../stored-messages/stored-letters.ts'
import { readWorkerHolds } from '../stored-messages/worker-holds.ts'
import { type CheckedSystem, consumerPart } from '../system.ts'
import type { SkippedChecks } from '../unchecked.ts'
import { handlersOf } from '../wiring/handler-names.ts'
import type { Recipients } from '../wiring/recipients.ts'
import { readWorkers } from '../wiring/workers.ts'
import type { EventNote } from './event-notes.ts'
import { findFirstInLine } from './waits-behind.ts'

/** Describes each hold that the event is in, and what releases it. */
export async function readHoldNotes(
  system: CheckedSystem,
  { ledgerEntries, row: own }: FoundEvent,
  recipients: Recipients,
  unchecked: SkippedChecks,
): Promise<readonly EventNote[]> {
  const held = ledgerEntries.filter(({ row }) => row?.hold !== undefined && !isDone(row))
  const oneForEachHold = new Map(held.map((entry) => [`${entry.ledger.tableName} ${entry.row?.hold}`, entry]))

  const members = await Promise.all(Array.from(oneForEachHold.values(), (one) => readMembers(system, one, unchecked)))
  const first = own?.summary.state === 'worker' ? await findFirstInLine(system, own.summary) : own?.summary
  const ofWorkers = await readWorkerHolds(system, first === undefined ? [] : [first])
  const holds = [...members.flatMap(heldGroups), ...ofWorkers]

  const workers = ofWorkers.length === 0 ? [] : await readWorkers(system, recipients, unchecked)
  const deployed = [...recipients.all, ...workers].flatMap(handlersOf)
  return holds.map((hold) => ({ text: `${holdText(hold)}. ${releaseOf(hold, deployed).text}.` }))
}

async function readMembers(
  system: CheckedSystem,
  { ledger, name, row, event }: LedgerEntry,
  unchecked: SkippedChecks,
): Promise<readonly DeadLetter[]> {
  // Another producer's message may have only a `MessageGroupId`.
  const group = event?.group === undefined ? undefined : { source: event.source, group: event.group }
  const members: DeadLetter[] = []
  for await (const entry of openEntries(ledger, { list: 'dead', handler: consumerPart(name), group }, unchecked))
    if (entry.row?.hold === row?.hold) members.push(storedLetter(system, { ...entry, ledger }))
  return members
}
