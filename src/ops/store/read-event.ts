import { sourceQualifiedId } from '../../event/event.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import { type LedgerEntry, type LedgerEvent, readEvent } from '../../ledger/store/ledger-entries.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import type { FoundRow } from './dynamo-outbox-rows.ts'

/** Everything that the outbox table and the ledgers store about one event. */
export type StoredEvent = LedgerEvent & {
  /** The id under which the ledgers store the event. */
  readonly id: string
  readonly names: EventNames | undefined
  readonly row: FoundRow | undefined
}

/** Reads an event in all ledgers of the system. */
export async function readFromAllLedgers(system: CheckedSystem, id: string): Promise<LedgerEvent> {
  const all = await Promise.all(ledgers(system).map((ledger) => readEvent(ledger, id)))
  return joinLedgers(all)
}

/** Merges one event's records from several ledgers. */
export function joinLedgers(all: readonly LedgerEvent[]): LedgerEvent {
  return {
    ledgerEntries: all.flatMap(({ ledgerEntries }) => ledgerEntries),
    forgotten: all.some(({ forgotten }) => forgotten),
    ...(all.length > 0 && all.every(({ isEnded }) => isEnded) && { isEnded: true }),
  }
}

/**
 * Reads an event's ledger records, allowing for id collisions. If two sources use the same event id, the ledger stores
 * the later event under an id that includes its source. This reads both ids, and drops the other source's records.
 */
export async function readByIdAndSource(
  system: CheckedSystem,
  id: string,
  names: EventNames | undefined,
): Promise<LedgerEvent & { readonly id: string }> {
  const found = await readFromAllLedgers(system, id)
  const isOwn = ({ event }: LedgerEntry): boolean => event === undefined || event.source === names?.source
  if (names === undefined || found.ledgerEntries.every(isOwn)) return { ...found, id }

  const longer = sourceQualifiedId({ id, ...names })
  const beside = await readFromAllLedgers(system, longer)
  const ledgerEntries = [...found.ledgerEntries.filter(isOwn), ...beside.ledgerEntries]
  const usesOnlyShortId = beside.ledgerEntries.length === 0 && ledgerEntries.length > 0
  return { ...beside, id: usesOnlyShortId ? id : longer, ledgerEntries }
}
