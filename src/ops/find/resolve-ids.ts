import { OutboxError } from '../../base/errors.ts'
import { isText, omitUndefined } from '../../base/members.ts'
import { invalidSetting, withInherited } from '../../base/options.ts'
import { checkBooleans } from '../check-booleans.ts'
import type { ProgressOptions } from '../progress.ts'
import type { ExpandedSelection, Selection } from '../selection.ts'
import type { FoundRow } from '../store/dynamo-outbox-rows.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { ifAllowed, type SkippedChecks } from '../unchecked.ts'
import { readTree } from './effects.ts'
import { eventIdOf, eventOfRow, mayHaveOtherId, onlyId, readEventById } from './find-event.ts'
import { isIdPrefix, isOwnId, spellingsOf, splitIds } from './pasted-id.ts'
import {
  type EventCandidate,
  type Search,
  type SearchOptions,
  searchIndex,
  searchLedgers,
  searchOutbox,
  searchQueues,
} from './search.ts'
import { ambiguousText, isFinished, isShortNumber, shortPrefixIn, trackKeyClashes } from './short-prefix.ts'

const SEARCH_OPTIONS = { scanLedgers: true, onEstimate: true, signal: true, onProgress: true } satisfies Record<
  keyof SearchOptions,
  true
>

/**
 * Resolves typed or pasted text to full event ids. It accepts an id prefix of at least 6 characters, an event or row id
 * assigned by another program, an id with quotes, line endings or uppercase letters, and several ids in one string.
 * Other text is returned unchanged.
 *
 * Throws `INVALID_SETTING` if several events match or a prefix matches none, and AWS SDK errors unchanged.
 */
export async function resolveIds(
  system: OutboxSystem,
  typed: readonly string[],
  given: SearchOptions = {},
): Promise<readonly string[]> {
  const checked = checkSystem('resolveIds', system)
  const options = withInherited(given, SEARCH_OPTIONS)
  checkBooleans(options, ['scanLedgers'])
  if (!Array.isArray(typed) || !typed.every(isText))
    throw invalidSetting('resolveIds', 'must be given a list of event ids, or of their first characters')

  return resolveEach(checked, typed, (text) => resolveId(checked, text, { ...options, unchecked: new Set() }, 'any'))
}

/**
 * Like {@link resolveIds}, for a command that changes data. It leaves out a short prefix that may be meant as a key,
 * and passes it to `onAmbiguous`. Without that callback, or if no id is left, it throws `INVALID_SETTING` instead.
 */
export async function resolveIdsToChange(
  system: OutboxSystem,
  typed: readonly string[],
  options: SearchOptions,
  onAmbiguous?: (text: string) => void,
): Promise<readonly string[]> {
  const checked = checkSystem('resolveIds', system)
  if (!typed.every(isText)) throw invalidSetting('An id', 'must not be blank')

  const ambiguous = new Set<string>()
  const ids = await resolveEach(checked, typed, async (text) => {
    const id = await resolveId(checked, text, { ...options, unchecked: new Set() }, 'unambiguous')
    if (id === undefined) ambiguous.add(text)
    return id
  })

  if (ambiguous.size > 0 && (ids.length === 0 || onAmbiguous === undefined))
    throw new OutboxError('INVALID_SETTING', [...ambiguous].map(ambiguousText).join('\n'))
  for (const text of ambiguous) onAmbiguous?.(text)
  return ids
}

/**
 * Like {@link resolveIdsToChange}, for the cause of the dead letters to redrive. A cause is normally finished, so its
 * prefix is ambiguous only if the search meets another event with that key.
 */
export async function resolveCausesToRedrive(
  system: OutboxSystem,
  typed: readonly string[],
  options: SearchOptions,
): Promise<readonly string[]> {
  const checked = checkSystem('resolveIds', system)
  return resolveEach(checked, typed, async (text) => {
    const id = await resolveId(checked, text, { ...options, unchecked: new Set() }, 'unless-key')
    if (id === undefined) throw new OutboxError('INVALID_SETTING', ambiguousText(text))
    return id
  })
}

/**
 * Removes copy-and-paste artifacts, such as quotes, from full ids. It does not expand prefixes, and makes no request
 * for a clean id.
 */
function readPastedIds(
  system: CheckedSystem,
  ids: readonly string[],
  options: SearchOptions,
): Promise<readonly string[]> {
  return resolveEach(system, ids, async (text) =>
    spellingsOf(text).length > 1 ? resolveId(system, text, { ...options, unchecked: new Set() }, 'none') : text,
  )
}

/**
 * Removes copy-and-paste artifacts from the ids in a selection. If `cause` is set, also reads the ids of its follow-up
 * events.
 */
export async function readPastedSelection(
  system: CheckedSystem,
  select: Selection,
  reading: ProgressOptions & { readonly unchecked: SkippedChecks },
): Promise<ExpandedSelection> {
  const search = omitUndefined({ signal: reading.signal })
  const ids = select.ids && (await readPastedIds(system, select.ids, search))
  const cause = select.cause && oneId(await readPastedIds(system, [select.cause], search))
  return { ...select, ...omitUndefined({ ids }), ...(cause && { tree: await readTree(system, cause, reading) }) }
}

/**
 * Removes copy-and-paste artifacts from the id in an event reference. Throws `INVALID_SETTING` if it contains several
 * ids.
 */
export async function readPastedRef<Ref extends object>(
  system: CheckedSystem,
  ref: Ref,
  options: SearchOptions,
): Promise<Ref> {
  if (!('id' in ref) || !isText(ref.id)) return ref
  return { ...ref, id: oneId(await readPastedIds(system, [ref.id], options)) }
}

/** Returns the only id in the list. Throws `INVALID_SETTING` if there are several. */
export function oneId([id = '', ...more]: readonly string[]): string {
  if (more.length === 0) return id
  throw new OutboxError('INVALID_SETTING', `These are ${more.length + 1} ids. Name one event at a time.`)
}

async function resolveEach(
  system: CheckedSystem,
  typed: readonly string[],
  resolve: (text: string) => Promise<string | undefined>,
): Promise<readonly string[]> {
  const ids: (string | undefined)[] = []
  for (const text of typed) {
    const parts = splitIds(text)
    const isOne = parts.length === 1 || (await isInLedger(system, text))
    for (const part of isOne ? [text] : parts) ids.push(await resolve(part))
  }

  // Reject blank input, because an empty id list could be mistaken for "no filter".
  if (ids.length === 0 && typed.length > 0) throw invalidSetting('An id', 'must not be blank')
  return ids.filter((id) => id !== undefined)
}

export async function isInLedger(system: CheckedSystem, id: string): Promise<boolean> {
  return (await readFromAllLedgers(system, id)).ledgerEntries.length > 0
}

/**
 * Which prefixes are expanded to a full id. `unless-key` leaves out a short one that the search meets as another event's
 * key. `unambiguous` also leaves out a short number whose event is finished.
 */
type Prefixes = 'none' | 'any' | 'unless-key' | 'unambiguous'

/** `isOpen` is set if the event was found among the unsent rows, or as an unresolved message in a DLQ. */
type Match = EventCandidate & { readonly isOpen?: boolean; readonly row?: FoundRow }

/** Returns undefined for an ambiguous prefix. */
async function resolveId(
  system: CheckedSystem,
  text: string,
  search: Search,
  prefixes: Prefixes,
): Promise<string | undefined> {
  const spellings = spellingsOf(text)
  // This package generates lowercase UUIDs, so those need no lookup. An uppercase UUID does, because another program
  // may have stored it in uppercase.
  const uuid = spellings.find((id) => !mayHaveOtherId({ id }))
  if (uuid !== undefined && isOwnId(uuid)) return uuid
  for (const id of spellings) if (await isInLedger(system, id)) return id

  const beginning = prefixes === 'none' ? undefined : spellings.find(isIdPrefix)
  const mayBeKey = (prefixes === 'unless-key' || prefixes === 'unambiguous') && shortPrefixIn(text) !== undefined
  const keys = trackKeyClashes(mayBeKey ? [text] : [])
  const isNamed =
    (name: string) =>
    ({ id, event }: EventCandidate): boolean =>
      id === name || event?.id === name || id === `${event?.source}/${name}`
  const fits = (candidate: EventCandidate): boolean => {
    keys.add(candidate)
    return (
      spellings.some((name) => isNamed(name)(candidate)) ||
      (beginning !== undefined && candidate.id.startsWith(beginning))
    )
  }

  const ofRow = (row: FoundRow): Match => ({ id: eventIdOf(row), event: { id: row.summary.id }, row })
  const places: (() => Promise<readonly Match[]>)[] = [
    async () => {
      const { found } = await searchLedgers(system, fits, search)
      const rows = await searchIndex(system, (row) => {
        keys.addIndexed(row)
        return row.id === undefined || fits({ id: row.id })
      })
      // Avoid counting an event twice. If another program wrote the event, its outbox row and its ledger row can have
      // different ids.
      const unsent = rows.filter((row) => fits(row) && !found.some(({ event }) => event?.id === row.id))
      return [...found, ...unsent.map(({ id }) => ({ id, isOpen: true }))]
    },
    async () =>
      (await searchQueues(system, fits, search)).map(({ letter, kind }) => ({
        id: letter.id,
        isOpen: kind !== 'resolved',
      })),
    async () => {
      const rowFits = (row: FoundRow): boolean => {
        keys.addRow(row)
        return fits(ofRow(row))
      }
      return ((await searchOutbox(system, rowFits, search)) ?? []).map(ofRow)
    },
  ]

  const isAmbiguous = async (id: string, matches: readonly Match[], unsearched: typeof places): Promise<boolean> => {
    if (keys.isKeyOfOther(text, id)) return true
    if (matches.some(({ isOpen }) => isOpen)) return false
    const row = matches[0]?.row
    const event = await (row ? eventOfRow(system, row) : readEventById(system, id))
    if (!(await isFinished(system, event))) return false

    // The remaining places may have the key, or a dead letter of this event that is only in a DLQ.
    for (const place of unsearched) {
      const more = await ifAllowed(place(), 'keys', new Set())
      if (more?.some((one) => one.id === id && one.isOpen)) return keys.isKeyOfOther(text, id)
      if (isShortNumber(text)) break
    }
    return (prefixes === 'unambiguous' && isShortNumber(text)) || keys.isKeyOfOther(text, id)
  }

  for (const [n, place] of places.entries()) {
    const found = await place()
    const exact = spellings.map((name) => found.filter(isNamed(name))).find(({ length }) => length > 0) ?? []
    if (exact.length > 0) return onlyId(exact, 'have this id', 'Use one of these')
    const id = onlyId(found, `have an id that starts with ${beginning}`, 'Use more characters')
    if (id !== undefined) return mayBeKey && (await isAmbiguous(id, found, places.slice(n + 1))) ? undefined : id
  }

  if (beginning !== text) return uuid ?? text
  throw new OutboxError(
    'INVALID_SETTING',
    `No unfinished event has an id that starts with ${text}. For a finished event, use its whole id, or its source and key.`,
  )
}
