import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { chunksOf } from '../../base/chunks.ts'
import { omitUndefined } from '../../base/members.ts'
import { isGivenUp, isSkipped, placeInHold, stateOf, wasHandled } from '../../ledger/format/state.ts'
import { stopLedgerEntries } from '../../ledger/operations/change-ledger-entry.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { hasWritten, walkAllEffects } from '../find/effects.ts'
import type { FoundEvent } from '../find/find-event.ts'
import type { Resumption } from '../holds/resumption.ts'
import { stateNameOfRow } from '../planned-waits.ts'
import type { ProgressOptions } from '../progress.ts'
import type { HistoryEntry } from '../row-summary.ts'
import type { StoredEvent } from '../store/read-event.ts'
import { rowItem } from '../stored-messages/dead-item.ts'
import { storedLetter } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, selectsHandler } from '../system.ts'
import { createTally, type Tally } from '../tally.ts'
import type { Unchecked } from '../unchecked.ts'
import { handlerKey } from '../wiring/known-handlers.ts'
import { deniedAmong, deniedText, type Recipients, readRecipients } from '../wiring/recipients.ts'
import { hidesHandlers, uncertaintyText } from '../wiring/uncertainty.ts'
import { createTurnResetter, type TurnResetter } from './reset-turns.ts'
import { createStopPlanner, type StopPlan } from './rows-to-close.ts'
import { createStopCounter, type StopCounter } from './stop-summary.ts'
import { noteUnreadPlaces } from './unread-places.ts'
import { trackUnstoppedHandlers, type UnstoppedHandlers } from './unstopped-handlers.ts'

/** Named after its flag of `discard`. `related` also stops the follow-up events, and `unfinished` leaves them alone. */
export type StopScope = 'related' | 'unfinished'

export type StopRequest = ProgressOptions & {
  readonly system: CheckedSystem
  readonly scope: StopScope
  readonly by: string
  readonly reason: string
  readonly act: HistoryEntry
  readonly resumption: Resumption
  readonly handler?: string
  readonly dryRun?: boolean
}

/** One command, with what its passes have learned so far. */
export type StopRun = StopRequest & {
  readonly named: readonly FoundEvent[]
  /** The ids of the named events. */
  readonly roots: ReadonlySet<string>
  readonly recipients: Recipients
  readonly planStop: (event: StoredEvent) => StopPlan
  readonly isSelected: (entry: LedgerEntry) => boolean
  readonly counter: StopCounter
  readonly turns: TurnResetter
  readonly unchecked: Unchecked
  readonly unstopped: UnstoppedHandlers
  /** The ids of the named events that a selected handler has run to the end. */
  readonly handled: Set<string>
  /** The ids of unfinished events for whose type no handler is known. */
  readonly withoutHandler: Set<string>
  /** The ids of finished or discarded events that have no follow-up events. Later passes leave them out. */
  readonly settled: Set<string>
  /** The names of the handlers that have written follow-up events. */
  readonly writers: Set<string>
  hasHiddenHandlers: boolean
  /** False as long as `handler` has selected no handler of any event. */
  isMatched: boolean
  /** The most follow-up events that one pass has found. */
  effects: number
}

/** What one pass has found. */
export type StopPass = {
  /** The unfinished work of the handlers that are not selected. */
  readonly spared: Tally
  foundUnfinished: boolean
  readonly effectIds: ReadonlySet<string>
}

type Closing = Awaited<ReturnType<typeof stopLedgerEntries>>[number]

export async function beginStop(named: readonly FoundEvent[], request: StopRequest): Promise<StopRun> {
  const { system, handler } = request
  const roots = new Set(named.map(({ id }) => id))
  const recipients = await readRecipients(system)
  const denied = deniedAmong(recipients)
  const unchecked = new Set(denied.map(deniedText))
  noteUnreadPlaces(system, omitUndefined({ handler }), unchecked)

  return {
    ...request,
    named,
    roots,
    recipients,
    planStop: createStopPlanner(system, recipients),
    isSelected: ({ name }) => handler === undefined || selectsHandler(handler, name),
    counter: createStopCounter(roots),
    turns: createTurnResetter(),
    unchecked,
    unstopped: trackUnstoppedHandlers(),
    handled: new Set(),
    withoutHandler: new Set(),
    settled: new Set(),
    writers: new Set(),
    hasHiddenHandlers: denied.length > 0,
    isMatched: handler === undefined || roots.size === 0,
    effects: 0,
  }
}

/**
 * Walks once through the named events and the follow-up events in scope. Each event is discarded before its follow-up
 * events are read, so that its handlers cannot write new ones unnoticed.
 */
export async function runPass(
  run: StopRun,
  read: (root: FoundEvent) => StoredEvent | Promise<StoredEvent>,
): Promise<StopPass> {
  const { system, recipients, settled, roots, signal } = run
  const pass: StopPass = { spared: createTally(), foundUnfinished: false, effectIds: new Set() }

  const causes: LedgerEntry[] = []
  for (const some of chunksOf(run.named, KEYS_PER_READ)) {
    const events = await Promise.all(some.map(read))
    for (const { id, ledgerEntries } of events)
      if (ledgerEntries.some((one) => run.isSelected(one) && wasHandled(one.row))) run.handled.add(id)
    causes.push(...(await stopBatch(run, pass, events)))
    if (signal?.aborted) break
  }
  if (run.scope === 'unfinished') return pass

  const onProgress = (effects: number): void => {
    run.effects = Math.max(run.effects, effects)
    run.onProgress?.(run.effects)
  }
  const walk = { system, recipients, withOwed: true, settled, roots, onProgress, ...omitUndefined({ signal }) }
  const { ids } = await walkAllEffects(walk, causes, (events) => stopBatch(run, pass, events))
  return { ...pass, effectIds: ids }
}

/** Discards the selected work of up to 100 events. Returns their ledger rows that may list follow-up events. */
async function stopBatch(
  run: StopRun,
  pass: StopPass,
  events: readonly StoredEvent[],
): Promise<readonly LedgerEntry[]> {
  const { isSelected, dryRun } = run
  const plans = events.map((event) => ({ event, open: findUnfinished(run, event) }))
  const stored = events.flatMap(({ ledgerEntries }) => ledgerEntries).filter(isSelected)
  const { own = [], other = [] } = Object.groupBy(
    plans.flatMap(({ open }) => open),
    (one) => (isSelected(one) ? 'own' : 'other'),
  )

  for (const one of other) if (!one.isPrecaution) pass.spared.add(one.name, stateName(one))
  pass.foundUnfinished ||= own.length > 0
  run.isMatched ||= own.length > 0 || stored.length > 0

  const toClose = dryRun ? own : own.filter((one) => !goesLast(one))
  const closings = dryRun
    ? toClose.map((last) => ({ last, isClosed: true }))
    : await stopLedgerEntries(toClose, run.act, (one) => !goesLast(one))
  countDiscarded(run, events, own, closings)

  // Collect the ledger rows whose rate-limit reservations must be freed. Include rows that were discarded earlier,
  // because that command may have been interrupted before it freed them.
  const earlier = stored.filter(({ row }) => stateOf(row) === 'discarded')
  for (const one of [...earlier, ...own, ...closings.map(({ last }) => last)]) run.turns.add(one)

  const tried = new Set(toClose)
  const closingsById = Map.groupBy(closings, ({ last }) => last.id)
  return plans.flatMap(({ event, open }) => {
    const ofEvent = closingsById.get(event.id) ?? []
    const causes = latestEntries(event, ofEvent).filter(hasWritten)
    for (const { name } of causes) run.writers.add(name)

    const isClosed = open.every((one) => tried.has(one)) && ofEvent.every((one) => one.isClosed)
    if (isClosed && causes.length === 0) run.settled.add(event.id)
    return causes
  })
}

/** Returns a row for each handler that can still run the event, and records why there may be others. */
function findUnfinished(run: StopRun, event: StoredEvent): StopPlan['rows'] {
  const { rows, uncertainties, lacksHandler } = run.planStop(event)
  // Unknown handlers do not matter if only one is to be stopped, and that one is known.
  const isOnlyTarget = ({ name }: LedgerEntry): boolean => name === run.handler
  if (run.scope === 'unfinished' && [...rows, ...event.ledgerEntries].some(isOnlyTarget)) return rows

  for (const uncertainty of uncertainties) run.unchecked.add(uncertaintyText(uncertainty))
  run.hasHiddenHandlers ||= uncertainties.some(hidesHandlers)
  if (lacksHandler) run.withoutHandler.add(event.id)
  return rows
}

function countDiscarded(
  { system, counter, unstopped, dryRun, handler }: StopRun,
  events: readonly StoredEvent[],
  planned: StopPlan['rows'],
  closings: readonly Closing[],
): void {
  const types = new Map(events.map(({ id, names, row }) => [id, names?.type ?? row?.summary.type]))
  const precautions = new Set(planned.filter(({ isPrecaution }) => isPrecaution).map(entryKey))
  for (const { last } of closings.filter(({ isClosed }) => isClosed)) {
    const isPrecaution = (last.row === undefined || isSkipped(last.row)) && precautions.has(entryKey(last))
    counter.add({ id: last.id, handler: last.name, state: stateName(last), type: types.get(last.id), isPrecaution })
    // Any other selection that includes `<consumer>/-` also closes the rows of that consumer's handlers.
    if (handler !== undefined && isConsumerWide(handler)) unstopped.add(storedLetter(system, last).item)
  }

  // A real run counts dead outbox rows when it discards them, after the pass.
  if (!dryRun || handler !== undefined) return
  for (const { id, row } of events)
    if (row?.summary.state === 'dead')
      counter.add({ id, handler: rowItem(row.summary).handler, state: 'dead', type: row.summary.type })
}

/** The event's ledger rows as they were last seen. A handler may have committed between the read and the write. */
function latestEntries({ ledgerEntries }: StoredEvent, closings: readonly Closing[]): readonly LedgerEntry[] {
  const latest = closings.map(({ last }) => last)
  const replaced = new Set(latest.map(handlerKey))
  return [...ledgerEntries.filter((one) => !replaced.has(handlerKey(one))), ...latest]
}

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

function stateName({ row, parts }: LedgerEntry): string {
  if (row !== undefined) return isSkipped(row) ? 'not started' : stateNameOfRow(row)
  return parts > 0 ? 'unknown' : 'not started'
}
