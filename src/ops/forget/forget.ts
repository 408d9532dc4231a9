import { checkOptions, given } from '../../options.ts'
import { eachAtOnce } from '../../pool.ts'
import { type Names, namesOf } from '../dead-letters/dead-item.ts'
import { wakeHolds } from '../dead-letters/send-again.ts'
import { groupRows, readRow } from '../dynamo-outbox-rows.ts'
import { readCauses, walkEffects } from '../inspect/chain.ts'
import {
  checkRef,
  type EventRef,
  eventOfRow,
  type FoundEvent,
  findEvent,
  hasNames,
  readKnown,
} from '../inspect/find-event.ts'
import { NO_LEDGER } from '../inspect/list-retries.ts'
import { historyEntry } from '../inspect/row-summary.ts'
import { type Known, type Search, type SearchOptions, searchLedgers, searchQueues } from '../inspect/search.ts'
import { type CheckedSystem, checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { ifAny, type MaybeUnchecked } from '../unchecked.ts'
import { shellWord } from '../words.ts'
import { type Erased, erase, isUndelivered, undeliveredError } from './erase.ts'
import { eraseCopies, inEffects, inQueue, inRelay, inTables, outOfSight, type Remnant } from './remains.ts'

/** Names all events of a group. */
export type GroupRef = { readonly source: string; readonly group: string; readonly sequence?: never }

export type ForgetOptions = SearchOptions & {
  /** Who does this. Recorded. 1–64 printable ASCII characters. */
  readonly by: string
  /** Why. Recorded. 1–128 bytes. */
  readonly reason?: string
  /**
   * Also forgets an event that was not delivered yet, or is retried or parked. No handler tries it again. One that is on
   * its way may still run once: see `remains`. Default: false.
   */
  readonly undelivered?: boolean
  /** Also forgets the events that it caused, and those that they caused. Default: they are only listed. */
  readonly related?: boolean
  /** Reports which events would be forgotten, and changes nothing. Default: false. */
  readonly dryRun?: boolean
}

const OPTIONS = {
  by: true,
  reason: true,
  undelivered: true,
  related: true,
  dryRun: true,
  scanLedgers: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof ForgetOptions, true>

type NamedEvent = Names & { readonly id: string; readonly undelivered?: true }

export type ForgetReport = MaybeUnchecked & {
  /** `not-found`: no row was found. `remains` says if there may be one. */
  readonly row: 'forgotten' | 'not-found'
  /** Ledger rows whose texts and stored messages were deleted. */
  readonly entries: number
  /** Messages deleted from dead-letter queues. */
  readonly messages: number
  /** The forgotten events. Only for a group, with `related`, and in a dry run. */
  readonly events?: readonly NamedEvent[]
  /** Causes and effects that were not forgotten, and may contain the same data. */
  readonly related?: readonly (NamedEvent & { readonly relation: 'cause' | 'effect' })[]
  /** Where data is left, or may be. */
  readonly remains?: readonly Remnant[]
}

const AT_ONCE = 8

/**
 * Deletes the data of one event or of a whole group, for a privacy request: from the outbox, from the ledgers with their
 * stored dead letters, and from the dead-letter queues. It is complete if the report has no `remains` and no `unchecked`.
 *
 * Until the rows expire, they still show the event's source, type, key or group, its times, and which handlers ran. So
 * a key that contains personal data stays until then. This function cannot reach records in the stream (24 hours),
 * backups, and data that your handlers have stored.
 *
 * You can repeat the call if it fails. Throws `INVALID_USE` for an event that is not finished, unless `undelivered` is
 * set; `INVALID_SETTING`; `UNAVAILABLE`; and errors of the AWS SDK unchanged.
 */
export async function forget(
  system: OutboxSystem,
  ref: EventRef | GroupRef,
  options: ForgetOptions,
): Promise<ForgetReport> {
  checkOptions('forget', options, OPTIONS)
  checkRef('forget', isGroup(ref) ? { ...ref, sequence: 0 } : ref)
  const checked = checkSystem('forget', system)
  const { by, reason, undelivered = false, dryRun, signal } = options
  const act = historyEntry('forget', { by, reason, at: checked.clock.now() })
  const search: Search = { ...options, unchecked: new Set(ledgers(checked).length === 0 ? [NO_LEDGER] : []) }
  if (checked.outboxTable === undefined) search.unchecked.add('the outbox table: none is known (--outbox-table)')

  const named = isGroup(ref)
    ? await findGroup(checked, ref, search)
    : [(await findEvent(checked, ref, search)) ?? []].flat()
  for (const event of named) for (const what of outOfSight(checked, event)) search.unchecked.add(what)
  const { causes, effects } = await findRelated(checked, named, search)
  const events = [...named.filter(exists), ...(options.related ? effects : [])]
  const related = [
    ...causes.filter(hasData).map((event) => ({ ...describe(event), relation: 'cause' as const })),
    ...(options.related ? [] : effects)
      .filter(hasData)
      .map((event) => ({ ...describe(event), relation: 'effect' as const })),
  ]
  const open = undelivered || dryRun ? undefined : events.find(isUndelivered)
  if (open !== undefined) throw undeliveredError(events.length === 1 ? 'This event' : `Event ${shellWord(open.id)}`)

  const erased: Erased[] = []
  await eachAtOnce(dryRun ? [] : events, AT_ONCE, async (event) => {
    if (!signal?.aborted) erased.push(await erase(checked, event, act, undelivered))
  })
  const after = erased.map(({ event }) => event)
  const copies = erased.length === 0 ? undefined : await eraseCopies(checked, events, erased, search)
  const queued = await Promise.all(checked.consumers.map((consumer) => inQueue(checked, consumer, after)))
  await wakeHolds(
    checked,
    erased.flatMap(({ letters }) => letters),
  )
  const unfound = named.filter((event) => !exists(event))
  const remains = [
    ...[...after, ...unfound].flatMap((event) => inTables(checked, event)),
    ...after.flatMap((event) => inRelay(checked, event)),
    ...(options.related ? inEffects(checked, after) : []),
    ...(copies?.remains ?? []),
    ...queued.flat(),
  ]
  if (signal?.aborted) search.unchecked.add('the rest: the call was aborted')
  return {
    row: (dryRun ? events : after).some(({ row }) => row !== undefined) ? 'forgotten' : 'not-found',
    entries: erased.reduce((sum, { entries }) => sum + entries, 0),
    messages: copies?.messages ?? 0,
    ...((isGroup(ref) || options.related || dryRun) && { events: events.map(describe) }),
    ...given({ related: ifAny(related), remains: ifAny(remains), unchecked: ifAny(search.unchecked) }),
  }
}

/** `sequence: undefined` is a mistake, and must not select a whole group. */
export function isGroup(ref: EventRef | GroupRef): ref is GroupRef {
  return 'group' in Object(ref) && !('sequence' in ref)
}

const exists = ({ row, names, handlings, copies = [], forgotten }: FoundEvent): boolean =>
  (row ?? names) !== undefined || handlings.length + copies.length > 0 || forgotten

const hasData = ({ forgotten, row }: FoundEvent): boolean =>
  row === undefined ? !forgotten : row.summary.forgotten === undefined

function describe(event: FoundEvent): NamedEvent {
  return { id: event.id, ...namesOf(event.names), ...(isUndelivered(event) && { undelivered: true }) }
}

/** Many events are held in memory, and their bodies are not needed. */
function withoutBody(event: FoundEvent): FoundEvent {
  return { ...event, row: event.row && { ...event.row, body: undefined } }
}

/** The outbox has the recent events of a group. Older ones may still be in a ledger or a dead-letter queue. */
async function findGroup(system: CheckedSystem, group: GroupRef, search: Search): Promise<readonly FoundEvent[]> {
  const events = new Map<string, FoundEvent>()
  for await (const key of groupRows(system, group)) {
    if (search.signal?.aborted) break
    const row = await readRow(system, key)
    const event = row && (await eventOfRow(system, row))
    if (event !== undefined) events.set(event.id, withoutBody(event))
    search.onProgress?.(events.size)
  }
  const fits = (known: Known): boolean => hasNames(known, group) && !events.has(known.id)
  const { found, whole } = await searchLedgers(system, fits, search)
  if (!whole)
    search.unchecked.add(
      'error texts and effects of finished events whose rows have expired: --scan finds them in the ledgers',
    )
  for (const { id } of found) events.set(id, await readKnown(system, id))
  for (const copy of await searchQueues(system, fits, search))
    events.set(copy.letter.id, { ...(await readKnown(system, copy.letter.id)), copies: [copy] })
  return [...events.values()]
}

const MAX_CAUSES = 100

/** Causes are never forgotten with their effects, because they may be about other people too. */
async function findRelated(
  system: CheckedSystem,
  named: readonly FoundEvent[],
  { signal, onProgress }: Search,
): Promise<Record<'causes' | 'effects', readonly FoundEvent[]>> {
  const own = new Set(named.map(({ id }) => id))
  const seen = new Set<string>()
  const effects: FoundEvent[] = []
  for (const event of named) {
    for await (const { id, names } of walkEffects(system, event, seen)) {
      if (signal?.aborted) break
      if (!own.has(id)) effects.push(withoutBody(await readKnown(system, id, names)))
      onProgress?.(seen.size)
    }
  }
  const causes = new Map<string, FoundEvent>()
  for (const event of named.filter(({ names }) => !seen.has(names?.cause ?? '')))
    for (const cause of await readCauses(system, event, MAX_CAUSES))
      if (!seen.has(cause.id)) causes.set(cause.id, withoutBody(cause))
  return { causes: [...causes.values()], effects }
}
