import { OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { pluralize } from '../../base/words.ts'
import { type EventRef, findEvent, isStored, mayHaveOtherId } from '../find/find-event.ts'
import { type FoundEvents, findEvents } from '../find/find-events.ts'
import { separatorText, spellingsOf, splitIds } from '../find/pasted-id.ts'
import { withUnread } from '../find/search.ts'
import { NOT_IN_SOURCE } from '../format.ts'
import type { Resumption } from '../holds/resumption.ts'
import type { OutboxSystem } from '../system.ts'
import { undefinedIfEmpty } from '../unchecked.ts'
import { checkStop, type DiscardRelatedOptions } from './discard-related.ts'
import { stopEvents } from './stop-events.ts'
import type { StopScope } from './stop-pass.ts'
import type { StopFanOutResult } from './stop-summary.ts'

/** The arguments of the command. Two of them can also be a source and a key, and `pair` is that reading. */
export type EventList = { readonly ids: readonly string[]; readonly pair?: EventRef | undefined }

/**
 * Like `stopFanOut`, for a list of whole ids. It finds all events before the first write, and stops them in one walk.
 * If some ids lead to no event, it stops the others, and `stopped` is false. If the list begins with a source, it stops
 * nothing, because the keys that follow can be the ids of other events.
 *
 * Throws `INVALID_SETTING` before any write if a scan is needed and declined, or if a source and key name no event.
 */
export async function stopListed(
  outbox: OutboxSystem,
  { ids, pair }: EventList,
  options: DiscardRelatedOptions,
  resumption: Resumption,
  scope: StopScope = 'related',
): Promise<StopFanOutResult> {
  const { system, act, search } = checkStop(outbox, options)
  const request = { ...options, system, act, resumption, scope }

  const named = pair && (await findEvent(system, pair, search))
  options.signal?.throwIfAborted()
  if (named !== undefined && isStored(named)) {
    const result = await stopEvents([named], request)
    return { ...result, summary: { id: named.id, ...result.summary } }
  }

  const found = await findEvents(system, ids, search)
  const { events, missing, needsScan } = found
  if (ids.length === 2 && !areIds(ids, found)) {
    const asIds = needsScan ? 'If these are two ids, add --scan.' : 'The two arguments were also tried as ids.'
    const why = separatorText(ids[0] ?? '') ?? `${withUnread(NOT_IN_SOURCE, system, search)} ${asIds}`
    throw new OutboxError('INVALID_SETTING', `Event not found. ${why}`)
  }
  const separator = missing.map(separatorText).find(Boolean)
  if (needsScan && separator) throw new OutboxError('INVALID_SETTING', `Nothing was discarded. ${separator}`)
  if (needsScan)
    throw new OutboxError(
      'INVALID_SETTING',
      `Nothing was discarded, because only a scan of the outbox table can find ${pluralize(missing.length, 'id')} of the list. Add --scan.`,
    )

  const hasKeys = beginsWithSource(ids, found)
  const result = await stopEvents(hasKeys ? [] : events, request)

  const { problems = [], ...rest } = result.summary
  const notFound = `${pluralize(missing.length, 'id was', 'ids were')} not found. A list needs whole ids, of events that have not expired.`
  const whyMissing = hasKeys ? SOURCE_WITH_KEYS : notFound
  const allProblems = missing.length === 0 ? problems : [...problems, whyMissing]
  const summary = {
    ...(events.length === 1 && missing.length === 0 && omitUndefined({ id: events[0]?.id })),
    ...rest,
    stopped: rest.stopped && missing.length === 0,
    ...omitUndefined({
      problems: undefinedIfEmpty(allProblems),
      handled: undefinedIfEmpty(result.handled),
      missing: undefinedIfEmpty(missing),
    }),
  }
  return { ...result, summary }
}

const SOURCE_WITH_KEYS =
  'Nothing was discarded, because the list begins with a source. Give only ids, or a source and one key at a time.'

function beginsWithSource(ids: readonly string[], { missing, sources }: FoundEvents): boolean {
  const [first = ''] = ids.flatMap(splitIds)
  const spellings = spellingsOf(first)
  return spellings.some((id) => missing.includes(id)) && spellings.some((id) => sources.has(id))
}

/**
 * Whether two arguments are ids, although they could be a mistyped source and its key. A key is often the id of another
 * event, such as its cause, and that event must not be discarded instead.
 */
function areIds([first = '']: readonly string[], { events, missing, needsScan, sources }: FoundEvents): boolean {
  const spellings = spellingsOf(first)
  const isMissing = missing.some((id) => spellings.includes(id))
  if (isMissing && spellings.some((id) => sources.has(id))) return false
  if (spellings.some((id) => !mayHaveOtherId({ id }))) return events.length > 0 || needsScan
  return !isMissing && events.length > 0
}
