import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { chunksOf } from '../../base/chunks.ts'
import { OutboxError } from '../../base/errors.ts'
import { checkOptions, invalidSetting, isText, omitUndefined } from '../../base/options.ts'
import { isGivenUp, placeInHold, stateOf, wasHandled } from '../../ledger/format/state.ts'
import { stopLedgerEntries } from '../../ledger/operations/change-ledger-entry.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { checkBooleans } from '../check-booleans.ts'
import { hasWritten, walkAllEffects } from '../find/effects.ts'
import { checkRef, type EventRef, type FoundEvent, findEvent, isStored, readEventById } from '../find/find-event.ts'
import { readPastedRef } from '../find/resolve-ids.ts'
import type { Search, SearchOptions } from '../find/search.ts'
import { NOT_IN_SOURCE, shellQuote } from '../format.ts'
import { stateNameOfRow } from '../planned-waits.ts'
import { type HistoryEntry, historyEntry } from '../row-summary.ts'
import { stateNameInListing } from '../state-names.ts'
import type { StoredEvent } from '../store/read-event.ts'
import { rowItem } from '../stored-messages/dead-item.ts'
import { createResumption, type Resumption } from '../stored-messages/resumption.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem, selectsHandler } from '../system.ts'
import { addOne, createTally } from '../tally.ts'
import { type SkippedChecks, undefinedIfEmpty, type WithSkippedChecks } from '../unchecked.ts'
import { handlerKey } from '../wiring/known-handlers.ts'
import { deniedAmong, deniedText, readRecipients } from '../wiring/recipients.ts'
import { hidesHandlers, uncertaintyText } from '../wiring/uncertainty.ts'
import { actOnSelection } from './redrive.ts'
import { createTurnResetter } from './reset-turns.ts'
import { createStopPlanner, type StopPlan } from './rows-to-close.ts'

export type DiscardRelatedOptions = SearchOptions & {
  /** The operator's name, which is recorded in each discarded row. 1–64 printable ASCII characters. */
  readonly by: string
  /** The reason for discarding, which is recorded in each row. 1–128 bytes. */
  readonly reason: string
  /**
   * Discards the events only for one handler (`consumer/handler`) or for one consumer (`consumer`). Default: all
   * handlers.
   */
  readonly handler?: string
  /** Reports what would be done, and changes nothing. Default: false. */
  readonly dryRun?: boolean
}

const OPTIONS = {
  by: true,
  reason: true,
  handler: true,
  dryRun: true,
  scanLedgers: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof DiscardRelatedOptions, true>

export type DiscardRelatedSummary = WithSkippedChecks & {
  /** The id of the event. */
  readonly id: string
  /**
   * True if none of the selected handlers will start the event or its follow-up events from now on. In a dry run, true
   * if a real run is expected to achieve that. This covers only known handlers: those listed in the deployment's
   * configuration, and those that have already run an event of the same type.
   */
  readonly stopped: boolean
  /** Why `stopped` is false, and what to do about it. */
  readonly problems?: readonly string[]
  /** The number of direct and indirect follow-up events found so far. */
  readonly effects: number
  /** The number of ledger rows discarded, or to be discarded in a dry run. There is one row per event and handler. */
  readonly rows: number
  /** The discarded rows, counted by handler and previous state: `{ 'mail/send': { 'not started': 80 } }`. */
  readonly counts: Readonly<Record<string, Readonly<Record<string, number>>>>
  /**
   * How many of the rows in `counts` were closed only as a precaution. Their handlers were not known to be waiting for
   * the event, but could get it after a deployment or a redelivery. Absent if there are none.
   */
  readonly precautions?: number
  /** The discarded rows, counted by event type. */
  readonly types: Readonly<Record<string, number>>
  /**
   * How many of the discarded rows had a running handler. Such a handler can no longer commit, but may still call an
   * external service.
   */
  readonly running: number
  /**
   * How many unfinished events could not be discarded, because no handler is known for their type. A handler is unknown
   * if it has never run and the deployment's configuration does not list it. Such a handler would still receive these
   * events, even if `stopped` is true.
   */
  readonly withoutHandler?: number
  /**
   * The unfinished events that were left alone because the `handler` option did not select their handler. Has the same
   * format as `counts`.
   */
  readonly spared?: Readonly<Record<string, Readonly<Record<string, number>>>>
  /** The number of groups that were blocked by a dead letter, and that this call has resumed. */
  readonly woken?: number
  /** The number of messages that remain in the dead-letter queues. Messages of discarded events will not run again. */
  readonly leftover?: number
  /** Set if `signal` aborted the call before it finished. */
  readonly aborted?: true
}

export type StopFanOutResult = {
  /** Only the summary of one event has an `id`. Only that of a list has `handled` and `missing`. */
  readonly summary: Omit<DiscardRelatedSummary, 'id'> & {
    readonly id?: string
    readonly handled?: readonly string[]
    readonly missing?: readonly string[]
  }
  /** The discarded rows without the precautions. */
  readonly work: Pick<DiscardRelatedSummary, 'counts' | 'types'>
  /** The number of named events. */
  readonly events: number
  /** The ids of the named events that at least one selected handler has run to the end. */
  readonly handled: readonly string[]
  /** The follow-up events whose work was discarded, counted by type. */
  readonly followUps: Readonly<Record<string, number>>
}

const MAX_PASSES = 5

/**
 * Stops a fan-out by discarding all unfinished work for an event and its follow-up events, including those that are
 * queued, pending or scheduled. The messages stay in their queues until they are next received. Check `stopped` in the
 * result.
 *
 * You can interrupt the call at any time and run it again. Throws `INVALID_SETTING` for invalid options or an unknown
 * event, `UNAVAILABLE`, and AWS SDK errors unchanged. Events discarded before an error stay discarded.
 */
export async function discardRelated(
  outbox: OutboxSystem,
  ref: EventRef,
  options: DiscardRelatedOptions,
): Promise<DiscardRelatedSummary> {
  return (await stopFanOut(outbox, ref, options)).summary
}

/** Like {@link discardRelated}, but also tells the stopped work apart from the precautions. */
export async function stopFanOut(
  outbox: OutboxSystem,
  ref: EventRef,
  options: DiscardRelatedOptions,
  resumption: Resumption = createResumption(),
): Promise<StopFanOutResult & { readonly summary: DiscardRelatedSummary }> {
  const { system, act, search } = checkStop(outbox, options)
  checkRef('discardRelated', ref)
  const event = await findEvent(system, await readPastedRef(system, ref, options), search)
  options.signal?.throwIfAborted()
  if (event === undefined || !isStored(event))
    throw new OutboxError('INVALID_SETTING', 'id' in ref ? NOT_FOUND : `Event not found. ${NOT_IN_SOURCE}`)
  const result = await stopEvents(system, [event], act, options, resumption)
  return { ...result, summary: { id: event.id, ...result.summary } }
}

/** Validates the options, and returns what is needed to find and stop events. Throws `INVALID_SETTING`. */
export function checkStop(
  outbox: OutboxSystem,
  options: DiscardRelatedOptions,
): { readonly system: CheckedSystem; readonly act: HistoryEntry; readonly search: Search } {
  checkOptions('discardRelated', options, OPTIONS)
  checkBooleans(options, ['dryRun', 'scanLedgers'])
  const system = checkSystem('discardRelated', outbox)
  const { by, reason, handler } = options
  if (reason === undefined) throw invalidSetting('reason', 'must be set: say why you discard these events')
  if (handler !== undefined && !isText(handler))
    throw invalidSetting('handler', 'must be the name of one handler, as "consumer/handler"')
  const act = historyEntry('discard', { by, reason, at: system.clock.now() })
  return { system, act, search: { ...options, unchecked: new Set() } }
}

const NOT_FOUND =
  'Event not found. It was never written, or it has expired, or only a scan finds it: add --scan, or use its source and key, as in `discard <source> <key> --related`.'

/**
 * Whether this ledger row must be discarded last, after all follow-up events have been visited. That applies to rows
 * that block later events of their group: dead letters, and the first event in line behind a dead letter. If the
 * command discarded such a row first and was then interrupted, the blocked events would start running.
 */
function goesLast({ row, parts }: LedgerEntry): boolean {
  if (parts === 0 || stateOf(row) === 'parked') return false
  return row === undefined || placeInHold(row) !== undefined || (isGivenUp(row) && stateOf(row) !== 'redriven')
}

const entryKey = (entry: LedgerEntry): string => `${handlerKey(entry)} ${entry.id}`

const stateName = ({ row, parts }: LedgerEntry): string =>
  row === undefined ? (parts > 0 ? 'unknown' : 'not started') : stateNameOfRow(row)

/**
 * Stops distinct events and their follow-up events in one walk, with all dead letters last. Stopping one event after
 * another would resume a held group while other events of the list are still parked in it.
 */
export async function stopEvents(
  system: CheckedSystem,
  named: readonly FoundEvent[],
  act: HistoryEntry,
  { by, reason, handler, dryRun = false, signal, onProgress }: DiscardRelatedOptions,
  resumption: Resumption,
): Promise<StopFanOutResult> {
  const roots = new Set(named.map(({ id }) => id))
  const recipients = await readRecipients(system)
  const unchecked: SkippedChecks = new Set(deniedAmong(recipients).map(deniedText))
  let hasHiddenHandlers = deniedAmong(recipients).length > 0
  const withoutHandler = new Set<string>()
  const planStop = createStopPlanner(system, recipients)
  const findUnfinished = (event: StoredEvent): StopPlan['rows'] => {
    const { rows, uncertainties, lacksHandler } = planStop(event)
    for (const uncertainty of uncertainties) unchecked.add(uncertaintyText(uncertainty))
    hasHiddenHandlers ||= uncertainties.some(hidesHandlers)
    if (lacksHandler) withoutHandler.add(event.id)
    return rows
  }
  const isSelected = ({ name }: LedgerEntry): boolean => handler === undefined || selectsHandler(handler, name)
  const all = { tally: createTally(), types: new Map<string, number>() }
  const work = { tally: createTally(), types: new Map<string, number>() }
  const followUps = new Map<string, string>()
  const handled = new Set<string>()
  const note = (id: string, name: string, state: string, type = 'unknown', isPrecaution = false): void => {
    if (!isPrecaution && !roots.has(id)) followUps.set(id, type)
    for (const { tally, types } of isPrecaution ? [all] : [all, work]) {
      tally.add(name, state)
      addOne(types, type)
    }
  }
  /** The ids of finished or discarded events that have no follow-up events. Later traversals skip them. */
  const settled = new Set<string>()
  const writers = new Set<string>()
  const turns = createTurnResetter()
  let isMatched = handler === undefined || roots.size === 0
  let seen = 0

  /**
   * Walks once through the named events and all their follow-up events. Each event is discarded before its follow-up
   * events are read, so that its handlers cannot write new ones unnoticed. `found` in the result is true if any event
   * was unfinished.
   */
  const pass = async (read: (root: FoundEvent) => StoredEvent | Promise<StoredEvent>) => {
    const spared = createTally()
    let found = false
    const visit = async (events: readonly StoredEvent[]): Promise<readonly LedgerEntry[]> => {
      const plans = events.map((event) => ({ event, open: findUnfinished(event) }))
      const typeOf = new Map(events.map((event) => [event.id, event.names?.type ?? event.row?.summary.type]))
      const { own = [], other = [] } = Object.groupBy(
        plans.flatMap(({ open }) => open),
        (one) => (isSelected(one) ? 'own' : 'other'),
      )
      for (const one of other) if (!one.isPrecaution) spared.add(one.name, stateName(one))
      found ||= own.length > 0
      isMatched ||= found || events.some(({ ledgerEntries }) => ledgerEntries.some(isSelected))
      const now = own.filter((one) => !goesLast(one))
      const results = dryRun
        ? own.map((last) => ({ last, isClosed: true }))
        : await stopLedgerEntries(now, act, (one) => !goesLast(one))
      const precautions = new Set(own.filter(({ isPrecaution }) => isPrecaution).map(entryKey))
      for (const { last } of results.filter(({ isClosed }) => isClosed))
        note(
          last.id,
          last.name,
          stateName(last),
          typeOf.get(last.id),
          last.row === undefined && precautions.has(entryKey(last)),
        )
      // Collect the ledger rows whose rate-limit reservations must be freed. Include rows that were discarded earlier,
      // because that command may have been interrupted before it freed them.
      const earlier = events
        .flatMap(({ ledgerEntries }) => ledgerEntries)
        .filter(({ row }) => stateOf(row) === 'discarded')
      for (const one of [...earlier.filter(isSelected), ...own, ...results.map(({ last }) => last)]) turns.add(one)
      for (const { id, row } of dryRun && handler === undefined ? events : [])
        if (row?.summary.state === 'dead') note(id, rowItem(row.summary).handler, 'dead', row.summary.type)
      const tried = new Set<LedgerEntry>(dryRun ? own : now)
      const sameRow = (a: LedgerEntry) => (b: LedgerEntry) =>
        a.name === b.name && a.ledger.tableName === b.ledger.tableName
      const written = Map.groupBy(results, ({ last }) => last.id)
      return plans.flatMap(({ event, open }) => {
        const latest = (written.get(event.id) ?? []).map(({ last }) => last)
        const causes = [...event.ledgerEntries.filter((one) => !latest.some(sameRow(one))), ...latest].filter(
          hasWritten,
        )
        for (const { name } of causes) writers.add(name)
        const isClosed =
          open.every((one) => tried.has(one)) && (written.get(event.id) ?? []).every((one) => one.isClosed)
        if (isClosed && causes.length === 0) settled.add(event.id)
        return causes
      })
    }
    const progress = (effects: number): void => {
      seen = Math.max(seen, effects)
      onProgress?.(seen)
    }
    const causes: LedgerEntry[] = []
    for (const some of chunksOf(named, KEYS_PER_READ)) {
      const events = await Promise.all(some.map(read))
      for (const { id, ledgerEntries } of events)
        if (ledgerEntries.some((one) => isSelected(one) && wasHandled(one.row))) handled.add(id)
      causes.push(...(await visit(events)))
      if (signal?.aborted) break
    }
    const walk = {
      system,
      recipients,
      withOwed: true,
      settled,
      roots,
      onProgress: progress,
      ...omitUndefined({ signal }),
    }
    const { ids } = await walkAllEffects(walk, causes, visit)
    return { ids, found, spared: spared.counts() }
  }

  let leftover = 0
  /**
   * Runs the regular `discard` on the events and their follow-up events. That discards dead letters in the ledgers and
   * in the outbox, and deletes their DLQ messages. It also resumes groups that an interrupted command left waiting behind
   * a discarded dead letter.
   */
  const discardLetters = async (ids: ReadonlySet<string>): Promise<void> => {
    const [cause] = roots
    if (cause === undefined) return
    const summary = await actOnSelection(
      'discard',
      system,
      {
        by,
        reason,
        retrying: true,
        parked: true,
        select: { cause, ...omitUndefined({ handler }) },
        ...omitUndefined({ signal }),
        onOutcome: (one) => one.outcome === 'done' && note(one.id, one.handler, stateNameInListing(one), one.type),
      },
      { tree: new Set([...roots, ...ids]), resumption },
    )
    leftover = summary.hidden + (summary.leftover ?? 0)
  }

  let last = await pass((root) => root)
  for (let passes = 1; !dryRun && isMatched && !signal?.aborted; passes += 1) {
    if (last.found || passes === 1) await discardLetters(last.ids)
    if (!last.found || passes === MAX_PASSES || signal?.aborted) break
    last = await pass(async ({ id, names, row }) => {
      const again = await readEventById(system, id, names)
      return { ...again, row: again.row ?? row }
    })
  }
  if (!dryRun && !signal?.aborted) await turns.restart()

  const canRun = (states: object): boolean => Object.keys(states).some((state) => state !== 'dead')
  const writing = Object.entries(last.spared).filter(
    ([name, states]) => isMatched && writers.has(name) && canRun(states),
  )
  const problems = [
    !isMatched && `No handler of these events has the name ${shellQuote(handler ?? '')}.`,
    ...writing.map(
      ([name]) =>
        `${name} was not selected, and still writes effects. Discard its events first, or wait until it ends.`,
    ),
    !dryRun && last.found && !signal?.aborted && writing.length === 0 && STILL_FOUND,
    hasHiddenHandlers && UNKNOWN_HANDLERS,
    signal?.aborted && 'It was stopped before the end. Run it again.',
  ].filter(isText)
  const counts = all.tally.counts()
  const sum = (amounts: Iterable<number>): number => [...amounts].reduce((total, amount) => total + amount, 0)
  const rows = sum(all.types.values())
  const summary: StopFanOutResult['summary'] = {
    stopped: problems.length === 0,
    effects: seen,
    rows,
    counts,
    ...omitUndefined({ precautions: rows - sum(work.types.values()) || undefined }),
    types: Object.fromEntries(all.types),
    running: sum(Object.values(counts).map((states) => states['running'] ?? 0)),
    ...(Object.keys(last.spared).length > 0 && { spared: last.spared }),
    ...omitUndefined({ woken: resumption.woken() || undefined, leftover: leftover || undefined }),
    ...omitUndefined({ withoutHandler: withoutHandler.size || undefined }),
    ...omitUndefined({ problems: undefinedIfEmpty(problems), unchecked: undefinedIfEmpty(unchecked) }),
    ...(signal?.aborted && { aborted: true }),
  }
  const followUpTypes = new Map<string, number>()
  for (const type of followUps.values()) addOne(followUpTypes, type)
  return {
    summary,
    work: { counts: work.tally.counts(), types: Object.fromEntries(work.types) },
    events: roots.size,
    handled: [...roots].filter((id) => handled.has(id)),
    followUps: Object.fromEntries(followUpTypes),
  }
}

const STILL_FOUND = `Each of ${MAX_PASSES} passes found something that was not finished. Run it again. If that does not help, pause the handlers, and look at the event with \`show\`.`
const UNKNOWN_HANDLERS =
  'Handlers that are not known here can still run these events. Stop them where they run, or let their consumer store its handlers and run this again.'
