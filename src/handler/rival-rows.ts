import type { Event } from '../event/event.ts'
import { sourceQualifiedId } from '../event/event.ts'
import { eventNamesOf, isExpired, type LedgerKey, type LedgerRow } from '../ledger/format/ledger-row.ts'
import { stateOf } from '../ledger/format/state.ts'
import type { VersionWatch } from '../ledger/manifests/dynamo-versions.ts'
import { type ListedVersion, mayHaveRunSince } from '../ledger/manifests/version-list.ts'

/*
 * What does a rival's ledger row say about this queue? A ledger knows a handler only by its name, and that name may have
 * moved to a namesake, which gets its own delivery of each event. The first rule that applies decides.
 *
 *   1. It came through another queue, before the rival first ran here.    given
 *   2. It came through another queue.                                     foreign
 *   3. A command has sent it, and not in place of a delivery.             given
 *   4. Otherwise.                                                         delivered
 *
 * Only `delivered` proves that this is a second delivery. A `given` row can stop the handler. A `foreign` one says
 * nothing, and its name is no rival for this event. A worker's source has no other way in, so rule 4 always applies.
 */

export type RivalRow = LedgerRow & { readonly origin: 'delivered' | 'given' | 'foreign' }

/** `id` is the event's id in the ledger. If an event of another source has the same one, a row can be under either of two. */
export function keysOfRivals(rivals: readonly string[], id: string, event: Event): readonly LedgerKey[] {
  const ids = new Set([id, sourceQualifiedId({ ...eventNamesOf(event), id: event.id })])
  return [...new Set(rivals)].flatMap((name) => Array.from(ids, (id) => ({ id, name })))
}

type Reader = {
  /** The handler that asks. */
  readonly name: string
  readonly event: Event
  readonly queueMark: VersionWatch['queueMark']
  readonly list: readonly ListedVersion[]
  readonly now: number
  /** The earliest time at which a rival can have got the event. */
  readonly time: number
}

/** Returns those of the rows that belong to the event, each with its origin. */
export function rivalRows(read: readonly (LedgerRow | undefined)[], reader: Reader): readonly RivalRow[] {
  const rows = rowsOfEvent(read, reader.event, reader.now)
  return rows.map((row) => ({ ...row, origin: originOf(row, rows, reader) }))
}

/** Leaves out the rows that have expired, or belong to another event with the same id. */
export function rowsOfEvent(read: readonly (LedgerRow | undefined)[], event: Event, now: number): readonly LedgerRow[] {
  const { source } = eventNamesOf(event)
  return read
    .filter((row) => row !== undefined)
    .filter((row) => !isExpired(row, now) && row.round >= (event.life ?? row.round))
    .filter((row) => (row.event?.source ?? source) === source)
}

function originOf(row: LedgerRow, all: readonly LedgerRow[], reader: Reader): RivalRow['origin'] {
  if (reader.queueMark === undefined) return 'delivered'

  if (!cameThisWay(row, reader)) {
    const own = reader.list.filter(({ handlers }) => handlers.some(({ name }) => name === row.name))
    return own.every(({ since }) => row.changed < since) ? 'given' : 'foreign'
  }

  const hasTakenOver = all.some((other) => stateOf(other) === 'moved' && other.movedTo === row.name)
  return row.version !== undefined || hasTakenOver ? 'delivered' : 'given'
}

/** Some stored rows have no `queueMark`. Their version must then have run on this queue since the event was written. */
function cameThisWay(row: LedgerRow, { name, queueMark, list, time }: Reader): boolean {
  const wroteIt = (version: ListedVersion): boolean =>
    version.id === row.version && mayHaveRunSince(version, Math.min(time, row.changed))
  if (row.queueMark === undefined) return row.version === undefined || list.some(wroteIt)

  const isSameConsumer = row.name.startsWith(name.slice(0, name.indexOf('/') + 1))
  return row.queueMark === queueMark?.own || (isSameConsumer && row.queueMark === queueMark?.other)
}
