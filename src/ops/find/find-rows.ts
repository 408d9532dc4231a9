import { forEachConcurrently } from '../../base/pool.ts'
import { pluralize } from '../../base/words.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { keyText, type RowKey, rowKey } from '../../table/row.ts'
import { type FoundRow, readIdFromKeyRow, readRowsWithoutData } from '../store/dynamo-outbox-rows.ts'
import { type CheckedSystem, type ConsumerResources, ledgerNamed } from '../system.ts'
import { type EventRef, eventIdOf, eventOfRow, findRow, onlyId, readEventById, rowKeyOf } from './find-event.ts'
import { hasColumns, isIdPrefix, isOwnId, spellingsOf } from './pasted-id.ts'
import { type Search, searchIndex, searchOutbox } from './search.ts'
import { isFinished, isShortNumber, type KeyClashTracker, trackKeyClashes } from './short-prefix.ts'

/*
 * Where are the outbox rows of a long list of events? The outbox table cannot be read by event id, so each event takes
 * the cheapest way that works:
 *
 *   1. A source with a key, or with a group and a sequence number, gives the row's key directly.
 *   2. An id leads to a ledger row, which stores those names. The rows of the likely handlers are read in batches.
 *      Each id that is left is then looked up in all ledgers.
 *   3. Id prefixes, and ids that lead nowhere, share one search of the outbox table.
 *
 * An id may have been pasted, so each of its *spellings* is tried: as given, without quotes, in lowercase, and so on.
 */

/** The key of an event's outbox row, or why there is none. */
export type RowLocation =
  | RowKey
  | 'not-found'
  /** The event has existed, but its outbox row is gone. */
  | 'expired'
  /** The event was erased with `forget`. */
  | 'forgotten'
  /** The text is a short id prefix, such as `731904`, that may be meant as the key of another event. */
  | 'ambiguous'

/** Handlers that probably have ledger rows for the events. */
type LikelyHandlers = { readonly consumer: ConsumerResources; readonly handlers: readonly string[] }

const CONCURRENCY = 8

/**
 * Returns the locations in the order of `refs`. If the signal aborts, the remaining events are `not-found`.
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
  const batched = likely === undefined ? undefined : await locateInBatches(system, ids, likely)

  const locations: RowLocation[] = refs.map(() => 'not-found')
  const toSearch: { readonly index: number; readonly text: string }[] = []
  await forEachConcurrently(refs.entries(), CONCURRENCY, async ([index, ref]) => {
    if (search.signal?.aborted) return
    if ('id' in ref) {
      locations[index] = batched?.get(ref.id) ?? (await locateById(system, ref.id))
      if (locations[index] === 'not-found') toSearch.push({ index, text: ref.id })
    } else {
      locations[index] = await locateByName(system, ref)
    }
  })
  if (toSearch.length === 0 || search.signal?.aborted) return locations

  const texts = toSearch.map(({ text }) => text)
  const searched = await locateBySearch(system, texts, search)
  for (const { index, text } of toSearch) locations[index] = searched.get(text) ?? 'not-found'
  return locations
}

const keyOf = ({ pk, sk }: RowKey): RowKey => ({ pk, sk })

async function locateByName(
  system: CheckedSystem,
  ref: Exclude<EventRef, { readonly id: string }>,
): Promise<RowLocation> {
  const row = await findRow(system, ref, {})
  if (row !== undefined) return keyOf(row.summary)
  if (!('key' in ref)) return 'not-found'

  // The small row that reserves a key can outlive the event's own row.
  const reservedFor = await readIdFromKeyRow(system, rowKey({ source: ref.source, key: ref.key }))
  if (reservedFor !== undefined) return 'expired'

  // A key can begin or end with a space, but usually that was pasted by mistake.
  const key = ref.key.trim()
  return key !== '' && key !== ref.key ? locateByName(system, { ...ref, key }) : 'not-found'
}

/** Looks up the ids that this package has generated, with two requests for 100 ids. Returns only those it finds. */
async function locateInBatches(
  system: CheckedSystem,
  ids: readonly string[],
  { consumer, handlers }: LikelyHandlers,
): Promise<ReadonlyMap<string, RowKey>> {
  const ledgerKeys = ids.filter(isOwnId).flatMap((id) => handlers.map((name) => ({ id, name })))
  const ledgerRows = await readRows(ledgerNamed(system, consumer.ledgerTable), ledgerKeys)
  const keyById = new Map(ledgerRows.flatMap((row) => (row?.event ? [[row.id, rowKeyOf(row.id, row.event)]] : [])))

  // A key can be reused after its row has expired, so the row must still have the same id.
  const outboxRows = await readRowsWithoutData(system, [...keyById.values()])
  const storedIdByKey = new Map(outboxRows.map(({ summary }) => [keyText(summary), summary.id]))
  return new Map([...keyById].filter(([id, key]) => storedIdByKey.get(keyText(key)) === id))
}

/** Follows an id through the ledgers. `not-found` means that a search may still find the row. */
async function locateById(system: CheckedSystem, text: string): Promise<RowLocation> {
  for (const id of spellingsOf(text)) {
    const { row, names, forgotten, ledgerEntries, needsScan } = await readEventById(system, id)
    if (row !== undefined) return keyOf(row.summary)
    if (forgotten) return 'forgotten'
    if (ledgerEntries.length === 0) continue

    // Some ledger rows lack the event's names, and another program may have stored its row under any key.
    const isKeyKnown = names !== undefined && !needsScan
    return isKeyKnown ? 'expired' : 'not-found'
  }
  return 'not-found'
}

/** An outbox row that the search has found. */
type Candidate = {
  readonly key: RowKey
  /** The row's id and, after a scan, its event's id. The two can differ if another program wrote the row. */
  readonly ids: readonly string[]
  /** Set after a scan. Without a scan, the row is known to be unsent. */
  readonly row?: FoundRow
}

type SearchResult = {
  /** The rows that fit at least one of the texts. */
  readonly candidates: readonly Candidate[]
  /** Knows which texts are also the key of an event that the search has seen. */
  readonly keyClashes: KeyClashTracker
  readonly wasScanned: boolean
}

async function locateBySearch(
  system: CheckedSystem,
  texts: readonly string[],
  search: Search,
): Promise<ReadonlyMap<string, RowLocation>> {
  const result = await searchCandidates(system, texts, search)
  const locations = new Map<string, RowLocation>()
  for (const text of texts) locations.set(text, await chooseCandidate(system, text, result))
  if (result.wasScanned) return locations

  // A pasted line of a table is not an id, so a scan would not find it either.
  const missed = texts.filter((text) => locations.get(text) === 'not-found' && !hasColumns(text)).length
  if (missed > 0)
    search.unchecked.add(
      `whether the outbox table has ${pluralize(missed, 'id')} that no ledger row leads to: that needs a scan (--scan)`,
    )
  return locations
}

/** Scans the outbox table once. If that is declined, it searches only the rows that are not sent yet. */
async function searchCandidates(
  system: CheckedSystem,
  texts: readonly string[],
  search: Search,
): Promise<SearchResult> {
  const spellings = new Set(texts.flatMap(spellingsOf))
  const prefixes = [...spellings].filter(isIdPrefix)
  const isWanted = (id: string): boolean => spellings.has(id) || prefixes.some((prefix) => id.startsWith(prefix))

  // The searches return only the wanted rows. So their callbacks show every row to the tracker first.
  const keyClashes = trackKeyClashes(texts)
  const visitScanned = (row: FoundRow): boolean => {
    keyClashes.addRow(row)
    return idsOf(row).some(isWanted)
  }
  const scanned = await searchOutbox(system, visitScanned, search)
  if (scanned !== undefined) {
    const candidates = scanned.map((row) => ({ key: keyOf(row.summary), ids: idsOf(row), row }))
    return { candidates, keyClashes, wasScanned: true }
  }

  const unsent = await searchIndex(system, (row) => {
    keyClashes.addIndexed(row)
    // Some GSIs do not project `id`, so such a row must be read to find out.
    return row.id === undefined || isWanted(row.id)
  })
  return { candidates: unsent.map((row) => ({ key: keyOf(row), ids: [row.id] })), keyClashes, wasScanned: false }
}

const idsOf = (row: FoundRow): readonly string[] => [row.summary.id, eventIdOf(row)]

/** Picks the row that one text names. A full id wins over a prefix. */
async function chooseCandidate(
  system: CheckedSystem,
  text: string,
  { candidates, keyClashes }: SearchResult,
): Promise<RowLocation> {
  const spellings = spellingsOf(text)
  const withFullId = candidates.filter(({ ids }) => ids.some((id) => spellings.includes(id)))
  const rowNames = withFullId.map(({ key }) => ({ id: `${key.pk} ${key.sk}` }))
  throwIfSeveral(rowNames, 'have this id', 'Use source and key')
  if (withFullId[0] !== undefined) return withFullId[0].key

  const prefix = spellings.find(isIdPrefix)
  if (prefix === undefined) return 'not-found'
  const withPrefix = candidates.flatMap((candidate) => {
    const id = candidate.ids.find((one) => one.startsWith(prefix))
    return id === undefined ? [] : { ...candidate, id }
  })
  throwIfSeveral(withPrefix, `have an id that starts with ${prefix}`, 'Use more characters')
  if (withPrefix[0] === undefined) return 'not-found'

  const { id, key, row } = withPrefix[0]
  if (keyClashes.isKeyOfOther(text, id)) return 'ambiguous'
  if (row === undefined || !isShortNumber(text)) return key

  // A short number looks like a key, and there are so many finished events that one may well match it by chance.
  const event = await eventOfRow(system, row)
  return (await isFinished(system, event)) ? 'ambiguous' : key
}

/** Throws `INVALID_SETTING` if the matches have different ids. */
function throwIfSeveral(matches: readonly { readonly id: string }[], what: string, advice: string): void {
  onlyId(matches, what, advice)
}
