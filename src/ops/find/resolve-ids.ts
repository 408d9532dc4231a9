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
import { isOwnId, spellingsOf, splitIds } from './pasted-id.ts'
import {
  type Known,
  type Search,
  type SearchOptions,
  searchIndex,
  searchLedgers,
  searchOutbox,
  searchQueues,
} from './search.ts'

const BEGINNING = /^[0-9a-f][0-9a-f-]{5,34}$/

/**
 * Turns what a person has typed or pasted into whole ids: the first characters of an id (at least 6), the id that another
 * program gave its event or row, an id with quotes, line ends or in upper case, and a list of ids in one text. Other text
 * is returned unchanged. Throws `INVALID_SETTING` if several events fit, or none fits a beginning, and errors of the AWS
 * SDK unchanged.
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

/** For functions that take whole ids. It only undoes what pasting has added, and reads nothing for a plain id. */
function readPastedIds(
  system: CheckedSystem,
  ids: readonly string[],
  options: SearchOptions,
): Promise<readonly string[]> {
  return resolveEach(system, ids, async (text) =>
    spellingsOf(text).length > 1 ? resolveId(system, text, { ...options, unchecked: new Set() }, false) : text,
  )
}

/** The same for the ids in a selection. It also reads the effects of its `cause`. */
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

/** The same for a reference to one event. Throws `INVALID_SETTING` if its id is a list. */
export async function readPastedRef<Ref extends object>(
  system: CheckedSystem,
  ref: Ref,
  options: SearchOptions,
): Promise<Ref> {
  if (!('id' in ref) || !isText(ref.id)) return ref
  return { ...ref, id: oneId(await readPastedIds(system, [ref.id], options)) }
}

/** Throws `INVALID_SETTING` if a text has turned out to be several ids. */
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
  // No id must never mean "no selection".
  if (ids.length === 0 && typed.length > 0) throw invalidSetting('An id', 'must not be blank')
  return ids
}

async function isInLedger(system: CheckedSystem, id: string): Promise<boolean> {
  return (await readEverywhere(system, id)).ledgerEntries.length > 0
}

async function resolveId(system: CheckedSystem, text: string, search: Search, completes: boolean): Promise<string> {
  const spellings = spellingsOf(text)
  // Another program may write its UUIDs in upper case. Then the lower case is only a guess.
  const uuid = spellings.find((id) => !mayHaveOtherId({ id }))
  if (uuid !== undefined && isOwnId(uuid)) return uuid
  for (const id of spellings) if (await isInLedger(system, id)) return id
  const beginning = completes ? spellings.find((id) => BEGINNING.test(id)) : undefined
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
      // A foreign row that a handler has seen is in both tables, under two ids.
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
