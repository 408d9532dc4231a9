import { type HeldGroup, holdsAmong, type ListedHold, summarizeHold } from '../../base/held-group.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { placeInHold } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { openEntries } from '../store/open-lists.ts'
import { type DeadLetter, storedLetter } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, consumerPart } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'

/* Lists the holds of consumers from a ledger's GSI, which can lag. Those of workers are in `worker-holds.ts`. */

/** A hold's dead letter or parked event, with the GSI entry that it was read from. */
export type HeldLetter = DeadLetter & { readonly entry: OpenEntry }

type Range = Omit<Parameters<typeof openEntries>[1], 'list'>

/** A finished event keeps its position until the release cleans up, but no longer counts. */
export function isInHold({ state, row }: OpenEntry): boolean {
  return state !== 'handled' && placeInHold(row) !== undefined
}

/** Returns the holds that these entries of the list `dead` are in. */
export async function holdsIn(
  system: CheckedSystem,
  ledger: LedgerTable,
  entries: AsyncIterable<OpenEntry> | Iterable<OpenEntry>,
): Promise<readonly ListedHold<HeldLetter>[]> {
  const letters: HeldLetter[] = []
  for await (const entry of entries)
    if (isInHold(entry)) letters.push({ ...storedLetter(system, { ...entry, ledger }), entry })
  return holdsAmong(letters)
}

export function listHolds(
  system: CheckedSystem,
  ledger: LedgerTable,
  range: Range,
  unchecked: Unchecked = new Set(),
): Promise<readonly ListedHold<HeldLetter>[]> {
  return holdsIn(system, ledger, openEntries(ledger, { ...range, list: 'dead' }, unchecked))
}

/**
 * Lists the holds of an event's consumer and group. Another producer's message may have only a `MessageGroupId`. The
 * result then has all holds of the consumer.
 */
export function listHoldsAround(
  system: CheckedSystem,
  { ledger, name, event }: LedgerEntry,
  unchecked?: Unchecked,
): Promise<readonly ListedHold<HeldLetter>[]> {
  const group = event?.group === undefined ? undefined : { source: event.source, group: event.group }
  return listHolds(system, ledger, { handler: consumerPart(name), group }, unchecked)
}

/** Summarizes the holds among stored letters, oldest first. */
export function heldGroups(letters: readonly DeadLetter[]): readonly HeldGroup[] {
  return holdsAmong(letters)
    .map(summarizeHold)
    .sort((a, b) => a.since - b.since)
}
