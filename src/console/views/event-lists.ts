import { isOutboxError } from '../../base/errors.ts'
import { given } from '../../base/options.ts'
import { decodeBody } from '../../event/codec.ts'
import type { Event } from '../../event/event.ts'
import { listDeadLetters } from '../../ops/dead-letters/list-dead-letters.ts'
import { findRow, readKnown } from '../../ops/find/find-event.ts'
import { spellingsOf } from '../../ops/find/pasted-id.ts'
import { type Names, namesOf } from '../../ops/letters/dead-item.ts'
import type { RowSummary } from '../../ops/row-summary.ts'
import { listRetries } from '../../ops/show/list-retries.ts'
import { listRows, type RowList } from '../../ops/show/list-rows.ts'
import { nameInListing, nameInOutbox } from '../../ops/state-names.ts'
import { readRow, scanRows } from '../../ops/store/dynamo-outbox-rows.ts'
import { scanTable } from '../../ops/store/scan.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { Answers, DevTools, EventLine, EventList } from './api.ts'
import { describeState, statesOf, worstState } from './describe-state.ts'
import { awaitedHandlers, UNHANDLED } from './event-details.ts'
import { readLocalLedgers } from './local-ledgers.ts'

const MAX_LINES = 200
/** The name of a timer is in the body, so each costs one more read. */
const MAX_TIMERS = 100
/** So many events of each open state are searched. */
const MAX_SEARCHED = 1000
const MAX_SCANNED = 10_000

/**
 * Finds events by a part of their id, type, source, key or group, the newest first. If there are none, finds one by its
 * whole id or key, or by its source and key. Handled events are searched only in `dev`.
 */
export async function findEvents(system: CheckedSystem, text: string, dev: DevTools | undefined): Promise<EventList> {
  const { events, ...searched } = await (dev === undefined ? listOpenEvents(system) : listLocalEvents(system, dev))
  const search = async (wanted: string): Promise<readonly EventLine[]> => {
    const fits = ({ id, type, source, key, group }: EventLine): boolean =>
      [id, type, source, key, group].some((name) => name?.toLowerCase().includes(wanted.toLowerCase()))
    const fitting = events.filter(fits).sort(newestFirst)
    return fitting.length > 0 || wanted === '' ? fitting : findByName(system, wanted, events)
  }
  let found = await search(text)
  for (const spelling of spellingsOf(text).slice(1)) if (found.length === 0) found = await search(spelling)
  return { ...searched, events: found.slice(0, MAX_LINES), more: searched.more || found.length > MAX_LINES }
}

/** Scheduled events, the next one first. */
export async function listTimers(system: CheckedSystem): Promise<EventList> {
  const { rows, more } = await listRows(system, { state: 'waiting', limit: MAX_TIMERS })
  const named = async (row: RowSummary): Promise<EventLine> => ({
    ...lineOf(row),
    ...given({ timer: (await eventIn(system, row))?.timer }),
  })
  return { events: await Promise.all(rows.map(named)), more }
}

async function eventIn(system: CheckedSystem, row: RowSummary): Promise<Event | undefined> {
  const decoded = decodeBody((await readRow(system, row))?.body ?? '')
  return decoded.ok ? decoded.event : undefined
}

export async function readLastEvent(system: CheckedSystem, type: string): Promise<Answers['last-event']> {
  const [last] = (await scanLocalRows(system)).rows.filter((row) => row.type === type).sort(newestFirst)
  const event = last && (await eventIn(system, last))
  if (event === undefined) return {}
  const { source, group, data } = event
  return { source, data, ...given({ group }) }
}

function newestFirst(a: Pick<EventLine, 'created'>, b: Pick<EventLine, 'created'>): number {
  return (b.created ?? 0) - (a.created ?? 0)
}

function lineOf(row: RowSummary): EventLine {
  const { id, state, type, source, key, group, created, due } = row
  const facts = given({ type, source, key, group, created, due: state === 'waiting' ? due : undefined })
  return { id, state, stateName: nameInOutbox(row), ...facts }
}

/** A scan costs nothing on this machine. */
function scanLocalRows(system: CheckedSystem): Promise<RowList> {
  return scanTable(system, { read: scanRows, pick: (rows) => rows, limit: MAX_SCANNED })
}

async function listLocalEvents(system: CheckedSystem, dev: DevTools): Promise<EventList> {
  const [{ rows, more }, ledger] = await Promise.all([scanLocalRows(system), readLocalLedgers(system)])
  const handlings = Map.groupBy(ledger, ({ id }) => id)
  const unhandled = new Set(dev.unhandled().map(({ id }) => id))
  const events = rows.map((row) => {
    const own = handlings.get(row.id) ?? []
    const results = own.map((one) => describeState(one))
    const isAwaited = own.length > 0 && awaitedHandlers(dev.files(), row.type, own).length > 0
    const awaited = isAwaited ? [{ ...statesOf('not started'), state: 'running' as const }] : []
    const worst = unhandled.has(row.id) ? UNHANDLED : worstState([...results, ...awaited])
    return { ...lineOf(row), ...given({ handled: worst?.state, stateName: worst?.stateName, key: own[0]?.event?.key }) }
  })
  return { events, more }
}

async function listOpenEvents(system: CheckedSystem): Promise<EventList> {
  const limit = MAX_SEARCHED
  const [retries, dead, ...lists] = await Promise.all([
    listRetries(system, { limit }),
    listDeadLetters(system, { limit }),
    ...(['pending', 'waiting', 'dead'] as const).map((state) => listRows(system, { state, limit })),
  ])
  const failed = [...retries.items, ...dead.items].map(
    (item): EventLine => ({
      ...namesOf(item),
      id: item.id,
      state: 'relayed',
      handled: item.state ?? 'dead',
      stateName: nameInListing(item),
      created: item.since,
    }),
  )
  const lines = [...failed, ...lists.flatMap(({ rows }) => rows.map(lineOf))]
  return {
    events: [...new Map(lines.map((line) => [line.id, line])).values()],
    more: (retries.next ?? dead.next) !== undefined || dead.hidden > 0 || lists.some(({ more }) => more),
    unchecked: [...new Set([...(retries.unchecked ?? []), ...(dead.unchecked ?? [])])],
  }
}

/** Sources and keys can have spaces, so the source may end at any of the first few. */
const SOURCE_WORDS = 4

async function findByName(system: CheckedSystem, text: string, known: readonly Names[]): Promise<readonly EventLine[]> {
  const words = text.split(' ')
  const refs = [
    ...Array.from(new Set(known.flatMap(({ source }) => source ?? [])), (source) => ({ source, key: text })),
    ...words
      .slice(1, SOURCE_WORDS + 1)
      .map((_, n) => ({ source: words.slice(0, n + 1).join(' '), key: words.slice(n + 1).join(' ') })),
  ]
  const byId = await readKnown(system, text)
  if (byId.handlings.length > 0) {
    const row = byId.row?.summary ?? { state: 'relayed' }
    return [{ ...namesOf(byId.names), id: text, state: row.state, stateName: nameInOutbox(row) }]
  }
  const rows = await Promise.all(refs.map((ref) => findRow(system, ref, {}).catch(ignoreWrongName)))
  return rows.flatMap((row) => (row === undefined ? [] : [lineOf(row.summary)]))
}

/** Text that cannot name an event finds nothing. */
function ignoreWrongName(error: unknown): undefined {
  if (!isOutboxError(error) || error.retryable) throw error
}
