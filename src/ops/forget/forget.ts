import { checkOptions, omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { checkRef, type EventRef, type FoundEvent, type GroupRef } from '../find/find-event.ts'
import { readPastedRef } from '../find/resolve-ids.ts'
import type { Search, SearchOptions } from '../find/search.ts'
import { wakeHolds } from '../letters/holds.ts'
import { historyEntry } from '../row-summary.ts'
import { NO_LEDGER } from '../show/list-retries.ts'
import { checkSwitches } from '../switches.ts'
import { checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { ifAny, type MaybeUnchecked } from '../unchecked.ts'
import { shellWord } from '../words.ts'
import { describe, type NamedEvent } from './describe.ts'
import { type Erased, erase, isUndelivered, undeliveredError } from './erase.ts'
import { reportOrphans } from './orphans.ts'
import { findQueued } from './queued.ts'
import { eraseCopies, inEffects, inQueues, inRelay, inTables, type Remnant, unreachableData } from './remains.ts'
import { findNamed, findRelated, isGroup } from './select.ts'

export { type GroupRef, isGroup }

export type ForgetOptions = SearchOptions & {
  /** Who does this. Recorded. 1–64 printable ASCII characters. */
  readonly by: string
  /** Why. Recorded. 1–128 bytes. */
  readonly reason?: string
  /**
   * Also forgets an event that was not delivered yet, or is retried or parked. No handler tries it again. One that is on
   * its way may still run once: see `remains`. Without it, an event that only sits in a queue is forgotten, but its handlers
   * still run: see `queuedFor`. Default: false.
   */
  readonly undelivered?: boolean
  /** Also forgets the events that it caused, and those that they caused. Default: they are only listed. */
  readonly related?: boolean
  /** Reports which events would be forgotten, and changes nothing. Default: false. */
  readonly dryRun?: boolean
  /** Always returns `events`, with the state of each in its handlers. Default: false. */
  readonly listEvents?: boolean
}

const OPTIONS = {
  by: true,
  reason: true,
  undelivered: true,
  related: true,
  dryRun: true,
  listEvents: true,
  scanLedgers: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof ForgetOptions, true>

export type ForgetReport = MaybeUnchecked & {
  /** `not-found`: no row was found. `remains` says if there may be one. */
  readonly row: 'forgotten' | 'not-found'
  /** Ledger rows whose texts and stored messages were deleted. */
  readonly entries: number
  /** Messages deleted from dead-letter queues. */
  readonly messages: number
  /** The forgotten events. Only if there are several or one is queued, for a group, with `related` or `listEvents`, and in a dry run. */
  readonly events?: readonly NamedEvent[]
  /** Causes and effects that were not forgotten, and may contain the same data. */
  readonly related?: readonly (NamedEvent & {
    readonly relation: 'cause' | 'effect'
    /** A cause that has led to a fan-out, so it is about other people too. */
    readonly shared?: true
  })[]
  /** Where data is left, or may be. */
  readonly remains?: readonly Remnant[]
}

const CONCURRENCY = 8

/**
 * Deletes the data of one event or of a whole group, for a privacy request: from the outbox, from the ledgers with their
 * stored dead letters and cursors, and from the dead-letter queues. It is complete if the report has no `remains` and no `unchecked`.
 *
 * A key, or a group with a sequence, names every event that was written with it, also an earlier one that is still a dead letter.
 *
 * Until the rows expire, they still show the event's source, type, key or group, its times, and which handlers ran. So
 * a key that contains personal data stays until then. This function cannot reach records in the stream (24 hours),
 * backups, and data that your handlers have stored.
 *
 * You can repeat the call if it fails. Throws `INVALID_USE` for an event that is not sent, or that a handler has begun and not finished, unless `undelivered` is
 * set; `INVALID_SETTING`; `UNAVAILABLE`; and errors of the AWS SDK unchanged.
 */
export async function forget(
  system: OutboxSystem,
  ref: EventRef | GroupRef,
  options: ForgetOptions,
): Promise<ForgetReport> {
  checkOptions('forget', options, OPTIONS)
  checkSwitches(options, ['undelivered', 'related', 'dryRun', 'listEvents', 'scanLedgers'])
  checkRef('forget', isGroup(ref) ? { ...ref, sequence: 0 } : ref)
  const checked = checkSystem('forget', system)
  const { by, reason, undelivered = false, dryRun, signal } = options
  const act = historyEntry('forget', { by, reason, at: checked.clock.now() })
  const search: Search = { ...options, unchecked: new Set(ledgers(checked).length === 0 ? [NO_LEDGER] : []) }
  if (checked.outboxTable === undefined) search.unchecked.add('the outbox table: none is known (--outbox-table)')

  const { events: named, isWhole, reused } = await findNamed(checked, await readPastedRef(checked, ref, search), search)
  for (const event of named) for (const what of unreachableData(checked, event)) search.unchecked.add(what)
  const { causes, effects, shared } = await findRelated(checked, named, search)
  const events = [...named.filter(exists), ...(options.related ? effects : [])]
  if (options.related && isWhole)
    await reportOrphans(checked, { named: isGroup(ref) ? undefined : named, found: events }, search)
  const related = [
    ...causes.filter(hasData).map((event) => ({
      ...describe(event),
      relation: 'cause' as const,
      ...(shared.has(event.id) && { shared: true as const }),
    })),
    ...(options.related ? [] : effects)
      .filter(hasData)
      .map((event) => ({ ...describe(event), relation: 'effect' as const })),
  ]
  const open = undelivered || dryRun ? undefined : events.find(isUndelivered)
  if (open !== undefined) throw undeliveredError(events.length === 1 ? 'This event' : `Event ${shellWord(open.id)}`)
  const queuedFor = await findQueued(checked, events)

  const erased: Erased[] = []
  await forEachConcurrently(dryRun ? [] : events, CONCURRENCY, async (event) => {
    if (!signal?.aborted) erased.push(await erase(checked, event, act, undelivered))
  })
  const after = erased.map(({ event }) => event)
  const copies = erased.length === 0 ? undefined : await eraseCopies(checked, events, erased, search, reused)
  const queued = await inQueues(checked, after)
  await wakeHolds(checked, {
    left: erased.flatMap(({ letters }) => letters),
    named: erased.length === 0 ? [] : events.flatMap(({ ledgerEntries }) => ledgerEntries),
  })
  const unfound = named.filter((event) => !exists(event))
  const remains = [
    ...[...after, ...unfound].flatMap((event) => inTables(checked, event)),
    ...after.flatMap((event) => inRelay(checked, event)),
    ...(options.related ? await inEffects(checked, after) : []),
    ...(copies?.remains ?? []),
    ...queued,
  ]
  if (signal?.aborted) search.unchecked.add('the rest: the call was aborted')
  const isListed =
    isGroup(ref) ||
    options.related ||
    options.listEvents ||
    dryRun ||
    events.length > 1 ||
    [...queuedFor.values()].flat().length > 0
  return {
    row: (dryRun ? events : after).some(({ row }) => row !== undefined) ? 'forgotten' : 'not-found',
    entries: erased.reduce((sum, { entries }) => sum + entries, 0),
    messages: copies?.messages ?? 0,
    ...(isListed && { events: events.map((event) => describe(event, queuedFor.get(event.id))) }),
    ...omitUndefined({ related: ifAny(related), remains: ifAny(remains), unchecked: ifAny(search.unchecked) }),
  }
}

const exists = ({ row, names, ledgerEntries, copies = [], forgotten }: FoundEvent): boolean =>
  (row ?? names) !== undefined || ledgerEntries.length + copies.length > 0 || forgotten

const hasData = ({ forgotten, row }: FoundEvent): boolean =>
  row === undefined ? !forgotten : row.summary.forgotten === undefined
