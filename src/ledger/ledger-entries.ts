import { OutboxError } from '../base/errors.ts'
import { type HistoryEntry, readHistory } from '../table/history.ts'
import { isTombstone, readItems, readPartition } from './dynamo-reads.ts'
import { type Item, type LedgerTable, parsePartKey, rowKey, tombstoneKey } from './items.ts'
import { type LedgerKey, type LedgerRow, parseDetails, parseLedgerRow } from './ledger-row.ts'
import { type Letter, unpackLetter } from './letter.ts'
import { redrivenAt } from './state.ts'

/**
 * The ledger row of one handler and event, as it is stored. It has the handler's `name`, its `attempts`, the last
 * `failure`, the last `errors` with their stack frames, and the `history` of what operators have done.
 * @opaque
 */
export type HandlerState = LedgerRow & {
  readonly history: readonly HistoryEntry[]
  /** How many pages the handler has written. Only in results, which have the `cursor` only with the event's data. */
  readonly pages?: number
  /** It counts as handled without a run, because `when` was false. Only in results. */
  readonly declined?: true
  /** @deprecated Use `round`. */
  readonly life?: number
}

/** What a ledger has about one event and handler: a row, a letter, or both. */
export type LedgerEntry = LedgerKey &
  Pick<LedgerRow, 'event' | 'queue' | 'since' | 'openKey'> & {
    readonly ledger: LedgerTable
    readonly row: HandlerState | undefined
    /** The row's history as it is stored, for a condition. */
    readonly storedHistory?: unknown
    /** The parts of its letter. 0: it has none. */
    readonly parts: number
    /** When it was redriven, if no consumer has claimed it since. In ms since 1970. */
    readonly redrivenAt?: number | undefined
    /** Unpacks the letter. Throws `UNAVAILABLE` if its parts do not fit together. */
    readonly letter: () => Letter | undefined
  }

export type LedgerEvent = {
  readonly ledgerEntries: readonly LedgerEntry[]
  readonly forgotten: boolean
  /** When, in ms since 1970. A later life of a hashed id is not forgotten. */
  readonly forgottenAt?: number
  /** It was forgotten with `undelivered`, so no handler starts it. */
  readonly isEnded?: true
}

/** DynamoDB refuses a longer partition key. */
const MAX_ID_BYTES = 2048

/** Reads everything about an event with one consistent query, which every operator's role allows. */
export async function readEvent(ledger: LedgerTable, id: string): Promise<LedgerEvent> {
  return eventFrom(ledger, id, Buffer.byteLength(id) > MAX_ID_BYTES ? [] : await readPartition(ledger, id))
}

/** `items`: the whole partition of the event. */
export function eventFrom(ledger: LedgerTable, id: string, items: readonly Item[]): LedgerEvent {
  const rows = new Map(items.flatMap(handlerState).map((row) => [row.name, row]))
  const filled = items.filter((item) => item['data'] !== undefined && parsePartKey(item) !== undefined)
  const letters = Map.groupBy(filled, (item) => parsePartKey(item)?.name ?? '')
  const ledgerEntries = [...new Set([...rows.keys(), ...letters.keys()])].map((name): LedgerEntry => {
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
      redrivenAt: redrivenAt(row, parts[0]),
      letter,
    }
  })
  // The `forget` of older versions leaves no tombstone. A later round may be another event with the same hashed id.
  const cleared = [...rows.values()].flatMap(({ history, round }) =>
    history.filter(({ action, at }) => action === 'forget' && at >= round).map(({ at }) => at),
  )
  const times = [...cleared, ...items.filter(isTombstone).map((item) => Number(item['forgotten']))]
  return {
    ledgerEntries,
    forgotten: times.length > 0,
    ...(times.length > 0 && { forgottenAt: Math.max(...times) }),
    ...(items.some((item) => isTombstone(item) && item['undelivered'] === true) && { isEnded: true }),
  }
}

export async function readLedgerEntry(ledger: LedgerTable, { id, name }: LedgerKey): Promise<LedgerEntry | undefined> {
  return (await readEvent(ledger, id)).ledgerEntries.find((one) => one.name === name)
}

/** Reads those of these rows that exist, 100 in a request. It reads no letters, so `letter` returns nothing. */
export async function readLedgerEntries(
  ledger: LedgerTable,
  keys: readonly LedgerKey[],
): Promise<readonly LedgerEntry[]> {
  const items = (await readItems(ledger, keys.map(rowKey))).filter((item) => item !== undefined)
  return items
    .flatMap((item) => eventFrom(ledger, String(item['pk']), [item]).ledgerEntries)
    .map((found) => ({ ...found, parts: found.row?.letter ?? 0 }))
}

/** Reads only whether these events are forgotten, 100 in a request. */
export async function readTombstones(
  ledger: LedgerTable,
  ids: readonly string[],
): Promise<ReadonlyMap<string, LedgerEvent>> {
  const items = ids.length === 0 ? [] : await readItems(ledger, ids.map(tombstoneKey))
  return new Map(ids.map((id, n) => [id, eventFrom(ledger, id, items[n] === undefined ? [] : [items[n]])]))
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

/** Stands for a handler that has neither a row nor a letter. */
export function emptyLedgerEntry(ledger: LedgerTable, { id, name }: LedgerKey): LedgerEntry {
  return { id, name, ledger, row: undefined, parts: 0, letter: () => undefined }
}
