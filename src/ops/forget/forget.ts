import { inheritedMembers, omitUndefined } from '../../base/members.ts'
import { checkOptions } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { shellQuote } from '../../base/words.ts'
import type { RowNames } from '../../table/row.ts'
import { checkBooleans } from '../check-booleans.ts'
import { checkRef, type EventRef, type FoundEvent, type GroupRef, readingsOf } from '../find/find-event.ts'
import { readPastedRef } from '../find/resolve-ids.ts'
import type { Search, SearchOptions } from '../find/search.ts'
import { resumeHolds, stalledInGroup } from '../holds/resume-holds.ts'
import { createResumption, type Resumption, wasCutOff } from '../holds/resumption.ts'
import { type HistoryEntry, historyEntry } from '../row-summary.ts'
import { NO_LEDGER } from '../show/list-retries.ts'
import { requireReads } from '../store/required-reads.ts'
import { createRowRetention } from '../store/row-retention.ts'
import { type DeadLetter, storedLetter } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { NO_OUTBOX, undefinedIfEmpty, type WithUnchecked } from '../unchecked.ts'
import { type Recipients, readRecipients } from '../wiring/recipients.ts'
import { type EraseResult, erase, eraseDigests, isUndelivered, undeliveredError } from './erase.ts'
import { eraseCopies } from './erase-copies.ts'
import { reportOrphans } from './orphans.ts'
import { remnantsInQueues } from './queue-remnants.ts'
import { findQueued, wasRelayed } from './queued.ts'
import {
  notErased,
  type Remnant,
  remnantsInEffects,
  remnantsInKeptEffects,
  remnantsInRelay,
  remnantsInTables,
  unreachableData,
} from './remnants.ts'
import { findNamed, findRelated, isGroup } from './select.ts'
import { type NamedEvent, summarizeEvent } from './summarize-event.ts'
import { findUnreachable, type UnreachableEvent } from './unreachable.ts'
import { GROUP_LACKS_TIMERS, unreachableWarnings, WHAT_STAYS } from './what-stays.ts'

export { type GroupRef, isGroup }

export type ForgetOptions = SearchOptions & {
  /** The operator's name, which is recorded. 1–64 printable ASCII characters. */
  readonly by: string
  /** The reason for the deletion, which is recorded. 1–128 bytes. */
  readonly reason?: string
  /**
   * Also erases events that are unsent, retrying or waiting behind a dead letter, and keeps handlers from running them.
   * That includes your consumers behind a topic or bus. An event that is already in transit may still run once, which
   * the report notes in `remains`.
   *
   * Without this option, an event that is still in an SQS queue is erased from the tables, but its handlers still run.
   * The report lists those that it can find in `queuedFor`. Default: false.
   */
  readonly undelivered?: boolean
  /**
   * `true` also erases the event's direct and indirect follow-up events. `false` says that they are to keep their data.
   * Default: they keep it, and `remains` reports that.
   */
  readonly related?: boolean
  /** Reports which events would be forgotten, and changes nothing. Default: false. */
  readonly dryRun?: boolean
  /** Always includes the `events` list in the report, with each event's state per handler. Default: false. */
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

export type ForgetReport = WithUnchecked & {
  /**
   * Whether an outbox row was found and erased. `not-found` does not prove that there is none: if the search was
   * incomplete, `remains` says so.
   */
  readonly row: 'forgotten' | 'not-found'
  /** The number of ledger rows that were cleared of error messages and saved copies of the SQS message. */
  readonly entries: number
  /** Messages deleted from dead-letter queues. */
  readonly messages: number
  /**
   * The erased events. Present in a dry run, for a group, with `related` or `listEvents`, if several events matched, or
   * if an event is still queued.
   */
  readonly events?: readonly NamedEvent[]
  /** Parent (`cause`) and follow-up (`effect`) events that were not erased, and may contain the same personal data. */
  readonly related?: readonly (NamedEvent & {
    readonly relation: 'cause' | 'effect'
    /**
     * Set if this parent event fanned out into many events, such as one per customer. Its data may then concern other
     * people too.
     */
    readonly shared?: true
  })[]
  /** The places where the event's data remains, or may remain. */
  readonly remains?: readonly Remnant[]
  /**
   * What you may have to erase yourself: timers without a group, and the data at destinations that `forget` cannot reach.
   * Also names message attributes that were lost when a held group was resumed. Absent if there are none.
   */
  readonly warnings?: readonly string[]
  /** What stays of every erased event, such as its key and group. Absent if no event was found. */
  readonly notes?: readonly string[]
}

const CONCURRENCY = 8

/**
 * Deletes the data of one event or a whole group, for a privacy request. It covers the outbox, the ledgers with their
 * stored dead letters and cursors, and the dead-letter queues. The payloads are gone from these places if the report
 * has neither `remains` nor `unchecked`. A group does not include the timers and scheduled events that a producer
 * wrote, so forget those one by one. For a key, a group or a sequence number, a ledger above 1 MB needs `scanLedgers`.
 * For a key, it also scans the outbox table. Above 1 MB, that needs `onEstimate` or `scanLedgers`.
 *
 * A key, or a group and sequence number, selects every event that has used it, including an earlier event that is still
 * a dead letter.
 *
 * Until the rows expire, they still contain the event's source, type, key or group, timestamps, and handler names.
 * So use an opaque id in a key, group or timer name. This function cannot delete stream records (kept for 24 hours),
 * backups, or data that your handlers have stored. Nor can it delete a message that was sent to another program's
 * queue, a bus, a topic or a custom destination, or keep other programs from reading it. The report's `notes` and
 * `warnings` say what stays.
 *
 * You can repeat the call if it fails. Unless `undelivered` is set, it throws `INVALID_USE` if an event is unsent, or a
 * handler has started but not finished it. It also throws `INVALID_SETTING`, `UNAVAILABLE`, and AWS SDK errors
 * unchanged.
 */
export async function forget(
  system: OutboxSystem,
  ref: EventRef | GroupRef,
  options: ForgetOptions,
): Promise<ForgetReport> {
  return (await forgetAndTrace(system, ref, options)).report
}

type TracedReport = {
  readonly report: ForgetReport
  /** The ids of the events that were not erased completely, because the call was aborted. */
  readonly unerased: ReadonlySet<string>
  /** The events that went to destinations which `forget` cannot reach. */
  readonly unreachable: readonly UnreachableEvent[]
}

/** One call of `forget`, with its checked arguments. */
type ForgetCall = {
  readonly system: CheckedSystem
  readonly ref: EventRef | GroupRef
  readonly options: ForgetOptions
  /** The entry for the history of each erased row. */
  readonly act: HistoryEntry
  /** Each step adds what it could not check to `search.unchecked`. */
  readonly search: Search
  /** The held groups that lose their dead letter, and must be resumed. */
  readonly resumption: Resumption
}

/**
 * Like {@link forget}, but also returns what only the CLI prints. The steps are:
 *
 * 1. Select the events. If one of them is undelivered and the options do not allow that, throw before any write.
 * 2. Erase them from the tables and the DLQs, and resume the groups that their dead letters held.
 * 3. Report what was erased, and where data may remain.
 *
 * A dry run takes the same steps, but never throws for an undelivered event, and gives step 2 no events. Otherwise
 * `onErase` is called before step 2.
 */
export async function forgetAndTrace(
  system: OutboxSystem,
  target: EventRef | GroupRef,
  given: ForgetOptions,
  resumption: Resumption = createResumption(),
  onErase?: () => void,
): Promise<TracedReport> {
  const call = checkCall(system, target, given, resumption)
  const { dryRun, undelivered, signal } = call.options

  const selection = await selectEvents(call)
  const { events } = selection
  if (!undelivered && !dryRun) checkDelivered(events)

  const recipients = events.some(wasRelayed) ? await readRecipients(call.system) : undefined
  const queuedFor = findQueued(call.system, recipients, events)

  if (!dryRun) {
    onErase?.()
    await eraseDigests(events, selection.kept)
  }
  const erasure = await eraseEvents(call, dryRun ? [] : events, selection.reused)

  const remains = await listRemnants(call, selection, erasure)
  const unreachable = await traceUnreachable(call.system, recipients, events)
  if (signal?.aborted) call.search.unchecked.add('the rest: the call was aborted')
  return {
    report: buildReport(call, selection, erasure, { queuedFor, remains, unreachable }),
    unerased: new Set(erasure.unerased.keys()),
    unreachable,
  }
}

function checkCall(
  givenSystem: OutboxSystem,
  target: EventRef | GroupRef,
  givenOptions: ForgetOptions,
  resumption: Resumption,
): ForgetCall {
  // The steps read the options after their requests, when the caller may have reused its object.
  const options = { ...checkOptions('forget', givenOptions, OPTIONS) }
  checkBooleans(options, ['undelivered', 'related', 'dryRun', 'listEvents', 'scanLedgers'])
  const ref = isGroup(target) ? checkGroup(target) : checkRef('forget', target)
  const system = requireReads(checkSystem('forget', givenSystem))
  const act = historyEntry('forget', { by: options.by, reason: options.reason, at: system.clock.now() })

  const search: Search = { ...options, unchecked: new Set(), partlyRead: new Set() }
  if (ledgers(system).length === 0) search.unchecked.add(NO_LEDGER)
  if (system.outboxTable === undefined) search.unchecked.add(NO_OUTBOX)
  return { system, ref, options, act, search, resumption }
}

/** Throws `INVALID_SETTING` unless the reference names a group. Returns it with its inherited members. */
function checkGroup(given: GroupRef): GroupRef {
  const ref = { ...given, ...inheritedMembers(given, { source: true, group: true }) }
  // An object with getters for a group and for an id or key is one event of that group, and must not erase the others.
  const isOwn = Object.hasOwn(given, 'source') && Object.hasOwn(given, 'group')
  checkRef('forget', { ...ref, ...(!isOwn && inheritedMembers(given, { id: true, key: true })), sequence: 0 })
  return ref
}

type Selection = {
  /** The events to erase: those that the reference names, and with the option `related` their follow-up events. */
  readonly events: readonly FoundEvent[]
  /** The events that the reference names, but of which the search found no trace. */
  readonly notFound: readonly FoundEvent[]
  /** The causes and effects that are not erased. */
  readonly kept: readonly FoundEvent[]
  /** Those of them that still have their data, for the report. */
  readonly related: NonNullable<ForgetReport['related']>
  /** The key or sequence number in the reference, which earlier events may have used too. */
  readonly reused: RowNames | undefined
}

async function selectEvents({ system, ref, options, search }: ForgetCall): Promise<Selection> {
  const { events: named, isWhole, reused } = await findNamed(system, await readPastedRef(system, ref, search), search)
  for (const event of named) for (const what of unreachableData(system, event)) search.unchecked.add(what)
  reportUnreadLedgers(ref, search)

  const { causes, effects, shared } = await findRelated(system, named, search)
  const events = [...named.filter(exists), ...(options.related ? effects : [])]
  if (options.related && isWhole)
    await reportOrphans(system, { named: isGroup(ref) ? undefined : named, found: events }, search)

  const keptEffects = options.related ? [] : effects
  const related = [
    ...causes.filter(hasData).map((event) => ({
      ...summarizeEvent(event),
      relation: 'cause' as const,
      ...(shared.has(event.id) && { shared: true as const }),
    })),
    ...keptEffects.filter(hasData).map((event) => ({ ...summarizeEvent(event), relation: 'effect' as const })),
  ]
  const notFound = named.filter((event) => !exists(event))
  return { events, notFound, kept: [...causes, ...keptEffects], related, reused }
}

/** A key or sequence number may select more events than were found. An id is never reused, and `findGroup` reports its own limit. */
function reportUnreadLedgers(ref: EventRef | GroupRef, search: Search): void {
  if (!search.partlyRead?.size || 'id' in ref || isGroup(ref)) return
  search.unchecked.add(
    `error texts and effects, such as timers, of earlier events with this key or sequence number: not all of ${[...search.partlyRead].join(', ')} was searched. Add --scan`,
  )
}

/** Whether a table or a DLQ has any trace of the event, if only that of an earlier `forget`. */
function exists({ row, names, ledgerEntries, copies = [], forgotten }: FoundEvent): boolean {
  return (row ?? names) !== undefined || ledgerEntries.length + copies.length > 0 || forgotten
}

/** Whether no earlier `forget` has erased the event. */
function hasData({ forgotten, row }: FoundEvent): boolean {
  return row === undefined ? !forgotten : row.summary.forgotten === undefined
}

function checkDelivered(events: readonly FoundEvent[]): void {
  const open = events.find(isUndelivered)
  if (open !== undefined) throw undeliveredError(events.length === 1 ? 'This event' : `Event ${shellQuote(open.id)}`)
}

/** How far step 2 has come. */
type Erasure = {
  /** The results for the events that are erased from all tables. */
  readonly erased: EraseResult[]
  /** The other events, by id. An error or an abort leaves them here. */
  readonly unerased: Map<string, FoundEvent>
  /** The number of messages that were deleted from the DLQs. */
  messages: number
  /** The DLQs, and then the consumers' queues, that may still have the data. */
  remnantsInSqs: readonly Remnant[]
  readonly warnings: Set<string>
  readonly errors: unknown[]
}

/**
 * Erases the events. An error or an abort cancels the remaining steps, except for the last: a held group that has
 * lost its dead letter does not resume by itself. So errors are collected, and the first one is thrown at the end. A
 * request that the abort has cut off does not count as an error there.
 */
async function eraseEvents(
  call: ForgetCall,
  events: readonly FoundEvent[],
  reused: RowNames | undefined,
): Promise<Erasure> {
  const { system, search, options } = call
  const unerased = new Map(events.map((event) => [event.id, event]))
  const erasure: Erasure = { erased: [], unerased, messages: 0, remnantsInSqs: [], warnings: new Set(), errors: [] }
  const collectError = (error: unknown): undefined => void erasure.errors.push(error)

  await eraseFromTables(call, events, erasure).catch(collectError)

  if (shouldContinue(call, erasure)) {
    const copies = await eraseCopies(system, events, erasure.erased, search, reused).catch(collectError)
    erasure.messages = copies?.messages ?? 0
    erasure.remnantsInSqs = copies?.remains ?? []
    for (const warning of copies?.warnings ?? []) erasure.warnings.add(warning)
  }

  if (shouldContinue(call, erasure)) {
    const inQueues = await remnantsInQueues(system, erasedEvents(erasure)).catch(collectError)
    erasure.remnantsInSqs = [...erasure.remnantsInSqs, ...(inQueues ?? [])]
  }

  await resumeGroups(call, events, erasure).catch(collectError)

  for (const error of erasure.errors) if (!wasCutOff(error, options.signal)) throw error
  return erasure
}

/** Whether something was erased, and neither an error nor an abort has happened so far. */
function shouldContinue({ options }: ForgetCall, { erased, errors }: Erasure): boolean {
  return erased.length > 0 && errors.length === 0 && !options.signal?.aborted
}

/** Returns the erased events, with their ledger rows as they are after the erasure. */
function erasedEvents({ erased }: Erasure): readonly FoundEvent[] {
  return erased.map(({ event }) => event)
}

/** Moves each event from `unerased` to `erased`, once its last write has succeeded. */
async function eraseFromTables(
  { system, options, act, resumption }: ForgetCall,
  events: readonly FoundEvent[],
  { erased, unerased }: Erasure,
): Promise<void> {
  const { undelivered = false, signal } = options
  const retention = createRowRetention(system)

  const eraseOne = async (event: FoundEvent): Promise<void> => {
    if (signal?.aborted) return
    resumption.add(storedLettersOf(system, event))
    erased.push(await erase(system, event, act, undelivered, retention))
    unerased.delete(event.id)
  }

  // Erasing a worker's dead letter releases its group, so the events that wait behind it must be gone first.
  const { holding = [], other = [] } = Object.groupBy(events, ({ row }) => (row?.summary.holds ? 'holding' : 'other'))
  await forEachConcurrently(other, CONCURRENCY, eraseOne)
  await forEachConcurrently(holding, CONCURRENCY, eraseOne)
}

/** Resumes the groups that the erased dead letters held, unless that would run a parked event in `unerased`. */
async function resumeGroups(
  { system, ref, options, resumption }: ForgetCall,
  events: readonly FoundEvent[],
  { erased, unerased, warnings }: Erasure,
): Promise<void> {
  // An interrupted run may have erased the last trace of the event's names, and not resumed its group.
  const isGone = events.length === 0 && !options.dryRun && !options.signal?.aborted && !('id' in ref) && !isGroup(ref)
  const place = isGone ? readingsOf(ref).find((names) => 'group' in names) : undefined
  return resumeHolds(system, {
    resumption,
    warnings,
    stalled: place && 'group' in place ? await stalledInGroup(system, place) : [],
    left: [...resumption.remaining(), ...erased.flatMap(({ letters }) => letters)],
    named: erased.length === 0 ? [] : events.flatMap(({ ledgerEntries }) => ledgerEntries),
    unremoved: [...unerased.values()].flatMap((event) => storedLettersOf(system, event)),
  })
}

/** Returns the event's messages that the ledgers store. `parts` is 0 for an entry without one. */
function storedLettersOf(system: CheckedSystem, { ledgerEntries }: FoundEvent): readonly DeadLetter[] {
  return ledgerEntries.filter(({ parts }) => parts > 0).map((entry) => storedLetter(system, entry))
}

async function listRemnants(
  call: ForgetCall,
  { notFound, related }: Selection,
  erasure: Erasure,
): Promise<readonly Remnant[]> {
  const { system, options } = call
  const erased = erasedEvents(erasure)
  const checksEffects = options.related && shouldContinue(call, erasure)
  return [
    ...[...erasure.unerased.values()].map((event) => notErased(system, event)),
    ...[...erased, ...notFound].flatMap((event) => remnantsInTables(system, event)),
    ...erased.flatMap((event) => remnantsInRelay(system, event)),
    ...(checksEffects ? await remnantsInEffects(system, erased) : []),
    ...(options.related === undefined ? remnantsInKeptEffects(system, related) : []),
    ...erasure.remnantsInSqs,
  ]
}

type Findings = {
  /** For each event id, the handlers that were sent the event but have not started it. */
  readonly queuedFor: ReadonlyMap<string, readonly string[]>
  readonly remains: readonly Remnant[]
  readonly unreachable: readonly UnreachableEvent[]
}

function buildReport(
  { ref, options, search }: ForgetCall,
  { events, related }: Selection,
  erasure: Erasure,
  { queuedFor, remains, unreachable }: Findings,
): ForgetReport {
  const hasOutboxRow = (options.dryRun ? events : erasedEvents(erasure)).some(({ row }) => row !== undefined)
  const isQueued = [...queuedFor.values()].some((handlers) => handlers.length > 0)
  const listsEvents =
    isGroup(ref) || options.related || options.listEvents || options.dryRun || events.length > 1 || isQueued
  const warnings = [
    ...unreachableWarnings(unreachable),
    ...erasure.warnings,
    ...(isGroup(ref) ? [GROUP_LACKS_TIMERS] : []),
  ]

  return {
    row: hasOutboxRow ? 'forgotten' : 'not-found',
    entries: erasure.erased.reduce((sum, { entries }) => sum + entries, 0),
    messages: erasure.messages,
    ...(listsEvents && { events: events.map((event) => summarizeEvent(event, queuedFor.get(event.id))) }),
    ...omitUndefined({
      related: undefinedIfEmpty(related),
      remains: undefinedIfEmpty(remains),
      unchecked: undefinedIfEmpty(search.unchecked),
      warnings: undefinedIfEmpty(warnings),
      notes: events.length > 0 ? [WHAT_STAYS] : undefined,
    }),
  }
}

/** `recipients` is undefined if no event was relayed. Some destinations may have accepted an event all the same. */
async function traceUnreachable(
  system: CheckedSystem,
  recipients: Recipients | undefined,
  events: readonly FoundEvent[],
): Promise<readonly UnreachableEvent[]> {
  if (recipients !== undefined) return findUnreachable(recipients, events)
  if (!events.some(({ row }) => row?.summary.accepted.length)) return []

  // This read serves only a warning, so its failure must not fail the erasure.
  const read = await readRecipients(system).catch(() => undefined)
  return read === undefined ? [] : findUnreachable(read, events)
}
