import { sourcedId } from '../../event/event.ts'
import { readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { stateOf, wasHandled } from '../../ledger/state.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { eventIn, identityOf } from '../store/row-event.ts'

/** What the ledger has about an event for one handler. */
export type HandlerRow = {
  readonly name: string
  readonly own: LedgerRow | undefined
  /** Its own row, or that of "no handler of this consumer": such a dead letter belongs to all handlers. */
  readonly row: LedgerRow | undefined
}

/** Reads the ledger rows of an event, one entry for each handler. Rejects with the errors of the AWS SDK. */
export async function readHandlers(
  ledger: LedgerTable,
  handlers: readonly string[],
  row: PendingRow,
): Promise<readonly HandlerRow[]> {
  const names = [...new Set([...handlers, ...handlers.map(unhandled)])]
  const read = async (id: string): Promise<readonly LedgerRow[]> =>
    (
      await readRows(
        ledger,
        names.map((name) => ({ id, name })),
      )
    ).filter((one) => one !== undefined)
  const event = eventIn(row.body)
  const found = await read(identityOf(row).id)
  // If an event of another source has taken the id, this one is stored under a longer id.
  const own = found.filter((one) => event === undefined || (one.event ?? event).source === event.source)
  const rows = event === undefined || own.length === found.length ? own : [...own, ...(await read(sourcedId(event)))]
  const rowOf = (name: string): LedgerRow | undefined => rows.find((one) => one.name === name)
  return handlers.map((name) => ({ name, own: rowOf(name), row: rowOf(name) ?? rowOf(unhandled(name)) }))
}

/** The ledger's name for "no handler of this consumer". */
export const unhandled = (name: string): string => name.replace(/\/.*/, '/-')

/**
 * Whether an operator has given the event up for this handler. If the handler had finished it before, only a failed rerun
 * was given up, and a rebuild without the event would end in an old state.
 */
export function staysDiscarded({ row }: HandlerRow): boolean {
  return stateOf(row) === 'discarded' && !wasHandled(row)
}
