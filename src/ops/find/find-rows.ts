import { forEachConcurrently } from '../../base/pool.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { keyText, type RowKey, rowKey } from '../../table/row.ts'
import { pluralize } from '../format.ts'
import { type FoundRow, type IndexedRow, readIdFromKeyRow, readRowsWithoutData } from '../store/dynamo-outbox-rows.ts'
import { type CheckedSystem, type ConsumerResources, ledgerNamed } from '../system.ts'
import { type EventRef, eventIdOf, eventOfRow, findRow, onlyId, readEventById, rowKeyOf } from './find-event.ts'
import { hasColumns, isIdPrefix, isOwnId, spellingsOf } from './pasted-id.ts'
import { type Search, searchIndex, searchOutbox } from './search.ts'
import { isFinished, isShortNumber, trackKeyClashes } from './short-prefix.ts'

/** The key of an event's outbox row, or why there is none. */
export type RowLocation = RowKey | 'not-found' | 'expired' | 'forgotten' | 'ambiguous'

/** Handlers that probably have ledger rows for the events. */
type LikelyHandlers = { readonly consumer: ConsumerResources; readonly handlers: readonly string[] }

const CONCURRENCY = 8

/**
 * Finds the outbox rows of many events, and returns their places in the order of `refs`. An id leads through its ledger
 * row to the outbox row. Id prefixes, and ids that no ledger knows, share one search of the outbox table.
 *
 * Throws `INVALID_SETTING` if a name fits several events, and AWS SDK errors unchanged.
 */
export async function findRows(
  system: CheckedSystem,
  refs: readonly EventRef[],
  search: Search,
  likely?: LikelyHandlers,
): Promise<readonly RowLocation[]> {
  const ids = refs.flatMap((ref) => ('id' in ref ? ref.id : []))
  const known = likely === undefined ? undefined : await readInBatches(system, ids, likely)

  const places: RowLocation[] = refs.map(() => 'not-found')
  const unknown = new Map<number, string>()
  await forEachConcurrently(refs.entries(), CONCURRENCY, async ([n, ref]) => {
    if (search.signal?.aborted) return
    if (!('id' in ref)) {
      places[n] = await readByName(system, ref)
      return
    }

    const { place, needsSearch } = known?.get(ref.id) ?? (await readById(system, ref.id))
    places[n] = place
    if (needsSearch) unknown.set(n, ref.id)
  })
  if (unknown.size === 0 || search.signal?.aborted) return places

  const found = await searchIds(system, [...unknown.values()], search)
  for (const [n, id] of unknown) places[n] = found.get(id) ?? places[n] ?? 'not-found'
  return places
}

type Lookup = { readonly place: RowLocation; readonly needsSearch?: boolean }

const keyIn = ({ pk, sk }: RowKey): RowKey => ({ pk, sk })

/** Looks up the ids that this package has generated, with two requests for 100 ids. */
async function readInBatches(
  system: CheckedSystem,
  ids: readonly string[],
  { consumer, handlers }: LikelyHandlers,
): Promise<ReadonlyMap<string, Lookup>> {
  const keys = ids.filter(isOwnId).flatMap((id) => handlers.map((name) => ({ id, name })))
  const inLedger = await readRows(ledgerNamed(system, consumer.ledgerTable), keys)
  const wanted = new Map(inLedger.flatMap((row) => (row?.event ? [[row.id, rowKeyOf(row.id, row.event)]] : [])))

  const rows = await readRowsWithoutData(system, [...wanted.values()])
  // A key can be reused after its row has expired, so the row must still have the same id.
  const stored = new Map(rows.map(({ summary }) => [keyText(summary), summary.id]))
  return new Map([...wanted].flatMap(([id, place]) => (stored.get(keyText(place)) === id ? [[id, { place }]] : [])))
}

async function readById(system: CheckedSystem, text: string): Promise<Lookup> {
  for (const id of spellingsOf(text)) {
    const { row, names, forgotten, ledgerEntries, needsScan } = await readEventById(system, id)
    if (row !== undefined) return { place: keyIn(row.summary) }
    if (forgotten) return { place: 'forgotten' }
    // Ledger rows of older releases lack the event's names, so they do not lead to the outbox row.
    if (ledgerEntries.length > 0)
      return names === undefined || needsScan ? { place: 'not-found', needsSearch: true } : { place: 'expired' }
  }
  return { place: 'not-found', needsSearch: true }
}

async function readByName(
  system: CheckedSystem,
  ref: Exclude<EventRef, { readonly id: string }>,
): Promise<RowLocation> {
  const row = await findRow(system, ref, {})
  if (row !== undefined) return keyIn(row.summary)

  const keptId = 'key' in ref ? await readIdFromKeyRow(system, rowKey({ source: ref.source, key: ref.key })) : undefined
  if (keptId !== undefined) return 'expired'

  // A key can begin or end with a space, but usually that was pasted by mistake.
  const key = 'key' in ref ? ref.key.trim() : ''
  return 'key' in ref && key !== '' && key !== ref.key ? readByName(system, { ...ref, key }) : 'not-found'
}

/** Scans the outbox table once. If that is declined, it searches only the rows that are not sent yet. */
async function searchIds(
  system: CheckedSystem,
  texts: readonly string[],
  search: Search,
): Promise<ReadonlyMap<string, RowLocation | undefined>> {
  const exact = new Set(texts.flatMap(spellingsOf))
  const prefixes = [...exact].filter(isIdPrefix)
  const fits = (id: string): boolean => exact.has(id) || prefixes.some((prefix) => id.startsWith(prefix))
  const idsOf = (row: FoundRow): readonly string[] => [row.summary.id, eventIdOf(row)]

  const keys = trackKeyClashes(texts)
  const rowFits = (row: FoundRow): boolean => {
    keys.addRow(row)
    return idsOf(row).some(fits)
  }
  const mayFit = (row: IndexedRow): boolean => {
    keys.addIndexed(row)
    return row.id === undefined || fits(row.id)
  }

  const scanned = await searchOutbox(system, rowFits, search)
  const rows: readonly { readonly key: RowKey; readonly ids: readonly string[]; readonly row?: FoundRow }[] =
    scanned?.map((row) => ({ key: keyIn(row.summary), ids: idsOf(row), row })) ??
    (await searchIndex(system, mayFit)).map((row) => ({ key: keyIn(row), ids: [row.id] }))

  const find = async (text: string): Promise<RowLocation | undefined> => {
    const spellings = spellingsOf(text)
    const named = rows.filter(({ ids }) => ids.some((id) => spellings.includes(id)))
    const prefix = spellings.find(isIdPrefix)
    if (named.length > 0 || prefix === undefined) {
      onlyId(
        named.map(({ key }) => ({ id: `${key.pk} ${key.sk}` })),
        'have this id',
        'Use source and key',
      )
      return named[0]?.key
    }

    const begun = rows.flatMap(({ ids, ...rest }) => {
      const id = ids.find((one) => one.startsWith(prefix))
      return id === undefined ? [] : { id, ...rest }
    })
    onlyId(begun, `have an id that starts with ${prefix}`, 'Use more characters')
    if (begun[0] === undefined) return undefined

    const { id, key, row } = begun[0]
    if (keys.isKeyOfOther(text, id)) return 'ambiguous'
    if (row === undefined || !isShortNumber(text)) return key

    const event = await eventOfRow(system, row)
    return (await isFinished(system, event)) ? 'ambiguous' : key
  }

  const places = new Map<string, RowLocation | undefined>()
  for (const text of texts) places.set(text, await find(text))

  const missed =
    scanned === undefined ? texts.filter((text) => places.get(text) === undefined && !hasColumns(text)).length : 0
  if (missed > 0)
    search.unchecked.add(
      `whether the outbox table has ${pluralize(missed, 'id')} that no ledger row leads to: that needs a scan (--scan)`,
    )
  return places
}
