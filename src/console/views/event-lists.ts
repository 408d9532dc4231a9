import { isOutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { decodeBody } from '../../event/codec.ts'
import type { Event, EventKey } from '../../event/event.ts'
import { listDeadLetters } from '../../ops/dead-letters/list-dead-letters.ts'
import { describeInChain } from '../../ops/find/chain.ts'
import { findTimer } from '../../ops/find/dynamo-timer.ts'
import { withLabels } from '../../ops/find/event-labels.ts'
import { type EventRef, type FoundEvent, findRow, isTooLong, readEventById } from '../../ops/find/find-event.ts'
import { spellingsOf } from '../../ops/find/pasted-id.ts'
import { failedBeforeTurn } from '../../ops/format-limits.ts'
import type { RowSummary } from '../../ops/row-summary.ts'
import { listRetries } from '../../ops/show/list-retries.ts'
import { listRows } from '../../ops/show/list-rows.ts'
import { stateNameInListing } from '../../ops/state-names.ts'
import { readRow } from '../../ops/store/dynamo-outbox-rows.ts'
import { namesOf, type PartialEventNames } from '../../ops/stored-messages/dead-item.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { readProgress } from '../../ops/wiring/handler-progress.ts'
import type { ApiResponses, DevTools, EventLine, EventList } from './api.ts'
import { isFailed, worstOf } from './describe-state.ts'
import { nameOf } from './event-name.ts'
import { countKinds } from './fold.ts'
import { isEventRow, lineOf, localLines, readLocalTables, withLocalLabels } from './local-events.ts'
import { markMoved } from './moved-timers.ts'
import { timelineEventOf } from './timeline-event.ts'

const MAX_LINES = 200
const MAX_TIMERS = 100
/** The maximum number of events that a search reads for each state, such as pending, retrying or dead. */
const MAX_SEARCHED = 1000
/** A text with fewer characters occurs in many UUIDs by chance. */
const MIN_ID_PART = 4

/**
 * Implements the console's search box. Returns the events whose id, type, source, key, group or timer name contains
 * `text`, newest first. In a deployed system, only unfinished events are searched this way.
 *
 * Exact matches come first. For those, `text` is looked up directly: as a full event id, and as an event's key or a
 * timer's name, with or without its source and a space before it. A short text counts as a part of an id only if all of
 * that finds nothing, and the list shows that id.
 */
export async function findEvents(system: CheckedSystem, text: string, dev: DevTools | undefined): Promise<EventList> {
  const { events: all, ...searched } = await (dev === undefined ? listOpenEvents(system) : listLocalEvents(system, dev))
  const readLabels = dev === undefined ? () => withLabels(system, all, all.length) : () => withLocalLabels(system, all)
  const events = text === '' ? all : await readLabels()

  const search = async (wanted: string): Promise<readonly EventLine[]> => {
    // Another system's id can be as short as `17`, and is listed as `<source>/17`.
    const fitsId = (id: string): boolean =>
      wanted.length < MIN_ID_PART ? `/${id}`.endsWith(`/${wanted}`) : contains(id, wanted)
    const fits = (line: EventLine): boolean =>
      fitsId(line.id) || searchedNames(line, wanted).some((name) => contains(name, wanted))
    const fitting = events.filter(fits).sort(newestFirst)
    if (wanted === '') return fitting

    const lookedUp = await Promise.all([findByTimer(system, wanted, events), findByName(system, wanted, events)])
    const exact = [
      ...lookedUp.flat(),
      ...fitting.filter(({ id, key }) => id === wanted || key === wanted),
      ...fitting.filter((line) => searchedNames(line, wanted).includes(wanted)),
    ]
    // A listed line knows more about the event's state.
    const listed = new Map(events.map((line) => [line.id, line]))
    return [...new Map([...exact, ...fitting].map((line) => [line.id, listed.get(line.id) ?? line])).values()]
  }

  let found: readonly EventLine[] = []
  for (const spelling of new Set([text, ...spellingsOf(text)])) if (found.length === 0) found = await search(spelling)
  for (const spelling of spellingsOf(text))
    if (found.length === 0)
      found = events.filter((line) => nameOf(line) === line.id && contains(line.id, spelling)).sort(newestFirst)

  const more = searched.more || found.length > MAX_LINES
  const shown = found.slice(0, MAX_LINES)
  const labeled = new Set(text === '' ? [] : events)
  const unlabeled = await withLabels(
    system,
    shown.filter((line) => !labeled.has(line)),
  )
  const lines = shown.map((line) => unlabeled.find(({ id }) => id === line.id) ?? line)
  const kinds = countKinds([...lines, ...found.slice(MAX_LINES)])
  return { ...searched, events: markMoved(lines), more, isCut: searched.more, kinds }
}

/** An id has its own rule. A sequence number counts if the list shows it, or if `wanted` may name its group too. */
function searchedNames(line: EventLine, wanted: string): readonly (string | undefined)[] {
  const { id, type, source, key, group, sequence } = line
  const place = sequence !== undefined && wanted.includes(' ') ? `${group} ${sequence}` : undefined
  return [type, source, key, group, place, nameOf(line)].filter((name) => name !== id)
}

function contains(name: string | undefined, text: string): boolean {
  return (name ?? '').toLowerCase().includes(text.toLowerCase())
}

/** Lists the scheduled events (timers), the soonest first. */
export async function listTimers(system: CheckedSystem): Promise<EventList> {
  const { rows, more } = await listRows(system, { state: 'scheduled', limit: MAX_TIMERS })
  return { events: await withLabels(system, rows.map(lineOf)), more }
}

async function eventIn(system: CheckedSystem, row: RowSummary): Promise<Event | undefined> {
  const decoded = decodeBody((await readRow(system, row))?.body ?? '')
  return decoded.ok ? decoded.event : undefined
}

/**
 * Returns the latest event of type `wanted`. If `wanted` is empty, returns the latest event written by the app rather
 * than by a handler. A canceled or forgotten event has no data, so an earlier one is preferred.
 */
export async function readLastEvent(system: CheckedSystem, wanted: string): Promise<ApiResponses['last-event']> {
  const { rows, ledgerRows } = await readLocalTables(system)
  const effects = new Set(ledgerRows.flatMap(({ wrote = [] }) => wrote.map(({ id }) => id)))
  const all = rows.filter((row) => (wanted === '' ? !effects.has(row.id) : row.type === wanted)).sort(newestFirst)
  const last = all.find(({ state, forgotten }) => state !== 'canceled' && forgotten === undefined) ?? all[0]
  const event = last && (await eventIn(system, last))
  if (event === undefined) return omitUndefined({ type: last?.type, source: last?.source, group: last?.group })

  const { type, source, group = last?.group, data } = event
  return { type, source, data, ...omitUndefined({ group }) }
}

function newestFirst(a: Pick<EventLine, 'created'>, b: Pick<EventLine, 'created'>): number {
  return (b.created ?? 0) - (a.created ?? 0)
}

async function listLocalEvents(system: CheckedSystem, dev: DevTools): Promise<EventList> {
  const tables = await readLocalTables(system)
  return { events: localLines(tables, dev), more: tables.more }
}

async function listOpenEvents(system: CheckedSystem): Promise<EventList> {
  const limit = MAX_SEARCHED
  const [retries, dead, ofWorkers, ...lists] = await Promise.all([
    listRetries(system, { limit }),
    listDeadLetters(system, { limit }),
    // Without their sources, only a scan finds the rows of workers.
    system.workerSources?.length ? listRows(system, { state: 'worker', limit }) : { rows: [], more: false },
    ...(['pending', 'scheduled', 'dead'] as const).map((state) => listRows(system, { state, limit })),
  ])

  const items = [...retries.items, ...dead.items]
  const hasFailed = (item: (typeof items)[number]): boolean =>
    isFailed(stateNameInListing(item)) || ('nextAt' in item && failedBeforeTurn(item))
  const failed = items.map(
    (item): EventLine => ({
      ...namesOf(item),
      id: item.id,
      stateName: stateNameInListing(item),
      created: item.since,
      ...(hasFailed(item) && { failure: item.reason }),
    }),
  )

  const worst = [...Map.groupBy(failed, ({ id }) => id).values()].flatMap((own) => worstOf(own) ?? [])
  // The last line of an id wins. A worker's row stays pending while it is retried, so the ledger says more.
  const lines = [...ofWorkers.rows.map(lineOf), ...worst, ...lists.flatMap(({ rows }) => rows.map(lineOf))]
  return {
    events: [...new Map(lines.map((line) => [line.id, line])).values()],
    more:
      (retries.next ?? dead.next) !== undefined || dead.hidden > 0 || [ofWorkers, ...lists].some(({ more }) => more),
    unchecked: [...new Set([...(retries.unchecked ?? []), ...(dead.unchecked ?? [])])],
  }
}

/**
 * The maximum number of words in the source, when a user searches for an event by typing its source, a space and its
 * key. Both can contain spaces, so "a b c" is tried with the source "a" and with the source "a b".
 */
const SOURCE_WORDS = 4

/** Reads `text` as a name in each source of the `known` events, and as a source and a name. */
function readingsOf(text: string, known: readonly PartialEventNames[]): readonly EventKey[] {
  const words = text.split(' ')
  return [
    ...Array.from(new Set(known.flatMap(({ source }) => source ?? [])), (source) => ({ source, key: text })),
    ...words
      .slice(1, SOURCE_WORDS + 1)
      .map((_, n) => ({ source: words.slice(0, n + 1).join(' '), key: words.slice(n + 1).join(' ') })),
  ].filter(({ source, key }) => !isTooLong(source, key))
}

async function findByName(
  system: CheckedSystem,
  text: string,
  known: readonly PartialEventNames[],
): Promise<readonly EventLine[]> {
  const byId = await readReferenced(system, { id: text })
  const found = byId ? [byId] : await Promise.all(readingsOf(text, known).map((ref) => readReferenced(system, ref)))
  return Promise.all(found.filter((event) => event !== undefined).map((event) => describeFound(system, event)))
}

/** Finds the event that a timer has scheduled last. */
async function findByTimer(
  system: CheckedSystem,
  text: string,
  known: readonly PartialEventNames[],
): Promise<readonly EventLine[]> {
  const find = async ({ source, key: timer }: EventKey): Promise<readonly EventLine[]> => {
    const ref = await findTimer(system, { source, timer }).catch(ignoreWrongName)
    if (ref === undefined || ref === 'expired') return []
    const event = await readReferenced(system, ref)
    return event === undefined ? [] : [{ ...(await describeFound(system, event)), timer }]
  }

  return (await Promise.all(readingsOf(text, known).map(find))).flat()
}

/** Reads an event by primary keys alone. Unlike `findEvent`, it never scans a table or a DLQ. */
async function readReferenced(system: CheckedSystem, ref: EventRef): Promise<FoundEvent | undefined> {
  if ('id' in ref) {
    const event = await readEventById(system, ref.id)
    return event.ledgerEntries.length > 0 ? event : undefined
  }
  const row = await findRow(system, ref, {}).catch(ignoreWrongName)
  return row && isEventRow(row.summary) ? { ...(await readEventById(system, row.summary.id)), row } : undefined
}

/** Gives an event the state that its timeline shows. */
async function describeFound(system: CheckedSystem, event: FoundEvent): Promise<EventLine> {
  const { id, row, names } = event
  const line = { ...(row && lineOf(row.summary)), ...namesOf(names), id }
  if (row?.summary.state === 'dead') return { ...line, stateName: 'dead' }
  const described = describeInChain({ id, depth: 0 }, event, await readProgress(system))
  const { stateName, progress } = timelineEventOf(described, [], undefined)
  return { ...line, stateName, ...omitUndefined({ progress }) }
}

/** Treats search text that is not a valid source or key as "no match". Rethrows other errors. */
function ignoreWrongName(error: unknown): undefined {
  if (!isOutboxError(error) || error.retryable) throw error
}
