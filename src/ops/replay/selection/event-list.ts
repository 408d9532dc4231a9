import { isText } from '../../../base/members.ts'
import { invalidSetting } from '../../../base/options.ts'
import { checkRef, type EventRef } from '../../find/find-event.ts'
import { spellingsOf, splitIds } from '../../find/pasted-id.ts'

/** The most events that one replay takes by name, and that a dry run lists. */
export const MAX_EVENTS = 1000

/**
 * Reads the option `events`: it splits ids that were pasted as one text, and drops duplicates. Throws `INVALID_SETTING`
 * if the list is empty or too long, or if a name is incomplete.
 */
export function readEventList(events: readonly EventRef[]): readonly EventRef[] {
  if (!Array.isArray(events)) throw invalidSetting('events', 'must be a list such as [{ id }] or [{ source, key }]')

  const refs = events.flatMap((given: EventRef): readonly EventRef[] => {
    const ref = checkRef('events', given)
    return 'id' in ref && isText(ref.id) ? splitIds(ref.id).map((id) => ({ id })) : [ref]
  })
  const distinct = [...new Map(refs.map((ref) => [textOfRef(ref), ref])).values()]

  if (distinct.length === 0) throw invalidSetting('events', 'must name at least one event')
  if (distinct.length > MAX_EVENTS)
    throw invalidSetting('events', 'must name at most 1,000 events. Split the list, and keep each group in one part')
  return distinct
}

/** A text that is the same for all spellings of a name. */
export function textOfRef(ref: EventRef): string {
  return JSON.stringify('id' in ref ? spellingsOf(ref.id).slice(-1) : [ref.source, keyOfRef(ref)])
}

/** The arguments that name these events in the CLI. Undefined if they mix ids and keys, or sources. */
export function argumentsOf(refs: readonly EventRef[]): readonly string[] | undefined {
  const ids = refs.flatMap((ref) => ('id' in ref ? ref.id : []))
  const named = refs.flatMap((ref) => ('id' in ref ? [] : ref))
  const sources = [...new Set(named.map(({ source }) => source))]
  if (named.length === 0) return ids
  return ids.length === 0 && sources.length === 1 ? [...sources, ...named.map(keyOfRef)] : undefined
}

function keyOfRef(ref: Exclude<EventRef, { readonly id: string }>): string {
  return 'key' in ref ? ref.key : `${ref.group} ${ref.sequence}`
}
