import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isActive, isBetweenPages, isDone, nextTry, stateOf, turnOf, wasHandled } from '../../ledger/format/state.ts'
import type { Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import type { PauseEnd } from '../../ledger/pauses/dynamo-pauses.ts'
import { timeOutside } from '../../ledger/pauses/pause-spans.ts'
import { isConsumerWide } from '../consumer-wide.ts'
import { selectsHandler } from '../system.ts'
import { possibleRenames, type Rename, renamedAmong } from './renames.ts'
import type { EventRouting, LedgerShare } from './shared-ledger.ts'
import { historyOf, nextHandlers, subscribedHandlers } from './version-history.ts'

/*
 * Decides whether one event has reached the handlers of one consumer, without any I/O. docs/internals/verify.md
 * explains the rules.
 */

/** What a ledger stores for one event and handler. Times are in epoch milliseconds. */
export type HandlerRecord = {
  readonly name: string
  readonly row: LedgerRow | undefined
  readonly hasLetter?: boolean
  /** When an operator last redrove the event. */
  readonly sentAgainAt?: number | undefined
  /**
   * True if the event is stored in the ledger, waiting behind earlier events of a group that a dead letter has blocked.
   * No SQS message is then expected for it, even if its ledger row still shows a pending retry.
   */
  readonly isHeld?: boolean
  /**
   * If the event had to wait behind a dead letter: when it became the first in line of its group. Undefined if it is
   * not first.
   */
  readonly headSince?: number | undefined
}

/** A consumer's deployment history: the handlers of each version (manifests), its names and its pauses. */
export type ConsumerHistory = {
  readonly manifests: readonly Manifest[]
  readonly lastRun: Manifest | undefined
  readonly nextVersion: Manifest | undefined
  /** The consumer names that appear in this consumer's ledger rows. */
  readonly names: readonly string[]
  readonly pauseEnds: readonly PauseEnd[]
  readonly share?: LedgerShare
}

export type AgeThreshold = { readonly now: number; readonly afterMs: number }

/** Evidence from the other events of a FIFO group about whether an event is still in the queue. */
export type QueuePosition = {
  /**
   * When the event began to wait, in epoch milliseconds: when it was sent or, if later, when the previous event of its
   * FIFO group last ran.
   */
  readonly since?: number
  /** True if an earlier event of the FIFO group is still in the queue, or was handled only recently. */
  readonly isBehind?: boolean
  /**
   * True if a later event of the FIFO group was handled, which proves that this event's message is no longer in the
   * queue.
   */
  readonly isOvertaken?: boolean
}

/** By default, an unfinished event is reported as lost only after this long: six hours. */
export const LOST_AFTER_MS = 6 * 3_600_000

/** The facts about a sent event that are needed to decide whether it is lost. Times are in epoch milliseconds. */
export type SentEvent = EventRouting & {
  readonly type: string
  /** The earliest time at which a handler can have received the event. */
  readonly first: number
  /** When the TTL of the event's outbox row expires. */
  readonly expires: number
}

export type DeliveryVerdict = {
  /**
   * `unaccounted` means that the event may be lost. `ignored` means that there is no way to tell. The event has no
   * ledger row, but it may have reached a version of the consumer that ignores its type, and so writes none.
   */
  readonly status: 'finished' | 'waiting' | 'unaccounted' | 'ignored'
  /** The handlers that have yet to finish the event. Also empty if no known consumer version has a handler for it. */
  readonly handlers: readonly string[]
  /** True if the event's message is waiting at the head of its FIFO group, which blocks the later events. */
  readonly blocks?: boolean
  /** Current handlers that missed the event, because the consumer version that received it did not include them. */
  readonly skipped?: readonly string[]
  /** Those of `skipped` that probably received the event under another name. */
  readonly renamed?: readonly string[]
  /** The handlers without a result for the event that may have received it under another name. */
  readonly renames?: readonly Rename[]
  /** True if the event reached a consumer version that has not recorded its handlers. */
  readonly lacksManifest?: boolean
}

/**
 * A lost event can be resent only while its outbox row exists. So an event that is still waiting this close to the
 * row's expiry is reported as lost, which leaves an operator time to resend it.
 */
const REPAIR_WINDOW_MS = 2 * 86_400_000

const namesOf = (handlerRecords: readonly HandlerRecord[]): string[] => handlerRecords.map(({ name }) => name)

export function classifyDelivery(
  event: SentEvent,
  handlerRecords: readonly HandlerRecord[],
  versions: ConsumerHistory,
  times: AgeThreshold & QueuePosition,
): DeliveryVerdict {
  const history = historyOf(versions)
  const { handlers: everTook, ignoredUntil } = history.ofType(event.type)
  const { share } = versions
  const isOwn = (name: string): boolean => !share?.isLeft(name, event)
  const moved = share?.movedSince(event) ?? []
  if (handlerRecords.length + moved.length === 0 && ignoredUntil >= event.first) {
    const isHandled = subscribersSince(versions, event.first, event.type).some(isOwn)
    return { status: isHandled ? 'ignored' : 'finished', handlers: [] }
  }

  const stored = new Set(ownRuns(versions, handlerRecords).flatMap(({ row }) => row?.version ?? []))
  const took = [...stored].flatMap((version) => history.byVersion.get(version) ?? [])
  const expected = [...nextHandlers(versions, event.type), ...moved]
  const current = [...new Set(expected)].filter(isOwn)
  const owed =
    stored.size === 0
      ? owedWithoutVersion(event, handlerRecords, current, versions)
      : subscribedHandlers(took, event.type).filter(isOwn)

  // A consumer that has never run may ignore a type for which it declares no handler.
  const mayIgnore = versions.lastRun === undefined && handlerRecords.length + owed.length === 0
  const lacksManifest =
    versions.nextVersion === undefined || mayIgnore || [...stored].some((one) => !history.byVersion.has(one))

  const open = openHandlers(owed, handlerRecords)
  const skipped = findSkipped(event, handlerRecords, took, current, versions)
  const replaced = possibleRenames(versions, event.type, skipped, owed)
  const handled = handlerRecords.filter(({ row }) => wasHandled(row))
  const takenOver = possibleRenames(versions, event.type, namesOf(open), namesOf(handled))
  const more = { lacksManifest, skipped, renamed: renamedAmong(replaced), renames: [...replaced, ...takenOver] }

  const standing = { ...times, since: Math.max(times.since ?? 0, lastChange(handlerRecords)) }
  // Check whether a pause keeps the message in the queue. A paused handler writes no ledger row, so any handler without
  // a row could be the cause, if it has ever subscribed to this event type.
  const rowless = everTook
    .map(({ name }) => name)
    .filter((name) => isOwn(name) && !handlerRecords.some((one) => one.name === name))
  const blocks = !times.isOvertaken && waitsForPause(rowless, open, versions, standing)
  if (open.length === 0 && handlerRecords.length > 0) return { status: 'finished', handlers: [], blocks, ...more }

  const verdict = {
    ...classifyUnfinished(open, versions, standing),
    ...(blocks && { status: 'waiting' as const, blocks }),
    ...more,
  }
  // Once its outbox row expires, a lost event cannot be resent. So shortly before that, report the event as lost even
  // if it seems to be only waiting. That is unnecessary if the ledger has a copy of its message, because the copy never
  // expires and can be resent instead.
  const needsRow = open.length === 0 || open.some(({ hasLetter }) => !hasLetter)
  return needsRow && times.now >= event.expires - REPAIR_WINDOW_MS ? { ...verdict, status: 'unaccounted' } : verdict
}

/** Leaves out the ledger rows that a namesake has created, because they say nothing about this consumer's queue. */
export function ownRuns(
  { share }: Pick<ConsumerHistory, 'share'>,
  handlerRecords: readonly HandlerRecord[],
): readonly HandlerRecord[] {
  return handlerRecords.filter(({ row }) => !share?.isForeign(row?.version))
}

/**
 * Returns the handlers that should run an event whose ledger rows do not say which consumer version received it.
 * Normally these are the handlers that currently subscribe to its type.
 *
 * The rows that `discard --related` writes name no version either. For such an event, exclude handlers that were added
 * or renamed after the discard. They have no `discarded` row, so the event would look lost, and a repair would run it.
 * The same holds for an event that a namesake has run for this consumer during a move.
 */
function owedWithoutVersion(
  { type, first }: SentEvent,
  handlerRecords: readonly HandlerRecord[],
  current: readonly string[],
  versions: ConsumerHistory,
): readonly string[] {
  const discarded = handlerRecords.filter(({ row }) => stateOf(row) === 'discarded')
  const stopped = [...discarded, ...handlerRecords.filter(({ row }) => versions.share?.isForeign(row?.version))]
  if (stopped.length === 0) return current

  const { handlers } = historyOf(versions).ofType(type)
  const firstRun = (name: string): number | undefined => handlers.find((one) => one.name === name)?.from
  // Handlers that first ran after `knownUntil` count as added after the discard. But a discarded handler may have been
  // deployed without having run yet, so extend `knownUntil` to its first run. The other handlers of that deployment
  // then count as known. If one has no `discarded` row, the operator left it out on purpose, and it should still run.
  const knownUntil = Math.max(first, lastChange(discarded), ...stopped.map(({ name }) => firstRun(name) ?? 0))

  // A handler that has never run counts as added later, unless the whole consumer is still waiting for a move.
  const isMoving = discarded.length === 0 && versions.manifests.length === 0
  return current.filter((name) => isMoving || (firstRun(name) ?? Number.POSITIVE_INFINITY) <= knownUntil)
}

/**
 * Classifies an unfinished event as waiting or possibly lost. Its handlers share one SQS message, so if one has a
 * reason to wait, all count as waiting.
 */
export function classifyUnfinished(
  open: readonly HandlerRecord[],
  versions: ConsumerHistory,
  times: AgeThreshold & QueuePosition,
): DeliveryVerdict {
  const handlers = namesOf(open).sort()
  if (times.isOvertaken) return { status: 'unaccounted', handlers, blocks: false }

  const onTime = open.filter((record) => times.now < (expectedAt(record) ?? 0) + times.afterMs)
  const isPaused = waitsForPause(handlers.length === 0 ? versions.names : handlers, open, versions, times)
  // The event blocks its FIFO group if it is paused or has a retry on schedule. A redriven event that has not run yet
  // does not, because its message is at the end of the queue.
  const blocks = isPaused || onTime.some(({ row }) => isActive(row))
  const isWaiting = blocks || onTime.length > 0 || times.isBehind
  return { status: isWaiting ? 'waiting' : 'unaccounted', handlers, blocks }
}

/**
 * Returns the handlers that still have to run an event: those with an unfinished ledger row, and expected handlers
 * (`owed`) with no row.
 */
export function openHandlers(
  owed: readonly string[],
  handlerRecords: readonly HandlerRecord[],
): readonly HandlerRecord[] {
  // A ledger row named `<consumer>/-` is a dead letter that reached no handler. It stands in for all of the consumer's
  // handlers, because redriving or discarding it applies to all of them.
  const whole = handlerRecords.find(({ name, row }) => isConsumerWide(name) && stateOf(row) !== 'moved')
  const rowless = owed.filter((name) => !handlerRecords.some((record) => record.name === name))
  const own =
    whole === undefined ? handlerRecords : handlerRecords.filter((record) => record === whole || record.hasLetter)

  return [
    ...own.filter((record) => expectedAt(record) !== undefined),
    ...(whole === undefined ? rowless.map((name) => ({ name, row: undefined })) : []),
  ]
}

/**
 * The time allowed for Lambda to poll a message that has become due after a rate-limit wait, or between two pages of
 * work. It is allowed even if `verify` runs with `afterSeconds: 0`.
 */
const POLLING_MS = 60_000

/**
 * When the event's next SQS message should reach the handler. Undefined if no message is expected: the event is
 * handled, discarded, erased or moved, is a dead letter, or is waiting behind one.
 */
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
    // The event has used up its attempts, and is about to become a dead letter. Until its message is saved in the
    // ledger, it exists only in SQS, so one more delivery is expected.
    case 'exhausted':
      return hasLetter ? undefined : row.changed
    case 'parked':
      return Math.max(headSince, row.changed, sentAgainAt)
    default: {
      // The next attempt needs both an expired lease and its reserved time under the rate limit, so use the later of
      // the two. After a crash, the lease can expire long before the reserved time.
      const turn = turnOf(row)
      const due = Math.max(nextTry(row) ?? 0, turn?.at ?? 0)
      const pollingMs = turn || isBetweenPages(row) ? POLLING_MS : 0
      return Math.max(due + pollingMs, headSince, sentAgainAt)
    }
  }
}

/** The time of the most recent update to any of these rows, in epoch milliseconds. 0 if there are no rows. */
export function lastChange(handlerRecords: readonly HandlerRecord[]): number {
  return Math.max(0, ...handlerRecords.map(({ row }) => row?.changed ?? 0))
}

/**
 * Whether a pause of one of these handlers explains why the event is unfinished. The pause must be active, or have
 * ended less than `afterMs` ago, which gives the consumer time to work off its backlog.
 *
 * Repeated short pauses could hide a lost event for days. So pauses stop being an explanation once the event has waited
 * too long in total while the handler was not paused.
 */
function waitsForPause(
  names: readonly string[],
  open: readonly HandlerRecord[],
  versions: ConsumerHistory,
  { now, afterMs, since = 0 }: AgeThreshold & QueuePosition,
): boolean {
  if (versions.pauseEnds.length === 0) return false

  // Ignore pauses of handlers that are no longer deployed, because such a pause delays no message.
  const running = subscribersSince(versions, now - afterMs)
  const live = names.filter((name) => running.length === 0 || !/\/[^-]/.test(name) || running.includes(name))
  const pauses = versions.pauseEnds.filter((pause) => live.some((name) => selectsHandler(pause.name, name)))
  if (!pauses.some(({ end }) => now < end + afterMs)) return false

  const due = Math.max(since, ...open.map((record) => expectedAt(record) ?? 0))
  const spans = pauses.flatMap((pause) => pause.spans)
  return timeOutside(spans, due, now) < Math.max(LOST_AFTER_MS, afterMs)
}

/**
 * Finds current handlers that missed the event because they were temporarily not deployed, as during a rollback.
 * Handlers that were first added after the event do not count.
 */
function findSkipped(
  { type, first }: SentEvent,
  handlerRecords: readonly HandlerRecord[],
  took: readonly Manifest[],
  current: readonly string[],
  versions: ConsumerHistory,
): readonly string[] {
  const rows = handlerRecords.flatMap(({ row }) => (row?.version === undefined ? [] : [row]))
  // Find when the consumer received the event. A redrive or replay (`round` above 0) overwrites the ledger row's
  // timestamps. In that case, use the earliest time at which the event can have been delivered.
  const takenAt = Math.min(...rows.map((row) => (row.round > 0 ? first : (row.since ?? row.changed))))

  const { handlers } = historyOf(versions).ofType(type)
  const wasKnown = (name: string): boolean => handlers.some((one) => one.name === name && one.from <= takenAt)
  const had = (name: string): boolean => handlerRecords.some((one) => one.name === name || isConsumerWide(one.name))
  const owed = subscribedHandlers(took, type)
  return took.length === 0 ? [] : current.filter((name) => !owed.includes(name) && !had(name) && wasKnown(name))
}

/**
 * Returns the handlers that subscribe to `type` in the current consumer version, or in any version that may have run
 * since `time`. Without `type`, returns all handlers of those versions.
 */
export function subscribersSince(versions: ConsumerHistory, time: number, type?: string): readonly string[] {
  const { handlers } = historyOf(versions).ofType(type)
  const recent = handlers.filter(({ until }) => until >= time).map(({ name }) => name)
  return [...new Set([...recent, ...nextHandlers(versions, type)])]
}

export type Identity = {
  readonly id: string
  readonly ownId?: string
  readonly source?: string
  readonly life?: number
}

/**
 * Whether a ledger row belongs to this event. The id alone is not enough. Another source may use the same id. And older
 * releases derived the id from the event's key, so it repeats when a key is reused.
 */
export function isSameEvent({ source, life }: Identity, row: Partial<Pick<LedgerRow, 'event' | 'round'>>): boolean {
  const isSameSource = source === undefined || (row.event?.source ?? source) === source
  return isSameSource && (life === undefined || (row.round ?? life) >= life)
}
