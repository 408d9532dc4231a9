import type { Manifest } from '../../ledger/dynamo-manifests.ts'
import type { PauseEnd } from '../../ledger/dynamo-pauses.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import { timeOutside } from '../../ledger/pause-spans.ts'
import { isActive, isBetweenPages, isDone, nextTry, stateOf, turnOf } from '../../ledger/state.ts'
import { covers } from '../system.ts'
import { historyOf, subscribedHandlers } from './version-history.ts'

/* Decides whether one event has reached the handlers of one consumer. It reads nothing. docs/internals/verify.md has the reasons. */

/** What a ledger has about one event and handler. Times are in ms since 1970. */
export type HandlerRecord = {
  readonly name: string
  readonly row: LedgerRow | undefined
  readonly hasLetter?: boolean
  /** When an operator has last sent its letter again. */
  readonly sentAgainAt?: number | undefined
  /** Other events stand before it in its hold. Then it needs no message, even if its row is still that of a retry. */
  readonly isHeld?: boolean
  /** Only for an event at the head of its hold: since when it is there. */
  readonly headSince?: number | undefined
}

/** What is known about a consumer. */
export type Versions = {
  readonly manifests: readonly Manifest[]
  readonly current: Manifest | undefined
  /** The names under which it writes ledger rows. */
  readonly names: readonly string[]
  readonly pauseEnds: readonly PauseEnd[]
}

export type Times = { readonly now: number; readonly afterMs: number }

/** What is known about the message of an event, beside its rows. */
export type QueuePosition = {
  /** When it was sent, or when the event before it in its FIFO group last ran, in ms since 1970. */
  readonly since?: number
  /** An earlier event of its FIFO group waits in the queue, or has only just left it. */
  readonly isBehind?: boolean
  /** A later event of its FIFO group was handled, so the message is gone. */
  readonly isPassed?: boolean
}

/** How long an event may take by default, in ms. */
export const OVERDUE_MS = 21_600_000

/** An event as it was sent. Times are in ms since 1970. */
export type SentEvent = {
  readonly type: string
  /** The earliest time at which a handler can have got it. */
  readonly first: number
  /** When its outbox row is deleted. */
  readonly expires: number
}

export type Verdict = {
  /** `ignored`: it has no row, and a version that ignores its type may have taken it, while another one handles it. */
  readonly status: 'finished' | 'waiting' | 'unaccounted' | 'ignored'
  /** The handlers that still owe it. Empty if no known version has a handler for it. */
  readonly handlers: readonly string[]
  /** Its message is at the head of its FIFO group, so later events cannot run. */
  readonly blocks?: boolean
  /** Current handlers that did not get it, because a version without them took it. */
  readonly skipped?: readonly string[]
  /** The handlers of a version that took it are not known. */
  readonly lacksManifest?: boolean
}

/** An operator needs time to repair an event, and after that its row is gone. */
const REPAIR_WINDOW_MS = 2 * 86_400_000

export function classifyDelivery(
  event: SentEvent,
  traces: readonly HandlerRecord[],
  versions: Versions,
  times: Times & QueuePosition,
): Verdict {
  const history = historyOf(versions)
  const { handlers: everTook, ignoredUntil } = history.ofType(event.type)
  if (traces.length === 0 && ignoredUntil >= event.first) {
    const isHandled = takersSince(versions, event.first, event.type).length > 0
    return { status: isHandled ? 'ignored' : 'finished', handlers: [] }
  }
  const stored = new Set(traces.flatMap(({ row }) => row?.version ?? []))
  const took = [...stored].flatMap((version) => history.byVersion.get(version) ?? [])
  const owed = stored.size === 0 ? owedWithoutVersion(event, traces, versions) : subscribedHandlers(took, event.type)
  const lacksManifest = versions.current === undefined || [...stored].some((one) => !history.byVersion.has(one))
  const open = openHandlers(owed, traces)
  const more = { lacksManifest, skipped: findSkipped(event, traces, took, versions) }
  const standing = { ...times, since: Math.max(times.since ?? 0, lastChange(traces)) }
  // A paused handler writes no row. So it may keep the message in the queue even if it does not owe the event.
  const rowless = everTook.map(({ name }) => name).filter((name) => !traces.some((one) => one.name === name))
  const blocks = !times.isPassed && waitsForPause(rowless, open, versions, standing)
  if (open.length === 0 && traces.length > 0) return { status: 'finished', handlers: [], blocks, ...more }

  const verdict = {
    ...classifyUnfinished(open, versions, standing),
    ...(blocks && { status: 'waiting' as const, blocks }),
    ...more,
  }
  // A letter does not expire, so it can wait as long as it takes.
  const needsRow = open.length === 0 || open.some(({ hasLetter }) => !hasLetter)
  return needsRow && times.now >= event.expires - REPAIR_WINDOW_MS ? { ...verdict, status: 'unaccounted' } : verdict
}

/**
 * If no row names a version, the current handlers owe the event. But the rows of a stopped fan-out have no version either,
 * and a repair must not send those events to a handler that was added or renamed after the stop.
 */
function owedWithoutVersion(
  { type, first }: SentEvent,
  traces: readonly HandlerRecord[],
  versions: Versions,
): readonly string[] {
  const current = subscribedHandlers(currentOf(versions), type)
  const stopped = traces.filter(({ row }) => stateOf(row) === 'discarded')
  if (stopped.length === 0) return current
  const { handlers } = historyOf(versions).ofType(type)
  const firstRun = (name: string): number => handlers.find((one) => one.name === name)?.from ?? 0
  // A stopped handler may have first run after the stop. Handlers that were deployed with it were spared on purpose.
  const knownUntil = Math.max(first, lastChange(stopped), ...stopped.map(({ name }) => firstRun(name)))
  return current.filter((name) => firstRun(name) <= knownUntil)
}

/** For handlers that have not finished an event. They share one message, so if one of them waits, all do. */
export function classifyUnfinished(
  open: readonly HandlerRecord[],
  versions: Versions,
  times: Times & QueuePosition,
): Verdict {
  const handlers = open.map(({ name }) => name).sort()
  if (times.isPassed) return { status: 'unaccounted', handlers, blocks: false }
  const onTime = open.filter((trace) => times.now < (expectedAt(trace) ?? 0) + times.afterMs)
  const isPaused = waitsForPause(handlers.length === 0 ? versions.names : handlers, open, versions, times)
  // A redrive goes to the end of the queue, so it keeps nothing waiting before it has run.
  const blocks = isPaused || onTime.some(({ row }) => isActive(row))
  return { status: blocks || onTime.length > 0 || times.isBehind ? 'waiting' : 'unaccounted', handlers, blocks }
}

/** Those of `owed` that have no row, and each handler whose row is not finished. */
export function openHandlers(owed: readonly string[], traces: readonly HandlerRecord[]): readonly HandlerRecord[] {
  // "No handler" stands for the whole message. Its redrive runs all handlers, and its discard gives up all.
  const whole = traces.find(({ name, row }) => name.endsWith('/-') && stateOf(row) !== 'moved')
  const rowless = owed.filter((name) => !traces.some((trace) => trace.name === name))
  const own = whole === undefined ? traces : traces.filter((trace) => trace === whole || trace.hasLetter)
  return [
    ...own.filter((trace) => expectedAt(trace) !== undefined),
    ...(whole === undefined ? rowless.map((name) => ({ name, row: undefined })) : []),
  ]
}

/** A turn or the next page is not overdue while Lambda is still fetching its message, even if `afterMs` is 0. */
const POLLING_MS = 60_000

/** When its message should reach the handler. Undefined if none is expected: it is done, closed, dead or parked. */
export function expectedAt({
  row,
  hasLetter,
  sentAgainAt = 0,
  isHeld,
  headSince = 0,
}: HandlerRecord): number | undefined {
  if (isDone(row) || isHeld) return undefined
  if (row === undefined) return hasLetter && sentAgainAt === 0 ? undefined : sentAgainAt
  switch (stateOf(row)) {
    case 'dead':
      return undefined
    // Without a letter, only its message still has the event.
    case 'exhausted':
      return hasLetter ? undefined : row.changed
    case 'parked':
      return Math.max(headSince, row.changed, sentAgainAt)
    default: {
      // The lease of a suspect can end long before its turn.
      const turn = turnOf(row)
      const due = Math.max(nextTry(row) ?? 0, turn?.at ?? 0)
      return Math.max(turn || isBetweenPages(row) ? due + POLLING_MS : due, headSince, sentAgainAt)
    }
  }
}

/** When one of these rows last changed, in ms since 1970. 0 if there is none. */
export function lastChange(traces: readonly HandlerRecord[]): number {
  return Math.max(0, ...traces.map(({ row }) => row?.changed ?? 0))
}

/**
 * Whether a pause of one of these handlers explains why `open` have not run. After it, the consumer gets time for its
 * backlog. But a pause only stops an event's clock. If it set the clock back, short pauses would hide a loss for days.
 */
function waitsForPause(
  names: readonly string[],
  open: readonly HandlerRecord[],
  versions: Versions,
  { now, afterMs, since = 0 }: Times & QueuePosition,
): boolean {
  if (versions.pauseEnds.length === 0) return false
  // The pause of a handler that was removed keeps no message in the queue.
  const running = takersSince(versions, now - afterMs)
  const live = names.filter((name) => running.length === 0 || !/\/[^-]/.test(name) || running.includes(name))
  const pauses = versions.pauseEnds.filter((pause) => live.some((name) => covers(pause.name, name)))
  if (!pauses.some(({ end }) => now < end + afterMs)) return false
  const due = Math.max(since, ...open.map((trace) => expectedAt(trace) ?? 0))
  const spans = pauses.flatMap((pause) => pause.spans)
  return timeOutside(spans, due, now) < Math.max(OVERDUE_MS, afterMs)
}

/** The current handlers that a version without them has passed by, although they had run before. */
function findSkipped(
  { type, first }: SentEvent,
  traces: readonly HandlerRecord[],
  took: readonly Manifest[],
  versions: Versions,
): readonly string[] {
  const rows = traces.flatMap(({ row }) => (row?.version === undefined ? [] : [row]))
  // A later round has overwritten the times of the first one.
  const takenAt = Math.min(...rows.map((row) => (row.round > 0 ? first : (row.since ?? row.changed))))
  const { handlers } = historyOf(versions).ofType(type)
  const wasKnown = (name: string): boolean => handlers.some((one) => one.name === name && one.from <= takenAt)
  const had = (name: string): boolean => traces.some((one) => one.name === name || one.name.endsWith('/-'))
  const owed = subscribedHandlers(took, type)
  return took.length === 0
    ? []
    : subscribedHandlers(currentOf(versions), type).filter(
        (name) => !owed.includes(name) && !had(name) && wasKnown(name),
      )
}

/** The handlers that take a type in the current version, or in one that may have run since `time`. Without a type: all. */
export function takersSince(versions: Versions, time: number, type?: string): readonly string[] {
  const { handlers } = historyOf(versions).ofType(type)
  const recent = handlers.filter(({ until }) => until >= time).map(({ name }) => name)
  return [...new Set([...recent, ...subscribedHandlers(currentOf(versions), type)])]
}

export function currentOf({ current }: Pick<Versions, 'current'>): readonly Manifest[] {
  return current === undefined ? [] : [current]
}

export type Identity = {
  readonly id: string
  readonly ownId?: string
  readonly source?: string
  readonly life?: number
}

/** An event of another source may have the same id, and an earlier event may have had the same hashed id. */
export function isSameEvent({ source, life }: Identity, row: Partial<Pick<LedgerRow, 'event' | 'round'>>): boolean {
  const isSameSource = source === undefined || (row.event?.source ?? source) === source
  return isSameSource && (life === undefined || (row.round ?? life) >= life)
}
