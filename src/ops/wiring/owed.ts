import { given } from '../../base/options.ts'
import type { Handling } from '../../ledger/handlings.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { isDone } from '../../ledger/state.ts'
import { destinationHash } from '../../table/sent.ts'
import { type Headway, headwayOf, headwayText, nameOfRow, reasonOf } from '../planned-waits.ts'
import type { RowSummary } from '../row-summary.ts'
import type { NameInHandler } from '../state-names.ts'
import type { StoredEvent } from '../store/read-event.ts'
import { eventIn, firstDelivery } from '../store/row-event.ts'
import { type CheckedSystem, covers } from '../system.ts'
import { ifAny, type Unchecked } from '../unchecked.ts'
import { currentOf, isOf, judgeDelivery, openHandlers, type Trace, type Versions } from './judge.ts'
import { type Recipient, type Recipients, readRecipients, whyUnknown } from './recipients.ts'
import { routesOf } from './unrouted.ts'
import { takers } from './version-history.ts'

/*
 * Who still owes one event. The rule is that of `verify`, in `judge.ts`. This file only finds the consumers to ask it
 * for, also where `verify` does not look: for events that are young, not sent yet, or for workers.
 */

/** How far one handler is with one event. */
export type HandlerProgress = Headway & {
  /** `consumer/handler`. */
  readonly name: string
  readonly ledgerTable: string
  /**
   * `not started`: it has no ledger row. `skipped`: a version of the consumer without this handler took the event, as
   * after a rollback, so only a replay runs it. `unknown`: only its stored message is left.
   */
  readonly state: NameInHandler | 'skipped' | 'unknown'
  /** Why it last failed, had to wait, or was skipped, or `paused`. Absent once the event is handled or closed. */
  readonly reason?: string
}

export type Owed = {
  /** The handlers that still have to run it, also those that have not started. One that has given up is not among them. */
  readonly owedBy: readonly HandlerProgress[]
  /** Current handlers that did not get it, because a version without them took it. Absent if there are none. */
  readonly skippedBy?: readonly HandlerProgress[]
}

export type EventProgress = Owed & {
  /** Each handler that has the event, owes it, or was skipped, by name. */
  readonly handlers: readonly HandlerProgress[]
}

/** Reads nothing. `unread`: ledgers in which the event could not be looked up. */
export type FindProgress = (event: StoredEvent, unread?: ReadonlySet<string>) => EventProgress

/** A consumer or a worker. */
type Taker = Versions & Pick<Recipient, 'name' | 'ledgerTable' | 'owns'>

type Case = {
  readonly recipients: Recipients
  readonly unchecked: Unchecked
  readonly row: RowSummary | undefined
  readonly source: string | undefined
  readonly type: string
  readonly handlings: readonly Handling[]
}

/** A taker, and the earliest time at which it can have got the event, in ms since 1970. */
type Way<Who = Taker> = { readonly taker: Who; readonly first: number }

export const BEHIND_OTHERS = 'handlers behind a bus, or behind a queue of no known consumer, that have not started'
const NOT_YET = Number.POSITIVE_INFINITY
/** SQS keeps a message no longer. So one handler starts an event at most this long after another one. */
const LONGEST_IN_QUEUE_MS = 14 * 86_400_000

/**
 * Reads manifests, pauses and routes once, for any number of events. What cannot be told about one of them goes into
 * `unchecked`.
 */
export async function readProgress(system: CheckedSystem, unchecked: Unchecked): Promise<FindProgress> {
  return progressAmong(system, await readRecipients(system), unchecked)
}

/** The same for recipients that were read before. */
export function progressAmong(system: CheckedSystem, recipients: Recipients, unchecked: Unchecked): FindProgress {
  return (event, unread = new Set()) => {
    const { id, names, row } = event
    const content = row?.body === undefined ? undefined : eventIn(row.body)
    const handlings = event.handlings.filter((one) => isOf({ id, ...given({ life: content?.life }) }, one.row ?? {}))
    const { source = row?.summary.source, type = row?.summary.type ?? '' } = content ?? names ?? {}
    const found: Case = { recipients, unchecked, row: row?.summary, source, type, handlings }
    const isForgotten = row?.summary.forgotten !== undefined || (event.forgotten && content?.life === undefined)
    // Only a `forget` with `undelivered` stops a message that was sent.
    const stillRuns = event.forgotten && !event.isEnded && row?.sent !== undefined
    const allWays = isForgotten && !stillRuns ? [] : waysOf(system, event, found)
    const ways = allWays.filter(({ taker }) => !unread.has(taker.ledgerTable))
    const missing = ways.flatMap((way) => missingHandlers(way, found, system.clock.now()))
    const open = new Set<Trace>()
    const traces = handlings.map((handling) => ({ ...traceOf(handling), progress: progressOf(handling) }))
    const consumerOf = ({ name, ledgerTable }: HandlerProgress): string => `${ledgerTable} ${name.split('/', 1)[0]}`
    for (const own of Map.groupBy(traces, ({ progress }) => consumerOf(progress)).values())
      for (const trace of openHandlers([], own)) open.add(trace)
    return {
      handlers: byName([...traces.map(({ progress }) => progress), ...missing]),
      owedBy: byName([
        ...traces.filter((trace) => open.has(trace)).map(({ progress }) => progress),
        ...missing.filter(({ state }) => state === 'not started'),
      ]),
      ...given({ skippedBy: ifAny(byName(missing.filter(({ state }) => state === 'skipped'))) }),
    }
  }
}

/** The handlers that have no ledger row of the event, and should have one. */
export function withoutRow({ owedBy, skippedBy = [] }: Owed): readonly HandlerProgress[] {
  return [...owedBy.filter(({ state }) => state === 'not started'), ...skippedBy]
}

/** For example `retrying: Error: down`. */
export function progressText({ state, reason, ...headway }: HandlerProgress): string {
  return headwayText(state, headway) + (reason === undefined ? '' : `: ${reason}`)
}

/** Consumers that share a queue and a ledger name the same handlers. */
function byName(handlers: readonly HandlerProgress[]): readonly HandlerProgress[] {
  const distinct = new Map(handlers.map((one) => [`${one.name} ${one.ledgerTable}`, one]))
  return [...distinct].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, handler]) => handler)
}

function traceOf({ name, row, parts, redrivenAt }: Handling): Trace {
  return { name, row, hasLetter: parts > 0, sentAgainAt: redrivenAt }
}

function progressOf({ name, ledger, row, redrivenAt }: Handling): HandlerProgress {
  const withoutRow = redrivenAt === undefined ? 'unknown' : 'redriven'
  const state = row === undefined ? withoutRow : nameOfRow(row)
  const reason = row === undefined || isDone(row) || state === 'parked' ? undefined : reasonOf(row)
  return { name, ledgerTable: ledger.tableName, state, ...given({ reason }), ...headwayOf(row) }
}

function ownHandlings({ ledgerTable, owns }: Taker, { handlings }: Case): readonly Handling[] {
  return handlings.filter(({ ledger, name }) => ledger.tableName === ledgerTable && owns(name))
}

/** The handlers of one consumer or worker that have no ledger row of the event, and should have one. */
function missingHandlers({ taker, first }: Way, found: Case, now: number): readonly HandlerProgress[] {
  const { type, row, unchecked } = found
  const traces = ownHandlings(taker, found).map(traceOf)
  const verdict = judgeDelivery({ type, first, expires: Number.POSITIVE_INFINITY }, traces, taker, { now, afterMs: 0 })
  if (verdict.status === 'ignored') unchecked.add(notStarted(taker, IGNORED))
  if (verdict.lacksManifest) unchecked.add(notStarted(taker, taker.current ? VERSION_UNKNOWN : NEVER_STORED))
  // The row of a worker's event names the finished handlers, because it can outlive their ledger rows.
  const isMissing = (name: string): boolean => !traces.some((one) => one.name === name) && !row?.accepted.includes(name)
  const { ledgerTable, pauseEnds } = taker
  const isPaused = (name: string): boolean => pauseEnds.some((pause) => covers(pause.name, name) && now < pause.end)
  // While the event is still on its way, a version with that handler may get it.
  const skipped = verdict.handlers.length === 0 && first !== NOT_YET ? (verdict.skipped ?? []) : []
  return [
    ...verdict.handlers.filter(isMissing).map(
      (name): HandlerProgress => ({
        name,
        ledgerTable,
        state: 'not started',
        ...(isPaused(name) && { reason: 'paused' }),
      }),
    ),
    ...skipped.map((name): HandlerProgress => ({ name, ledgerTable, state: 'skipped', reason: SKIPPED })),
  ]
}

const SKIPPED = 'a version without this handler took the event'
const NEVER_STORED =
  'it has never stored its handlers. It has not run yet, has an older version of this package, or may not write to its ledger'
const VERSION_UNKNOWN = 'the version that took the event has not stored its handlers'

const IGNORED = 'one of its versions ignores the type, and another one handles it'
const TOO_OLD = 'the event is older than its ledger remembers'
const NO_ROW = 'that needs the event’s row in the outbox table'
const NO_ROUTES =
  'which consumers get an event that is not sent yet: no sweeper has stored the routes. All that take its type are named'
const WHICH_WORKER = 'takes this source'

/** Whether an entry of `unchecked` only leaves open which of the known handlers of a type get the event. */
export function isAboutKnownHandlers(entry: string): boolean {
  return [IGNORED, TOO_OLD, NO_ROW, NO_ROUTES, WHICH_WORKER, VERSION_UNKNOWN].some((why) => entry.endsWith(why))
}

/** The entry of `unchecked` for a consumer whose handlers are not known. */
export function neverStored(taker: Pick<Taker, 'name'>): string {
  return notStarted(taker, NEVER_STORED)
}

function notStarted({ name }: Pick<Taker, 'name'>, why: string): string {
  return `which handlers of ${name} have not started: ${why}`
}

/** The consumers or workers that get the event, and whose ledger can say what became of it. */
function waysOf(system: CheckedSystem, { row: stored }: StoredEvent, found: Case): readonly Way[] {
  const { row, source = '', unchecked } = found
  if (row?.state === 'canceled' || (row?.state === 'relayed' && row.history.at(-1)?.action === 'discard')) return []
  if (row?.state === 'worker' || row?.origin !== undefined) return waysOfWorkers(found)
  const isOfWorkers = system.workerSources?.includes(source) || workersOf(found).some((one) => hasReached(one, found))
  // Workers mark a row when all their handlers have finished it.
  if (row?.state === 'relayed' && stored?.sent === undefined && isOfWorkers) return []
  const ways = row === undefined ? waysWithoutRow(found) : waysOfRow(row, stored?.sent?.to, found)
  return ways.filter(({ taker, first }) => {
    const why = taker.unknown ?? whyUnknown({ first }, taker, system.clock.now())
    if (why === 'denied') unchecked.add(notStarted(taker, `that needs dynamodb:Query on table ${taker.ledgerTable}`))
    if (why === 'decoded') unchecked.add(notStarted(taker, 'only its `decode` knows the id and type of an event'))
    if (why === 'too-old') unchecked.add(notStarted(taker, TOO_OLD))
    return why === undefined
  })
}

function waysOfRow(row: RowSummary, sentTo: readonly string[] | undefined, found: Case): readonly Way<Recipient>[] {
  const { recipients, unchecked } = found
  const isSent = row.state === 'relayed'
  const first = isSent || row.accepted.length > 0 ? firstDelivery({ ...row, accepted: new Set(row.accepted) }) : NOT_YET
  const hashes = isSent ? sentTo : routedTo(found)
  const known = (hashes ?? []).map((hash) => recipients.of(hash, row.region))
  if (known.some((some) => some.length === 0)) unchecked.add(BEHIND_OTHERS)
  if (hashes === undefined)
    unchecked.add(
      isSent
        ? 'handlers that have not started: the relay has not stored where it sent the event. It may have an older version of this package'
        : NO_ROUTES,
    )
  const assumed = hashes === undefined && !isSent ? recipients.all.filter((one) => mayTake(one, found)) : []
  const reached = recipients.all.filter((one) => versionedRows(one, found).length > 0)
  return Array.from(new Set([...known.flat(), ...assumed, ...reached]), (taker) => ({ taker, first }))
}

/** What `sent` would be if the relay sent the event now. Undefined if the routes are not known. */
function routedTo({ recipients: { routes }, row }: Case): readonly string[] | undefined {
  return routes && routesOf(row ?? {}, routes).flatMap(({ to }) => to.map((one) => destinationHash(one, row?.region)))
}

/** Without the outbox row, only a ledger row of the first round shows that a consumer has got the event, and when. */
function waysWithoutRow(found: Case): readonly Way<Recipient>[] {
  return found.recipients.all.flatMap((taker) => {
    const times = versionedRows(taker, found).flatMap(({ round, since, changed }) =>
      round === 0 ? [since ?? changed] : [],
    )
    if (times.length > 0) return [{ taker, first: Math.min(...times) - LONGEST_IN_QUEUE_MS }]
    if (mayTake(taker, found)) found.unchecked.add(notStarted(taker, NO_ROW))
    return []
  })
}

function versionedRows(taker: Taker, found: Case): readonly LedgerRow[] {
  return ownHandlings(taker, found).flatMap(({ row }) => (row?.version === undefined ? [] : [row]))
}

const hasReached = (taker: Taker, found: Case): boolean => ownHandlings(taker, found).length > 0

function mayTake(taker: Taker, { type }: Case): boolean {
  const { current } = taker
  return current === undefined || current.decodeFirst === true || takers(currentOf(taker), type).length > 0
}

function workersOf({ recipients }: Case): readonly Taker[] {
  const stored = recipients.others.filter(({ queueUrl }) => queueUrl === undefined)
  const grouped = Map.groupBy(stored, ({ ledger, name }) => `${ledger.tableName} ${name}`)
  return [...grouped.values()].flatMap((manifests) => {
    const [current] = manifests
    if (current === undefined) return []
    const { name, ledger } = current
    const owns = (handler: string): boolean => handler.startsWith(`${name}/`)
    return [{ name, ledgerTable: ledger.tableName, manifests, current, names: [name], pauseEnds: [], owns }]
  })
}

/** A manifest does not name the source of its worker. So until a worker has started an event, only its type tells. */
function waysOfWorkers(found: Case): readonly Way[] {
  const workers = workersOf(found)
  const reached = workers.filter((one) => hasReached(one, found))
  const fitting = reached.length > 0 ? reached : workers.filter((one) => mayTake(one, found))
  if (fitting.length === 0)
    found.unchecked.add(
      'handlers of workers that have not started: no known ledger has a worker for this type. It has not run yet, or you need to name its ledger (--ledger-table), with dynamodb:Query on it',
    )
  if (reached.length === 0 && fitting.length > 1)
    found.unchecked.add(`which of the workers ${fitting.map(({ name }) => name).join(', ')} ${WHICH_WORKER}`)
  return fitting.map((taker) => ({ taker, first: NOT_YET }))
}
