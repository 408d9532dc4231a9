import { omitUndefined } from '../../base/members.ts'
import { type EventRef, readEventById } from '../../ops/find/find-event.ts'
import { oneId, resolveIds } from '../../ops/find/resolve-ids.ts'
import { isSmallTable, type SearchOptions } from '../../ops/find/search.ts'
import type { FindFunction } from '../../ops/show/event-notes.ts'
import { NO_TOTALS, notSentText, readInternalEventView, showEvent } from '../../ops/show/show-event.ts'
import { readTotals } from '../../ops/show/totals.ts'
import { discardMark } from '../../ops/state-names.ts'
import { pauseText } from '../../ops/status/concerns.ts'
import { namesOf } from '../../ops/stored-messages/dead-item.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { ifAllowed, type SkippedChecks, undefinedIfEmpty } from '../../ops/unchecked.ts'
import { progressAmong } from '../../ops/wiring/handler-progress.ts'
import { readRecipients } from '../../ops/wiring/recipients.ts'
import type { ApiResponses, DevTools, EventDetails } from './api.ts'
import { ownSteps, timelineEventOf } from './timeline-event.ts'
import { readWholeChain } from './whole-chain.ts'

type Query = Readonly<Record<string, string | undefined>>

/**
 * Reads an event, with a timeline of the events that caused it and of its follow-up events. By default the timeline is
 * paginated with `?page=`. With `?fold=yes` it covers all related events at once, and collapses frequent event types
 * into counts. Returns undefined if the event is not found.
 */
export async function readEventDetails(
  system: CheckedSystem,
  query: Query,
  dev: DevTools | undefined,
  findFunction?: FindFunction,
): Promise<EventDetails | undefined> {
  const search =
    query['scan'] === undefined ? { onEstimate: isSmallTable } : { onEstimate: () => true, scanLedgers: true }
  const isFolded = query['fold'] === 'yes'
  const shown = {
    data: query['data'] === 'yes',
    ...(isFolded ? { pageSize: 1 } : { page: Number(query['page'] ?? 1) }),
  }
  const view = await readInternalEventView(
    system,
    await refOf(system, query, search),
    { ...search, ...shown },
    findFunction,
  )
  if (view === undefined) return undefined

  const { chain, notes: all = [], ...facts } = view
  // `dev` shows the output of a crashed run in the timeline, and has no logs on AWS.
  const notes = all.filter(({ shell }) => dev === undefined || shell === undefined)
  const { id, event, row, handlers, pauses = [] } = facts

  const whole =
    chain && isFolded ? await readWholeChain(system, await readEventById(system, id, event), dev) : undefined
  const alone = {
    id,
    depth: 0,
    handlers,
    owedBy: view.owedBy,
    ...omitUndefined({ skippedBy: view.skippedBy }),
    ...namesOf(event ?? row),
    ...omitUndefined({ state: row?.state, created: row?.created }),
    ...discardMark(row),
    ...(row?.forgotten !== undefined && { forgotten: true as const }),
  }
  const timeline = ((whole ?? chain)?.events ?? [alone]).map((one) =>
    one.id === id ? timelineEventOf({ ...one, handlers }, ownSteps(facts), dev) : timelineEventOf(one, [], dev),
  )

  const isLong = whole === undefined ? chain?.more === true : whole.summary.kinds.length > 0
  return {
    ...facts,
    ...(whole === undefined ? omitUndefined({ chain }) : { summary: whole.summary }),
    runs: dev?.runs(id) ?? [],
    timeline,
    isFanOut: handlers.some((one) => one.paged !== undefined || (isLong && (one.wrote?.length ?? 0) > 0)),
    notes: [
      notSentText(view) ?? [],
      pauses.map((one) => `${pauseText(one, system.clock.now())}.`),
      notes.map(({ text }) => text),
    ].flat(),
    logCommands: notes.flatMap(({ shell }) => shell ?? []),
    ...(dev && { unchecked: view.unchecked ?? [] }),
  }
}

/**
 * Counts all follow-up events of an event. This is separate from `readEventDetails`, because it takes far more
 * requests.
 */
export async function readEffectTotals(
  system: CheckedSystem,
  id: string,
  signal?: AbortSignal,
): Promise<ApiResponses['totals'] | undefined> {
  const view = await showEvent(system, { id }, { pageSize: 1, onEstimate: isSmallTable, ...omitUndefined({ signal }) })
  if (view === undefined) return undefined

  const [event, recipients] = await Promise.all([readEventById(system, view.id, view.event), readRecipients(system)])
  const counting = { recipients, findProgress: progressAmong(system, recipients), ...omitUndefined({ signal }) }
  const unchecked: SkippedChecks = new Set()
  const totals = await ifAllowed(readTotals(system, event, counting), NO_TOTALS, unchecked)
  return omitUndefined({ totals, unchecked: undefinedIfEmpty(unchecked) })
}

async function refOf(system: CheckedSystem, query: Query, search: SearchOptions): Promise<EventRef> {
  const { id = '', source, key = '', exact, group, sequence } = query
  if (source !== undefined)
    return group === undefined
      ? { source, key, exact: exact !== undefined }
      : { source, group, sequence: Number(sequence) }
  return { id: oneId(await resolveIds(system, [id], search)) }
}
