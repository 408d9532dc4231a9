import { OutboxError } from '../../base/errors.ts'
import type { FoundRow } from '../store/dynamo-outbox-rows.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { eventIdOf, eventOfRow, mayHaveOtherId, onlyId, readEventById } from './find-event.ts'
import { isIdPrefix, isOwnId, spellingsOf } from './pasted-id.ts'
import {
  type EventCandidate,
  requireScanned,
  type Search,
  type SearchOptions,
  searchIndex,
  searchLedgers,
  searchOutbox,
  searchQueues,
  withUnread,
} from './search.ts'
import { isFinished, isShortNumber, type KeyClashTracker, shortPrefixIn, trackKeyClashes } from './short-prefix.ts'

/*
 * Which event does one typed or pasted text name? The text has several *spellings*: as given, without quotes, in
 * lowercase, and so on. The first rule that applies decides.
 *
 *   1. The text is a lowercase UUID, however it was pasted.  that id, without a request
 *   2. A ledger has rows for a spelling.                     that id
 *   3. A search finds an event with a spelling as its id.    that event's id
 *   4. It finds an event whose id starts with a spelling.    that event's id, unless `isAmbiguous`
 *   5. The text, as given, was searched for as a prefix.     an error
 *   6. Otherwise.                                            the UUID in the text, or else the text itself
 *
 * The search tries the `PLACES` in order, and rules 3 and 4 apply to the first one with a match. If several events fit
 * the rule there, that is an error.
 */

/**
 * When an id prefix is expanded to a full id. A short prefix, such as `731904`, may really be the key of another event:
 *
 * - `unless-known-key` rejects a short prefix if the search sees another event with that key.
 * - `unless-possible-key` also rejects a short number that matches a finished event, even if no such key is seen.
 */
export type PrefixRule = 'never' | 'always' | 'unless-known-key' | 'unless-possible-key'

type Identification =
  { readonly status: 'resolved'; readonly id: string } | { readonly status: 'ambiguous'; readonly text: string }

/** The search for one text. */
type Query = {
  readonly text: string
  readonly spellings: readonly string[]
  /** The spelling to search for as an id prefix. Undefined if only full ids count. */
  readonly prefix: string | undefined
  readonly prefixRule: PrefixRule
  /** Whether the text is a short prefix that `prefixRule` may reject. */
  readonly mayBeKey: boolean
  /** Each place shows this tracker every event that it sees, so that it learns which ones have the text as their key. */
  readonly keys: KeyClashTracker
  readonly search: Search
}

type Match = EventCandidate & {
  /** True if the event was found among the unsent rows, or as an unresolved message in a DLQ. */
  readonly isKnownUnfinished?: boolean
  readonly row?: FoundRow
}

type Place = (system: CheckedSystem, query: Query) => Promise<readonly Match[]>

const PLACES: readonly Place[] = [matchLedgersAndUnsentRows, matchDeadLetterQueues, matchWholeOutbox]

/** Throws `INVALID_SETTING` if several events match or a prefix matches none, and AWS SDK errors unchanged. */
export async function identifyEvent(
  system: CheckedSystem,
  text: string,
  options: SearchOptions,
  prefixRule: PrefixRule,
): Promise<Identification> {
  const query = queryFor(text, options, prefixRule)

  // This package generates lowercase UUIDs, so those need no lookup. An uppercase UUID does, because another program
  // may have stored it in uppercase.
  const uuid = query.spellings.find(isUuid)
  if (uuid !== undefined && isOwnId(uuid)) return { status: 'resolved', id: uuid }
  for (const id of query.spellings) if (await isInLedger(system, id)) return { status: 'resolved', id }

  for (const [n, place] of PLACES.entries()) {
    const matches = await place(system, query)
    const exactId = onlyId(exactMatches(matches, query), 'have this id', 'Use one of these')
    if (exactId !== undefined) return { status: 'resolved', id: exactId }

    const id = onlyId(matches, `have an id that starts with ${query.prefix}`, 'Use more characters')
    if (id === undefined) continue
    const isRejected = query.mayBeKey && (await isAmbiguous(system, query, id, matches, PLACES.slice(n + 1)))
    return isRejected ? { status: 'ambiguous', text } : { status: 'resolved', id }
  }

  requireScanned(query.search)
  if (query.prefix === text)
    throw new OutboxError('INVALID_SETTING', withUnread(unknownPrefixText(text, options), system))
  return { status: 'resolved', id: uuid ?? text }
}

/** An event that no handler has started has no ledger row, so only a scan finds it by its id. */
function unknownPrefixText(prefix: string, { scanLedgers }: SearchOptions): string {
  const scan = scanLedgers ? '' : `, or run \`show ${prefix} --scan\``
  return `Found no event with an id that starts with ${prefix}. For a finished event, use its whole id, or its source and key. If no handler has started it, use its source and key${scan}.`
}

export async function isInLedger(system: CheckedSystem, id: string): Promise<boolean> {
  return (await readFromAllLedgers(system, id)).ledgerEntries.length > 0
}

const isUuid = (id: string): boolean => !mayHaveOtherId({ id })

function queryFor(text: string, options: SearchOptions, prefixRule: PrefixRule): Query {
  const spellings = spellingsOf(text)
  const prefix = prefixRule === 'never' ? undefined : spellings.find(isIdPrefix)
  const checksKeys = prefixRule === 'unless-known-key' || prefixRule === 'unless-possible-key'
  const mayBeKey = checksKeys && shortPrefixIn(text) !== undefined
  const keys = trackKeyClashes(mayBeKey ? [text] : [])
  return {
    text,
    spellings,
    prefix,
    prefixRule,
    mayBeKey,
    keys,
    search: { ...options, unchecked: new Set(), partlyRead: new Set() },
  }
}

/** An event from another program can have two ids: its own, and `source/id` in the ledger. Both count. */
function hasId({ id, event }: EventCandidate, wanted: string): boolean {
  return id === wanted || event?.id === wanted || id === `${event?.source}/${wanted}`
}

function isMatch(candidate: EventCandidate, { spellings, prefix }: Query): boolean {
  if (spellings.some((spelling) => hasId(candidate, spelling))) return true
  return prefix !== undefined && candidate.id.startsWith(prefix)
}

/** Returns the events that have a spelling as their full id. The most literal spelling with a match wins. */
function exactMatches(matches: readonly Match[], { spellings }: Query): readonly Match[] {
  const bySpelling = spellings.map((spelling) => matches.filter((match) => hasId(match, spelling)))
  return bySpelling.find((found) => found.length > 0) ?? []
}

/**
 * Whether a short prefix, which matches only the event `id`, may be meant as another event's key. That is so if the
 * search has seen such an event. Otherwise an unfinished event is accepted. A finished one may well match by chance,
 * because there are so many, so the search for the key continues in the `remaining` places.
 */
async function isAmbiguous(
  system: CheckedSystem,
  query: Query,
  id: string,
  matches: readonly Match[],
  remaining: readonly Place[],
): Promise<boolean> {
  const { text, keys, prefixRule } = query
  if (keys.isKeyOfOther(text, id)) return true
  if (matches.some((match) => match.isKnownUnfinished)) return false

  const row = matches[0]?.row
  const event = await (row ? eventOfRow(system, row) : readEventById(system, id))
  if (!(await isFinished(system, event))) return false

  // These searches add to `keys`. They can also show that the event is not finished after all, because it has a dead
  // letter that is only in a DLQ. For a short number, only the next place is searched.
  for (const place of isShortNumber(text) ? remaining.slice(0, 1) : remaining) {
    const more = await ifAllowed(place(system, query), 'keys', new Set())
    if (more?.some((match) => match.id === id && match.isKnownUnfinished)) return keys.isKeyOfOther(text, id)
  }

  if (prefixRule === 'unless-possible-key' && isShortNumber(text)) return true
  return keys.isKeyOfOther(text, id)
}

async function matchLedgersAndUnsentRows(system: CheckedSystem, query: Query): Promise<readonly Match[]> {
  const { found: inLedgers } = await searchLedgers(system, trackKeyAndMatch(query), query.search)
  const rows = await searchIndex(system, (row) => {
    query.keys.addIndexed(row)
    // Some GSIs do not project `id`, so such a row must be read to find out.
    return row.id === undefined || isMatch({ id: row.id }, query)
  })

  // Avoid counting an event twice. If another program wrote the event, its outbox row and its ledger row can have
  // different ids.
  const unsent = rows.filter(({ id }) => isMatch({ id }, query) && !inLedgers.some(({ event }) => event?.id === id))
  return [...inLedgers, ...unsent.map(({ id }) => ({ id, isKnownUnfinished: true }))]
}

async function matchDeadLetterQueues(system: CheckedSystem, query: Query): Promise<readonly Match[]> {
  const copies = await searchQueues(system, trackKeyAndMatch(query), query.search)
  return copies.map(({ letter, kind }) => ({ id: letter.id, isKnownUnfinished: kind !== 'resolved' }))
}

/** Scans the outbox table. Finds nothing if the caller declines or aborts the scan. */
async function matchWholeOutbox(system: CheckedSystem, query: Query): Promise<readonly Match[]> {
  const toMatch = (row: FoundRow): Match => ({ id: eventIdOf(row), event: { id: row.summary.id }, row })
  const visit = (row: FoundRow): boolean => {
    query.keys.addRow(row)
    return isMatch(toMatch(row), query)
  }
  const rows = await searchOutbox(system, visit, query.search)
  return (rows ?? []).map(toMatch)
}

/** Returns the callback that a search calls for each event that it sees. */
function trackKeyAndMatch(query: Query): (candidate: EventCandidate) => boolean {
  return (candidate) => {
    query.keys.add(candidate)
    return isMatch(candidate, query)
  }
}
