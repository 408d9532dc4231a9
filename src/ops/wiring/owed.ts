import { omitUndefined } from '../../base/options.ts'
import type { LedgerEntry } from '../../ledger/ledger-entries.ts'
import { isDone } from '../../ledger/state.ts'
import { type Headway, headwayOf, headwayText, nameOfRow, reasonOf } from '../planned-waits.ts'
import type { NameInHandler } from '../state-names.ts'
import type { StoredEvent } from '../store/read-event.ts'
import { eventIn } from '../store/row-event.ts'
import { type CheckedSystem, covers } from '../system.ts'
import { ifAny } from '../unchecked.ts'
import { classifyDelivery, type HandlerRecord, isSameEvent, openHandlers, type Verdict } from './classify-delivery.ts'
import type { Doubt, OnDoubt } from './doubts.ts'
import {
  type EventFacts,
  type ExpectedDelivery,
  expectedDeliveries,
  NOT_SENT,
  ownLedgerEntries,
  type Subscriber,
} from './expected-deliveries.ts'
import { consumerPart } from './handler-names.ts'
import { type Recipients, readRecipients } from './recipients.ts'

/*
 * Says which handlers still have to run one event. `expected-deliveries.ts` finds its consumers and workers, and `classify-delivery.ts` decides for
 * each of them, as in `verify`. Unlike `verify`, this also covers events that are young, not sent yet, or for workers.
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

/** The `reason` of a handler that has not started because it is paused. Programs compare it, so it must not change. */
export const PAUSED = 'paused'
const SKIPPED = 'a version without this handler took the event'

/** Reads manifests, pauses and routes once, for any number of events. `onDoubt` gets what is not certain about one. */
export async function readProgress(system: CheckedSystem, onDoubt: OnDoubt = () => {}): Promise<FindProgress> {
  return progressAmong(system, await readRecipients(system), onDoubt)
}

/** The same for recipients that were read before. */
export function progressAmong(
  system: CheckedSystem,
  recipients: Recipients,
  onDoubt: OnDoubt = () => {},
): FindProgress {
  return (event, unread = new Set()) => {
    const { id, names, row } = event
    const content = row?.body === undefined ? undefined : eventIn(row.body)
    const ledgerEntries = event.ledgerEntries.filter((one) =>
      isSameEvent({ id, ...omitUndefined({ life: content?.life }) }, one.row ?? {}),
    )
    const { source = row?.summary.source ?? '', type = row?.summary.type ?? '' } = content ?? names ?? {}
    const facts: EventFacts = {
      system,
      recipients,
      onDoubt,
      row: row?.summary,
      sentTo: row?.sent?.to,
      source,
      type,
      ledgerEntries,
    }
    const ways = isStoppedByForget(event, content?.life) ? [] : expectedDeliveries(facts)
    const missing = ways
      .filter(({ subscriber }) => !unread.has(subscriber.ledgerTable))
      .flatMap((way) => missingHandlers(way, facts))
    return {
      handlers: byName([...ledgerEntries.map(progressOf), ...missing]),
      owedBy: byName([
        ...unfinished(ledgerEntries).map(progressOf),
        ...missing.filter(({ state }) => state === 'not started'),
      ]),
      ...omitUndefined({ skippedBy: ifAny(byName(missing.filter(({ state }) => state === 'skipped'))) }),
    }
  }
}

/** `life` is set for an event with a hashed id. A tombstone may then belong to an earlier event with the same id. */
function isStoppedByForget({ row, forgotten, isEnded }: StoredEvent, life: number | undefined): boolean {
  // Only a `forget` with `undelivered` stops a message that was sent.
  if (forgotten && !isEnded && row?.sent !== undefined) return false
  return row?.summary.forgotten !== undefined || (forgotten && life === undefined)
}

/** The ledger rows whose handlers will run the event again. */
function unfinished(ledgerEntries: readonly LedgerEntry[]): readonly LedgerEntry[] {
  const byConsumer = Map.groupBy(ledgerEntries, ({ ledger, name }) => `${ledger.tableName} ${consumerPart(name)}`)
  return [...byConsumer.values()].flatMap((own) => {
    const open = openHandlers([], own.map(handlerRecordOf))
    return own.filter(({ name }) => open.some((one) => one.name === name))
  })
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

function handlerRecordOf({ name, row, parts, redrivenAt }: LedgerEntry): HandlerRecord {
  return { name, row, hasLetter: parts > 0, sentAgainAt: redrivenAt }
}

function progressOf({ name, ledger, row, redrivenAt }: LedgerEntry): HandlerProgress {
  const withoutRow = redrivenAt === undefined ? 'unknown' : 'redriven'
  const state = row === undefined ? withoutRow : nameOfRow(row)
  const reason = row === undefined || isDone(row) || state === 'parked' ? undefined : reasonOf(row)
  return { name, ledgerTable: ledger.tableName, state, ...omitUndefined({ reason }), ...headwayOf(row) }
}

/** The handlers of one consumer or worker that have no ledger row of the event, and should have one. */
function missingHandlers({ subscriber, first }: ExpectedDelivery, facts: EventFacts): readonly HandlerProgress[] {
  const { system, type, row, onDoubt } = facts
  const now = system.clock.now()
  const traces = ownLedgerEntries(subscriber, facts).map(handlerRecordOf)
  // The next message meets the declared version, even if that has not run yet.
  const versions = { ...subscriber, current: subscriber.declared ?? subscriber.current }
  const verdict = classifyDelivery({ type, first, expires: Number.POSITIVE_INFINITY }, traces, versions, {
    now,
    afterMs: 0,
  })
  const doubt = doubtAbout(subscriber, verdict, traces)
  if (doubt !== undefined) onDoubt(doubt)
  // The row of a worker's event names the finished handlers, because it can outlive their ledger rows.
  const isMissing = (name: string): boolean => !traces.some((one) => one.name === name) && !row?.accepted.includes(name)
  const { ledgerTable, pauseEnds } = subscriber
  const isPaused = (name: string): boolean => pauseEnds.some((pause) => covers(pause.name, name) && now < pause.end)
  // While the event is still on its way, a version with that handler may get it.
  const skipped = verdict.handlers.length === 0 && first !== NOT_SENT ? (verdict.skipped ?? []) : []
  return [
    ...verdict.handlers.filter(isMissing).map(
      (name): HandlerProgress => ({
        name,
        ledgerTable,
        state: 'not started',
        ...(isPaused(name) && { reason: PAUSED }),
      }),
    ),
    ...skipped.map((name): HandlerProgress => ({ name, ledgerTable, state: 'skipped', reason: SKIPPED })),
  ]
}

function doubtAbout(subscriber: Subscriber, verdict: Verdict, traces: readonly HandlerRecord[]): Doubt | undefined {
  const { name: consumer, current, declared, hasUnknownTypes } = subscriber
  if (verdict.status === 'ignored') return { kind: 'sometimes-ignored', consumer }
  if (hasUnknownTypes && (traces.length === 0 || current === undefined)) return { kind: 'types-unknown', consumer }
  if (verdict.lacksManifest) return { kind: (declared ?? current) ? 'version-unknown' : 'no-manifest', consumer }
  // It gets a type that none of its declared handlers takes. Only a manifest can say whether it ignores or decodes it.
  if (current === undefined && traces.length + verdict.handlers.length === 0) return { kind: 'no-manifest', consumer }
  return undefined
}
