import { OutboxError } from '../../errors.ts'
import { sourcedId } from '../../event/event.ts'
import { isTombstone, readPartition } from '../../ledger/dynamo-reads.ts'
import { type Item, type LedgerTable, parsePartKey } from '../../ledger/items.ts'
import {
  type EventNames,
  type LedgerKey,
  type LedgerRow,
  parseDetails,
  parseLedgerRow,
} from '../../ledger/ledger-row.ts'
import { type Letter, unpackLetter } from '../../ledger/letter.ts'
import { readHistory } from '../inspect/row-summary.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import type { HandlerState } from './handler-state.ts'

/** What a ledger has about one event and handler: a row, a letter, or both. */
export type Handling = LedgerKey &
  Pick<LedgerRow, 'event' | 'queue' | 'since' | 'openKey'> & {
    readonly ledger: LedgerTable
    readonly row: HandlerState | undefined
    /** The row's history as it is stored, for a condition. */
    readonly storedHistory?: unknown
    /** The parts of its letter. 0: it has none. */
    readonly parts: number
    /** Unpacks the letter. Throws `UNAVAILABLE` if its parts do not fit together. */
    readonly letter: () => Letter | undefined
  }

export type LedgerEvent = { readonly handlings: readonly Handling[]; readonly forgotten: boolean }

/** DynamoDB refuses a longer partition key. */
const MAX_ID_BYTES = 2048

/** Reads everything about an event with one consistent query, which every operator's role allows. */
export async function readEvent(ledger: LedgerTable, id: string): Promise<LedgerEvent> {
  const items = Buffer.byteLength(id) > MAX_ID_BYTES ? [] : await readPartition(ledger, id)
  const rows = new Map(items.flatMap(handlerState).map((row) => [row.name, row]))
  const filled = items.filter((item) => item['data'] !== undefined && parsePartKey(item) !== undefined)
  const letters = Map.groupBy(filled, (item) => parsePartKey(item)?.name ?? '')
  const handlings = [...new Set([...rows.keys(), ...letters.keys()])].map((name): Handling => {
    const row = rows.get(name)
    const parts = letters.get(name) ?? []
    const letter = (): Letter | undefined => (parts.length === 0 ? undefined : unpack(ledger, parts))
    const storedHistory = items.find(({ sk }) => sk === name)?.['history']
    return {
      ...parseDetails({ ...parts[0], ...row }),
      id,
      name,
      ledger,
      row,
      storedHistory,
      parts: parts.length,
      letter,
    }
  })
  // The `forget` of older versions leaves no tombstone. A later round may be another event with the same hashed id.
  const wasCleared = [...rows.values()].some(({ history, round }) =>
    history.some(({ action, at }) => action === 'forget' && at >= round),
  )
  return { handlings, forgotten: wasCleared || items.some(isTombstone) }
}

export async function readHandling(ledger: LedgerTable, { id, name }: LedgerKey): Promise<Handling | undefined> {
  return (await readEvent(ledger, id)).handlings.find((one) => one.name === name)
}

/** Reads an event in all ledgers of the system. */
export async function readEverywhere(system: CheckedSystem, id: string): Promise<LedgerEvent> {
  const all = await Promise.all(ledgers(system).map((ledger) => readEvent(ledger, id)))
  return { handlings: all.flatMap(({ handlings }) => handlings), forgotten: all.some(({ forgotten }) => forgotten) }
}

function handlerState(item: Item): HandlerState[] {
  const row = parseLedgerRow(item)
  return row === undefined ? [] : [{ ...row, life: row.round, history: readHistory(item['history']) }]
}

function unpack({ tableName }: LedgerTable, parts: readonly Item[]): Letter {
  try {
    return unpackLetter(parts.map(({ data }) => data as Uint8Array))
  } catch (cause) {
    const message = `Its stored message in table ${tableName} is damaged, or was just replaced. Try again, or discard it.`
    throw new OutboxError('UNAVAILABLE', message, { cause })
  }
}

/** Reads the event with these names. If an event of another source has taken its id, it is stored under a longer one. */
export async function readNamed(
  system: CheckedSystem,
  id: string,
  names: EventNames | undefined,
): Promise<LedgerEvent & { readonly id: string }> {
  const found = await readEverywhere(system, id)
  const isOwn = ({ event }: Handling): boolean => event === undefined || event.source === names?.source
  if (names === undefined || found.handlings.every(isOwn)) return { ...found, id }
  const longer = sourcedId({ id, ...names })
  const beside = await readEverywhere(system, longer)
  const handlings = [...found.handlings.filter(isOwn), ...beside.handlings]
  return {
    id: beside.handlings.length === 0 && handlings.length > 0 ? id : longer,
    handlings,
    forgotten: beside.forgotten,
  }
}
