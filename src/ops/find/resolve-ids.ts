import { OutboxError } from '../../base/errors.ts'
import { isText, omitUndefined } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import { checkBooleans } from '../check-booleans.ts'
import type { ProgressOptions } from '../progress.ts'
import type { ExpandedSelection, Selection } from '../selection.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { readTree } from './effects.ts'
import { identifyEvent, isInLedger, type PrefixRule } from './identify-event.ts'
import { spellingsOf, splitIds } from './pasted-id.ts'
import type { SearchOptions } from './search.ts'
import { ambiguousText } from './short-prefix.ts'

/*
 * Turns the text that an operator has typed or pasted into full event ids. Pasted lists are split here, and
 * `identifyEvent` looks up each part.
 *
 * The functions differ in how far they trust an id prefix. A short prefix, such as `731904`, is *ambiguous* if the
 * operator may have meant it as the key of another event.
 *
 *   function                for                           an id prefix is   an ambiguous prefix is
 *   resolveIds              commands that only read       expanded          expanded too
 *   resolveIdsToChange      commands that change data     expanded          left out and reported
 *   resolveCausesToRedrive  the cause of a redrive        expanded          an error
 *   readPastedSelection,    the library, which expects    not expanded      not expanded
 *   readPastedRef           full ids
 */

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
  const options = checkOptions('resolveIds', given, SEARCH_OPTIONS)
  checkBooleans(options, ['scanLedgers'])
  if (!Array.isArray(typed) || !typed.every(isText))
    throw invalidSetting('resolveIds', 'must be given a list of event ids, or of their first characters')

  return resolveEach(checked, typed, (text) => idOrThrow(checked, text, options, 'always'))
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

  const results = await resolveEach(checked, typed, (text) =>
    identifyEvent(checked, text, options, 'unless-possible-key'),
  )
  const ids = results.flatMap((result) => (result.status === 'resolved' ? result.id : []))
  const ambiguous = new Set(results.flatMap((result) => (result.status === 'ambiguous' ? result.text : [])))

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
  return resolveEach(checked, typed, (text) => idOrThrow(checked, text, options, 'unless-known-key'))
}

/**
 * Removes copy-and-paste artifacts from the ids in a selection. If `cause` is set, also reads the ids of its follow-up
 * events.
 */
export async function readPastedSelection(
  system: CheckedSystem,
  select: Selection,
  reading: ProgressOptions & { readonly unchecked: Unchecked },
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

/**
 * Removes copy-and-paste artifacts, such as quotes, from full ids. It does not expand prefixes, and makes no request
 * for a clean id.
 */
function readPastedIds(
  system: CheckedSystem,
  ids: readonly string[],
  options: SearchOptions,
): Promise<readonly string[]> {
  return resolveEach(system, ids, async (text) => {
    const hasArtifacts = spellingsOf(text).length > 1
    return hasArtifacts ? idOrThrow(system, text, options, 'never') : text
  })
}

/** Returns the only id in the list. Throws `INVALID_SETTING` if there are several. */
export function oneId([id = '', ...more]: readonly string[]): string {
  if (more.length === 0) return id
  throw new OutboxError('INVALID_SETTING', `These are ${more.length + 1} ids. Name one event at a time.`)
}

/** Splits each text that is a pasted list, and resolves the parts one after another. */
async function resolveEach<Result>(
  system: CheckedSystem,
  typed: readonly string[],
  resolve: (text: string) => Promise<Result>,
): Promise<readonly Result[]> {
  const results: Result[] = []
  for (const text of typed) {
    const parts = splitIds(text)
    // An id from another program can contain any character, and so can look like a list.
    const isOneId = parts.length === 1 || (await isInLedger(system, text))
    for (const part of isOneId ? [text] : parts) results.push(await resolve(part))
  }

  // Reject blank input, because an empty id list could be mistaken for "no filter".
  if (results.length === 0 && typed.length > 0) throw invalidSetting('An id', 'must not be blank')
  return results
}

async function idOrThrow(
  system: CheckedSystem,
  text: string,
  options: SearchOptions,
  prefixRule: PrefixRule,
): Promise<string> {
  const result = await identifyEvent(system, text, options, prefixRule)
  if (result.status === 'ambiguous') throw new OutboxError('INVALID_SETTING', ambiguousText(text))
  return result.id
}
