import { omitUndefined } from '../../base/members.ts'
import { commandLine, fullCommand } from '../../ops/command-line.ts'
import type { ChainEvent } from '../../ops/find/chain.ts'
import { withLabels } from '../../ops/find/event-labels.ts'
import { confirmName, type EventRef, type NamedRef, readEventById } from '../../ops/find/find-event.ts'
import { oneId, resolveIds } from '../../ops/find/resolve-ids.ts'
import type { SearchOptions } from '../../ops/find/search.ts'
import { NOT_IN_SOURCE } from '../../ops/format.ts'
import type { FindFunction } from '../../ops/show/event-notes.ts'
import {
  type InternalEventView,
  NO_TOTALS,
  notSentText,
  readInternalEventView,
  showEvent,
} from '../../ops/show/show-event.ts'
import { readTotals } from '../../ops/show/totals.ts'
import { discardMark, stateNameInOutbox } from '../../ops/state-names.ts'
import { pauseText } from '../../ops/status/concerns.ts'
import { isSmallTable } from '../../ops/store/scan-plan.ts'
import { namesOf } from '../../ops/stored-messages/dead-item.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { ifAllowed, type Unchecked, undefinedIfEmpty } from '../../ops/unchecked.ts'
import { progressAmong } from '../../ops/wiring/handler-progress.ts'
import { readRecipients } from '../../ops/wiring/recipients.ts'
import type { ApiResponses, ConsoleInfo, DevFile, DevTools, EventDetails } from './api.ts'
import { loadProblem } from './dev-problems.ts'
import { markIfMoved, markMoved } from './moved-timers.ts'
import { ownSteps, timelineEventOf, unstartedHandlers } from './timeline-event.ts'
import { isWide, readWholeChain } from './whole-chain.ts'

/*
 * What does the console's screen for one event show? Everything that the command `show` reads (the *view*), plus a
 * timeline of related events, which are the event's causes and effects. The timeline has three forms:
 *
 *   when                    the timeline has                         the response also has
 *   no related events       only the event                           nothing
 *   by default              one page of the related events           `chain`, for paging
 *   with `?fold=yes`        the event, its causes, and rare types    `summary`, which counts the rest
 */

/**
 * The parameters of the URL:
 * - the event: `id`, or `source` with `key` and `exact`, or `source` with `group` and `sequence`
 * - `id` together with such a name: the id decides, and the name saves a scan
 * - `scan`: allows scanning large tables to find it
 * - `data=yes`: includes its body
 * - `page` or `fold=yes`: the form of the timeline
 */
type Query = Readonly<Record<string, string | undefined>>

type Related = {
  readonly events: readonly ChainEvent[]
  /** Whether some are missing from `events`, because they are on a later page, or only counted. */
  readonly hasMore: boolean
  /** Whether one level of the tree has many events of one type. */
  readonly isWide: boolean
  readonly responseFields: Pick<EventDetails, 'chain' | 'summary'>
}

/** Returns undefined if the event is not found. */
export async function readEventDetails(
  system: CheckedSystem,
  query: Query,
  dev: DevTools | undefined,
  findFunction?: FindFunction,
): Promise<EventDetails | undefined> {
  const search = searchOptionsOf(query)
  const ref = await refOf(system, query, search)
  const isFolded = query['fold'] === 'yes'
  // A folded timeline reads the related events itself. It only needs the view to say whether there are any.
  const paging = isFolded ? { pageSize: 1 } : { page: Number(query['page'] ?? 1) }
  const options = { ...search, data: query['data'] === 'yes', ...paging }
  const view = await readInternalEventView(system, ref, options, findFunction)
  if (view === undefined) return undefined

  const related = isFolded && view.chain !== undefined ? await readFolded(system, view, dev) : relatedInView(view)

  const notLoaded = filesOwing(view, dev).flatMap((file) => loadProblem(file, system.clock.now())?.text ?? [])

  // The response has its own forms of `chain` and `notes`. It passes the view's other fields on.
  const { chain: _, notes: __, ...facts } = view
  const labeled = markMoved(await withLabels(system, timelineOf(related.events, facts, dev)))
  const timeline = await Promise.all(labeled.map((one) => (one.id === view.id ? markIfMoved(system, one) : one)))
  return {
    ...facts,
    ...related.responseFields,
    runs: dev?.runs(view.id) ?? [],
    timeline,
    isFanOut: isFanOut(view, related, timeline),
    ...notesOf(system, view, dev),
    ...(dev && { unchecked: view.unchecked ?? [] }),
    // `unchecked` would only guess why such a consumer has not stored its handlers.
    ...(notLoaded.length > 0 && { notLoaded, unchecked: [] }),
  }
}

/** Returns the files of `dev` that have yet to handle the event. One that has never loaded may take any type. */
function filesOwing(
  { event, row, handlers, owedBy }: InternalEventView,
  dev: DevTools | undefined,
): readonly DevFile[] {
  const finished = handlers.filter(({ name }) => !owedBy.some((one) => one.name === name))
  const files =
    dev === undefined || (row && !['pending', 'relayed'].includes(stateNameInOutbox(row))) ? [] : dev.files()
  return files.filter((file) => !file.outline || unstartedHandlers([file], (event ?? row)?.type, finished).length > 0)
}

function searchOptionsOf(query: Query): SearchOptions {
  return query['scan'] === undefined ? { onEstimate: isSmallTable } : { onEstimate: () => true, scanLedgers: true }
}

async function refOf(system: CheckedSystem, query: Query, search: SearchOptions): Promise<EventRef> {
  const { id = '' } = query
  const named = nameIn(query)
  if (named !== undefined && id === '') return named

  const confirmed = named && (await confirmName(system, named, id))
  return confirmed ?? { id: oneId(await resolveIds(system, [id], search)) }
}

/** An event without a key is stored under its id. */
function nameIn({ id = '', source, key = id, exact, group, sequence }: Query): NamedRef | undefined {
  if (source === undefined) return undefined
  if (group === undefined) return { source, key, exact: exact !== undefined }
  return { source, group, sequence: Number(sequence) }
}

/** Says why an event was not found. For a deployed system, it ends with the command that scans the tables. */
export function notFoundText(query: Query, { mode, options }: ConsoleInfo): string {
  const { id, source = '', key, exact, group, sequence, scan } = query
  const text = `Event not found. ${id ? 'It was never written, or it has expired.' : NOT_IN_SOURCE}`
  if (mode === 'dev' || scan !== undefined) return text

  const isShort = key !== undefined && exact === undefined
  const [args, flags] = isShort ? [[source, key], {}] : [[source], { key, group, sequence }]
  const command = id ? commandLine('show', [id], { scan: true }) : commandLine('show', args, { ...flags, scan: true })
  return `${text} Or only a scan finds it: npx ${fullCommand(command, options)}`
}

async function readFolded(system: CheckedSystem, view: InternalEventView, dev: DevTools | undefined): Promise<Related> {
  const event = await readEventById(system, view.id, view.event)
  const { summary, ...chain } = await readWholeChain(system, event, dev)
  return { ...chain, hasMore: summary.kinds.length > 0, responseFields: { summary } }
}

/** The view has a `chain` only if there are related events. */
function relatedInView(view: InternalEventView): Related {
  const { chain } = view
  if (chain === undefined) return { events: [asChainEvent(view)], hasMore: false, isWide: false, responseFields: {} }
  return { events: chain.events, hasMore: chain.more, isWide: isWide(chain.events), responseFields: { chain } }
}

function asChainEvent({ id, event, row, handlers, owedBy, skippedBy }: InternalEventView): ChainEvent {
  return {
    id,
    depth: 0,
    handlers,
    owedBy,
    ...omitUndefined({ skippedBy }),
    ...namesOf(event ?? row),
    ...omitUndefined({ state: row?.state, created: row?.created }),
    ...discardMark(row),
    ...(row?.forgotten !== undefined && { forgotten: true }),
  }
}

/**
 * The view knows more about the requested event than about the others. So that event gets the view's handlers, and the
 * steps that belong to none of them, such as a redrive of its outbox row.
 */
function timelineOf(
  events: readonly ChainEvent[],
  view: Omit<InternalEventView, 'notes'>,
  dev: DevTools | undefined,
): EventDetails['timeline'] {
  return events.map((event) =>
    event.id === view.id
      ? {
          ...timelineEventOf({ ...event, handlers: view.handlers }, ownSteps(view), dev),
          ...(view.notSent === 'ignored' && { isIgnored: true }),
        }
      : timelineEventOf(event, [], dev),
  )
}

/** Whether a handler works in pages, or has written effects that the timeline may not show in full. */
function isFanOut({ handlers }: InternalEventView, related: Related, timeline: EventDetails['timeline']): boolean {
  const worksInPages = handlers.some(({ paged }) => paged !== undefined)
  const hasEffects = handlers.some(({ wrote = [] }) => wrote.length > 0)
  const isRecurring = !related.isWide && timeline.some(({ timer }) => timer !== undefined)
  return worksInPages || (hasEffects && related.hasMore && !isRecurring)
}

function notesOf(
  { clock }: CheckedSystem,
  view: InternalEventView,
  dev: DevTools | undefined,
): Pick<EventDetails, 'notes' | 'logCommands'> {
  const { pauses = [], notes = [] } = view
  // A note's `shell` command prints the logs of a crash. `dev` has no logs on AWS, and shows that output in the timeline.
  const kept = dev === undefined ? notes : notes.filter(({ shell }) => shell === undefined)

  return {
    notes: [
      notSentText(view) ?? [],
      pauses.map((pause) => `${pauseText(pause, clock.now())}.`),
      kept.map(({ text }) => text),
    ].flat(),
    logCommands: kept.flatMap(({ shell }) => shell ?? []),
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
  const unchecked: Unchecked = new Set()
  const totals = await ifAllowed(readTotals(system, event, counting), NO_TOTALS, unchecked)
  return omitUndefined({ totals, unchecked: undefinedIfEmpty(unchecked) })
}
