import { omitUndefined } from '../../base/members.ts'
import { readOptions, withInherited } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { checkBooleans } from '../check-booleans.ts'
import { checkRef, type EventRef, type FoundEvent, type GroupRef } from '../find/find-event.ts'
import { readPastedRef } from '../find/resolve-ids.ts'
import type { Search, SearchOptions } from '../find/search.ts'
import { shellQuote } from '../format.ts'
import { historyEntry } from '../row-summary.ts'
import { NO_LEDGER } from '../show/list-retries.ts'
import { createRowRetention } from '../store/row-retention.ts'
import { resumeHolds } from '../stored-messages/holds.ts'
import { createResumption, type Resumption, wasCutOff } from '../stored-messages/resumption.ts'
import { type DeadLetter, storedLetter } from '../stored-messages/stored-letters.ts'
import { checkSystem, ledgers, type OutboxSystem } from '../system.ts'
import { undefinedIfEmpty, type WithSkippedChecks } from '../unchecked.ts'
import { readRecipients } from '../wiring/recipients.ts'
import { type EraseResult, erase, isUndelivered, undeliveredError } from './erase.ts'
import { eraseCopies } from './erase-copies.ts'
import { reportOrphans } from './orphans.ts'
import { remnantsInQueues } from './queue-remnants.ts'
import { findQueued, wasRelayed } from './queued.ts'
import {
  notErased,
  type Remnant,
  remnantsInEffects,
  remnantsInRelay,
  remnantsInTables,
  unreachableData,
} from './remnants.ts'
import { findNamed, findRelated, isGroup } from './select.ts'
import { type NamedEvent, summarizeEvent } from './summarize-event.ts'
import { findUnreachable, type UnreachableEvent } from './unreachable.ts'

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
  /** Also erases the event's direct and indirect follow-up events. Default: they are only listed. */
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

export type ForgetReport = WithSkippedChecks & {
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
}

const CONCURRENCY = 8

/**
 * Deletes the data of one event or a whole group, for a privacy request. It covers the outbox, the ledgers with their
 * stored dead letters and cursors, and the dead-letter queues. The selected events are completely deleted if the report
 * has neither `remains` nor `unchecked`. A group does not include the timers and scheduled events that a producer
 * wrote, so forget those one by one.
 *
 * A key, or a group and sequence number, selects every event that has used it, including an earlier event that is still
 * a dead letter.
 *
 * Until the rows expire, they still contain the event's source, type, key or group, timestamps, and handler names.
 * Personal data in a key therefore stays until then. This function cannot delete stream records (kept for 24 hours),
 * backups, or data that your handlers have stored. Nor can it delete a message that was sent to another program's
 * queue, a bus, a topic or a custom destination, or keep other programs from reading it. The report does not list these
 * places.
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
  /** Finds the destinations that `forget` cannot reach. */
  readonly trace: () => Promise<readonly UnreachableEvent[]>
  /** Names the attributes that a message lost when its group was resumed, and unrelated DLQs with delayed messages. */
  readonly warnings: readonly string[]
}

/** Throws `INVALID_SETTING` unless the reference names a group. Returns it with its inherited members. */
function checkGroup(given: GroupRef): GroupRef {
  const ref = withInherited(given, { source: true, group: true })
  // An object with getters for a group and for an id or key is one event of that group, and must not erase the others.
  const names = ref === given ? ref : withInherited(given, { source: true, group: true, id: true, key: true })
  checkRef('forget', { ...names, sequence: 0 })
  return ref
}

/** Like {@link forget}, but also returns what only the CLI prints. */
export async function forgetAndTrace(
  system: OutboxSystem,
  target: EventRef | GroupRef,
  given: ForgetOptions,
  resumption: Resumption = createResumption(),
): Promise<TracedReport> {
  const options = readOptions('forget', given, OPTIONS)
  checkBooleans(options, ['undelivered', 'related', 'dryRun', 'listEvents', 'scanLedgers'])
  const ref = isGroup(target) ? checkGroup(target) : checkRef('forget', target)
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
      ...summarizeEvent(event),
      relation: 'cause' as const,
      ...(shared.has(event.id) && { shared: true as const }),
    })),
    ...(options.related ? [] : effects)
      .filter(hasData)
      .map((event) => ({ ...summarizeEvent(event), relation: 'effect' as const })),
  ]

  const open = undelivered || dryRun ? undefined : events.find(isUndelivered)
  if (open !== undefined) throw undeliveredError(events.length === 1 ? 'This event' : `Event ${shellQuote(open.id)}`)

  const recipients = events.some(wasRelayed) ? await readRecipients(checked) : undefined
  const queuedFor = findQueued(checked, recipients, events)

  // An unknown retention does not make the erasure incomplete.
  const retention = createRowRetention(checked, new Set())
  const erased: EraseResult[] = []
  const unerased = new Map(dryRun ? [] : events.map((event) => [event.id, event]))
  const lettersOf = ({ ledgerEntries }: FoundEvent): readonly DeadLetter[] =>
    ledgerEntries.filter(({ parts }) => parts > 0).map((entry) => storedLetter(checked, entry))

  // An error is thrown only after the held groups have been resumed.
  const errors: unknown[] = []
  const defer = (error: unknown): undefined => void errors.push(error)
  await forEachConcurrently(dryRun ? [] : events, CONCURRENCY, async (event) => {
    if (signal?.aborted) return
    resumption.add(lettersOf(event))
    erased.push(await erase(checked, event, act, undelivered, retention))
    unerased.delete(event.id)
  }).catch(defer)

  const after = erased.map(({ event }) => event)
  const goesOn = (): boolean => erased.length > 0 && errors.length === 0 && !signal?.aborted
  const copies = goesOn() ? await eraseCopies(checked, events, erased, search, reused).catch(defer) : undefined
  const queued = goesOn() ? await remnantsInQueues(checked, after).catch(defer) : undefined

  const warnings = new Set<string>(copies?.warnings)
  await resumeHolds(checked, {
    resumption,
    warnings,
    left: [...resumption.remaining(), ...erased.flatMap(({ letters }) => letters)],
    named: erased.length === 0 ? [] : events.flatMap(({ ledgerEntries }) => ledgerEntries),
    unremoved: [...unerased.values()].flatMap(lettersOf),
  }).catch(defer)
  for (const error of errors) if (!wasCutOff(error, signal)) throw error

  const unfound = named.filter((event) => !exists(event))
  const remains = [
    ...[...unerased.values()].map((event) => notErased(checked, event)),
    ...[...after, ...unfound].flatMap((event) => remnantsInTables(checked, event)),
    ...after.flatMap((event) => remnantsInRelay(checked, event)),
    ...(options.related && goesOn() ? await remnantsInEffects(checked, after) : []),
    ...(copies?.remains ?? []),
    ...(queued ?? []),
  ]
  if (signal?.aborted) search.unchecked.add('the rest: the call was aborted')

  const isListed =
    isGroup(ref) ||
    options.related ||
    options.listEvents ||
    dryRun ||
    events.length > 1 ||
    [...queuedFor.values()].flat().length > 0
  const report: ForgetReport = {
    row: (dryRun ? events : after).some(({ row }) => row !== undefined) ? 'forgotten' : 'not-found',
    entries: erased.reduce((sum, { entries }) => sum + entries, 0),
    messages: copies?.messages ?? 0,
    ...(isListed && { events: events.map((event) => summarizeEvent(event, queuedFor.get(event.id))) }),
    ...omitUndefined({
      related: undefinedIfEmpty(related),
      remains: undefinedIfEmpty(remains),
      unchecked: undefinedIfEmpty(search.unchecked),
    }),
  }

  const trace = async (): Promise<readonly UnreachableEvent[]> => {
    if (recipients !== undefined) return findUnreachable(recipients, events)
    if (!events.some(({ row }) => row?.summary.accepted.length)) return []
    // This read serves only a warning, so its failure must not fail the erasure.
    const read = await readRecipients(checked).catch(() => undefined)
    return read === undefined ? [] : findUnreachable(read, events)
  }

  return { report, unerased: new Set(unerased.keys()), trace, warnings: [...warnings] }
}

const exists = ({ row, names, ledgerEntries, copies = [], forgotten }: FoundEvent): boolean =>
  (row ?? names) !== undefined || ledgerEntries.length + copies.length > 0 || forgotten

const hasData = ({ forgotten, row }: FoundEvent): boolean =>
  row === undefined ? !forgotten : row.summary.forgotten === undefined
