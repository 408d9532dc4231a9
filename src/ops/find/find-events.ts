import { forEachConcurrently } from '../../base/pool.ts'
import { shellQuote } from '../../base/words.ts'
import type { RowKey } from '../../table/row.ts'
import { type FoundRow, readRow } from '../store/dynamo-outbox-rows.ts'
import { eventIn } from '../store/row-event.ts'
import { readDeadLetter } from '../stored-messages/read-copy.ts'
import type { CheckedSystem } from '../system.ts'
import { eventIdOf, eventOfRow, type FoundEvent, isStored, onlyId, readEventById } from './find-event.ts'
import { idsMeantBy, splitIds } from './pasted-id.ts'
import { type Search, searchIndex, searchOutbox, searchQueues } from './search.ts'

export type FoundEvents = {
  /** Each event once, in the order of its first id. */
  readonly events: readonly FoundEvent[]
  /** The ids that led to no event, without quotes and line endings. */
  readonly missing: readonly string[]
  /** True if the missing ids may be in the outbox table, because its scan was declined. */
  readonly needsScan: boolean
  /** The ids that the scan has seen as the source of an event. */
  readonly sources: ReadonlySet<string>
}

/** One id of the list, with the ways to read it, and its event once that is found. */
type Lookup = { readonly ids: readonly string[]; event?: FoundEvent }

const CONCURRENCY = 16

/**
 * Finds many events by their whole ids, which may be pasted. Blank text is ignored. Ids that lead to no outbox row
 * share one search of that table, and those that are still unknown share one search of the DLQs.
 *
 * Throws `INVALID_SETTING` if an id fits several rows, the signal's reason, and AWS SDK errors unchanged.
 */
export async function findEvents(
  system: CheckedSystem,
  texts: readonly string[],
  search: Search,
): Promise<FoundEvents> {
  const spellings = texts.flatMap(splitIds).map(idsMeantBy)
  const lookups: readonly Lookup[] = [...new Map(spellings.map((ids) => [ids.join('\n'), { ids }])).values()]
  const unknown = (): readonly Lookup[] => lookups.filter(({ event }) => event === undefined)

  let read = 0
  const readEach = async (
    some: readonly Lookup[],
    find: (id: string, known?: FoundEvent) => Promise<FoundEvent | undefined>,
  ): Promise<void> => {
    await forEachConcurrently(some, CONCURRENCY, async (lookup) => {
      for (const id of search.signal?.aborted ? [] : lookup.ids) {
        const event = await find(id, lookup.event)
        if (event === undefined || !isStored(event)) continue
        lookup.event = withoutPayload(event)
        search.onProgress?.(++read)
        return
      }
    })
    search.signal?.throwIfAborted()
  }

  await readEach(lookups, (id) => readEventById(system, id))

  const withoutRow = lookups.filter(({ event }) => event?.row === undefined)
  const { keys, needsScan, sources } = await searchRowKeys(system, idsOf(withoutRow), search)
  await readEach(withoutRow, async (id, known) => {
    const key = keys.get(id)
    const row = key && (await readRow(system, key))
    if (row === undefined || !idsOfRow(row).includes(id)) return undefined

    const event = await eventOfRow(system, row)
    return known === undefined ? event : { ...known, names: known.names ?? event.names, row }
  })

  const wanted = idsOf(unknown())
  const copies = wanted.size === 0 ? [] : await searchQueues(system, ({ id }) => wanted.has(id), search)
  const names = new Map(copies.map(({ letter, message }) => [letter.id, readDeadLetter(message).event]))
  await readEach(unknown(), async (id) => (names.has(id) ? readEventById(system, id, names.get(id)) : undefined))

  const events = new Map(lookups.flatMap(({ event }) => (event === undefined ? [] : [[event.id, event] as const])))
  const missing = [...new Set(unknown().flatMap(({ ids }) => ids.slice(-1)))]
  return { events: [...events.values()], missing, needsScan: needsScan && missing.length > 0, sources }
}

const idsOf = (lookups: readonly Lookup[]): ReadonlySet<string> => new Set(lookups.flatMap(({ ids }) => ids))
const idsOfRow = (row: FoundRow): readonly string[] => [row.summary.id, eventIdOf(row)]

/** Thousands of payloads may not fit into memory. Only an event with a hashed id needs its body to be identified. */
function withoutPayload(event: FoundEvent): FoundEvent {
  const { row } = event
  return row === undefined || eventIn(row.body)?.life !== undefined
    ? event
    : { ...event, row: { ...row, body: undefined } }
}

/** Scans the outbox table once for the keys of these ids. If that is declined, it searches only the unsent rows. */
async function searchRowKeys(
  system: CheckedSystem,
  ids: ReadonlySet<string>,
  search: Search,
): Promise<Pick<FoundEvents, 'needsScan' | 'sources'> & { readonly keys: ReadonlyMap<string, RowKey> }> {
  const sources = new Set<string>()
  if (ids.size === 0 || system.outboxTable === undefined) return { keys: new Map(), needsScan: false, sources }

  const matches: (readonly [id: string, key: RowKey])[] = []
  const add = (id: string, { pk, sk }: RowKey): void => {
    if (ids.has(id)) matches.push([id, { pk, sk }])
  }
  const noteKey = (row: FoundRow): false => {
    for (const id of idsOfRow(row)) add(id, row.summary)
    const { source = '' } = row.summary
    if (ids.has(source)) sources.add(source)
    return false
  }

  const needsScan = (await searchOutbox(system, noteKey, search)) === undefined
  search.signal?.throwIfAborted()
  if (needsScan)
    for (const row of await searchIndex(system, ({ id }) => id === undefined || ids.has(id))) add(row.id, row)

  for (const [id, same] of Map.groupBy(matches, ([id]) => id)) {
    const rows = same.map(([, { pk, sk }]) => ({ id: `${pk} ${sk}` }))
    onlyId(rows, `have the id ${shellQuote(id)}`, 'Use source and key')
  }

  return { keys: new Map(matches), needsScan, sources }
}
