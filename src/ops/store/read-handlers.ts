import { sourceQualifiedId } from '../../event/event.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { stateOf, wasHandled } from '../../ledger/format/state.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { eventIn, identityOf, type RowContent } from './row-event.ts'

/** The ledger row of one event for one handler. */
export type HandlerRow = {
  readonly name: string
  readonly own: LedgerRow | undefined
  /**
   * The ledger row that applies to this handler: its own row (`own`), if there is one. Otherwise the row named
   * `<consumer>/-`, which records a dead letter that reached no handler, and applies to all handlers of the consumer.
   */
  readonly row: LedgerRow | undefined
}

/** Reads the ledger rows of an event, one entry for each handler. Rejects with the errors of the AWS SDK. */
export async function readHandlers(
  ledger: LedgerTable,
  handlers: readonly string[],
  row: PendingRow,
): Promise<readonly HandlerRow[]> {
  const rows = await readOwnRows(ledger, [...new Set([...handlers, ...handlers.map(consumerWideName)])], row)
  const rowOf = (name: string): LedgerRow | undefined => rows.find((one) => one.name === name)
  return handlers.map((name) => ({ name, own: rowOf(name), row: rowOf(name) ?? rowOf(consumerWideName(name)) }))
}

/** Reads the ledger rows that these names have for an event. Rejects with the errors of the AWS SDK. */
export async function readOwnRows(
  ledger: LedgerTable,
  names: readonly string[],
  row: RowContent,
): Promise<readonly LedgerRow[]> {
  const read = async (id: string): Promise<readonly LedgerRow[]> => {
    const keys = names.map((name) => ({ id, name }))
    const stored = await readRows(ledger, keys)
    return stored.filter((one) => one !== undefined)
  }

  const event = eventIn(row.body)
  const found = await read(identityOf(row).id)
  // If an event from another source already uses the same id, the ledger stores this event under an id that includes
  // its source.
  const own = found.filter((one) => event === undefined || (one.event ?? event).source === event.source)
  return event === undefined || own.length === found.length ? own : [...own, ...(await read(sourceQualifiedId(event)))]
}

/**
 * Converts `<consumer>/<handler>` to `<consumer>/-`, the name under which the ledger stores messages that reached no
 * handler.
 */
const consumerWideName = (name: string): string => name.replace(/\/.*/, '/-')

/**
 * Whether a replay must leave out the event because an operator discarded it for this handler.
 *
 * There is one exception: the handler once handled the event, it failed in a later replay, and the operator discarded
 * that failure. The event itself is valid, and a read model that is rebuilt without it would be outdated, so it is not
 * left out.
 */
export function staysDiscarded({ row }: HandlerRow): boolean {
  return stateOf(row) === 'discarded' && !wasHandled(row)
}
