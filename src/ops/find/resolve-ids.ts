import { OutboxError } from '../../base/errors.ts'
import { invalidSetting, isText, omitUndefined } from '../../base/options.ts'
import type { ProgressOptions } from '../progress.ts'
import type { ReadSelection, Selection } from '../selection.ts'
import { readEverywhere } from '../store/read-event.ts'
import { checkSwitches } from '../switches.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { readTree } from './effects.ts'
import { eventIdOf, mayHaveOtherId, onlyId } from './find-event.ts'
import { isIdPrefix, isOwnId, spellingsOf, splitIds } from './pasted-id.ts'
import {
  type Known,
  type Search,
  type SearchOptions,
  searchIndex,
  searchLedgers,
  searchOutbox,
  searchQueues,
} from './search.ts'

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
  options: SearchOptions = {},
): Promise<readonly string[]> {
  const checked = checkSystem('resolveIds', system)
  checkSwitches(options, ['scanLedgers'])
  if (!Array.isArray(typed) || !typed.every(isText))
    throw invalidSetting('resolveIds', 'must be given a list of event ids, or of their first characters')
  return resolveEach(checked, typed, (text) => resolveId(checked, text, { ...options, unchecked: new Set() }, true))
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
    spellingsOf(text).length > 1 ? resolveId(system, text, { ...options, unchecked: new Set() }, false) : text,
  )
}

/**
 * Removes copy-and-paste artifacts from the ids in a selection. If `cause` is set, also reads the ids of its follow-up
 * events.
 */
export async function readPastedSelection(
  system: CheckedSystem,
  select: Selection,
  reading: ProgressOptions & { readonly unchecked: Unchecked },
): Promise<ReadSelection> {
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
  resolve: (text: string) => Promise<string>,
): Promise<readonly string[]> {
  const ids: string[] = []
  for (const text of typed) {
    const parts = splitIds(text)
    const isOne = parts.length === 1 || (await isInLedger(system, text))
    for (const part of isOne ? [text] : parts) ids.push(await resolve(part))
  }
  // Reject blank input, because an empty id list could be mistaken for "no filter".
  if (ids.length === 0 && typed.length > 0) throw invalidSetting('An id', 'must not be blank')
  return ids
}

export async function isInLedger(system: CheckedSystem, id: string): Promise<boolean> {
  return (await readEverywhere(system, id)).ledgerEntries.length > 0
}

async function resolveId(system: CheckedSystem, text: string, search: Search, completes: boolean): Promise<string> {
  const spellings = spellingsOf(text)
  // This package generates lowercase UUIDs, so those need no lookup. An uppercase UUID does, because another program
  // may have stored it in uppercase.
  const uuid = spellings.find((id) => !mayHaveOtherId({ id }))
  if (uuid !== undefined && isOwnId(uuid)) return uuid
  for (const id of spellings) if (await isInLedger(system, id)) return id
  const beginning = completes ? spellings.find(isIdPrefix) : undefined
  const isNamed =
    (name: string) =>
    ({ id, event }: Known): boolean =>
      id === name || event?.id === name || id === `${event?.source}/${name}`
  const fits = (known: Known): boolean =>
    spellings.some((name) => isNamed(name)(known)) || (beginning !== undefined && known.id.startsWith(beginning))
  const ofRow = (row: Parameters<typeof eventIdOf>[0]): Known => ({ id: eventIdOf(row), event: { id: row.summary.id } })
  const places: readonly (() => Promise<readonly Known[]>)[] = [
    async () => {
      const { found } = await searchLedgers(system, fits, search)
      const rows = await searchIndex(system, ({ id }) => id === undefined || fits({ id }))
      // Avoid counting an event twice. If another program wrote the event, its outbox row and its ledger row can have
      // different ids.
      return [...found, ...rows.filter((row) => fits(row) && !found.some(({ event }) => event?.id === row.id))]
    },
    async () => (await searchQueues(system, fits, search)).map(({ letter }) => letter),
    async () => ((await searchOutbox(system, (row) => fits(ofRow(row)), search)) ?? []).map(ofRow),
  ]
  for (const place of places) {
    const found = await place()
    const exact = spellings.map((name) => found.filter(isNamed(name))).find(({ length }) => length > 0) ?? []
    const id =
      onlyId(exact, 'have this id', 'Use one of these') ??
      onlyId(found, `have an id that starts with ${beginning}`, 'Use more characters')
    if (id !== undefined) return id
  }
  if (beginning !== text) return uuid ?? text
  throw new OutboxError(
    'INVALID_SETTING',
    `No unfinished event has an id that starts with ${text}. For a finished event, use its whole id, or its source and key.`,
  )
}
