import { omitUndefined } from '../../base/options.ts'
import { ifAny, type MaybeUnchecked } from '../unchecked.ts'
import type { UnknownReason } from '../wiring/recipients.ts'

/** An event that handlers of a consumer still owe. */
export type UnaccountedEvent = {
  readonly id: string
  /** Its `name` in the system's `consumers`. */
  readonly consumer: string
  /** As `consumer/handler`. Empty if no known version of the consumer has a handler for its type. */
  readonly handlers: readonly string[]
  /**
   * Only if its outbox row has expired: what the verifier has kept of it. `sentAt` is in ms since 1970. Key, group and data
   * are not kept, because `forget` could not reach them.
   */
  readonly expired?: { readonly source?: string; readonly type?: string; readonly sentAt?: number }
}

/** A FIFO group in which a repaired event can run after a later one. */
export type OvertakenGroup = {
  readonly consumer: string
  readonly source: string
  readonly group: string
  /** Those in `late`, and the handlers that take only the types of later events. They often write the same item. */
  readonly handlers: readonly string[]
  /** The handlers that get the repaired event. */
  readonly late?: readonly string[]
  /** When the repaired event was written, in ms since 1970. Absent if its outbox row has expired. */
  readonly from?: number
  /** The event behind which the repaired one has to wait: a later one in the queue, or the dead letter of a hold. */
  readonly blockedBy?: {
    readonly id: string
    readonly handler: string
    readonly state: 'waiting' | 'retrying' | 'dead'
  }
}

/** All numbers count deliveries: one event to one destination. */
export type Findings = MaybeUnchecked & {
  /** Nothing is unaccounted or unchecked. */
  readonly ok: boolean
  /** Deliveries to a consumer of the system, including those that are unaccounted, on the way or unknown. */
  readonly checked: number
  /**
   * A handler that owes the event has not handled it, and it is not discarded, forgotten, moved, dead or parked there. A
   * long backlog looks the same as a loss.
   */
  readonly unaccounted: number
  /** The first 1,000 of these. */
  readonly events: readonly UnaccountedEvent[]
  /** Those in `young`, and those that are paused, retrying or waiting on time, or behind such an event in a FIFO group. */
  readonly waiting: number
  /** Sent within `afterSeconds`, and not looked up. Absent if there are none. */
  readonly young?: number
  /** Cannot be followed. It also counts deliveries to other destinations. */
  readonly unknown: number
  /** For each current handler, the events that a version without it took, although it had run before. */
  readonly skipped: Readonly<Record<string, number>>
  /** The number for each reason. Absent if `unknown` is 0. */
  readonly unknownBecause?: Readonly<Partial<Record<UnknownReason, number>>>
  /** Would be unaccounted, but an operator has accepted that. Absent if there are none. */
  readonly accepted?: number
  /** Each group that has a later event than one that a repair sends. Absent if there are none. */
  readonly overtaken?: readonly OvertakenGroup[]
  /** Things to know that do not change `ok`, such as a handled type that no route sends. Absent if there are none. */
  readonly notes?: readonly string[]
}

/** The findings so far, as plain JSON. */
export type Tally = {
  checked: number
  unaccounted: number
  waiting: number
  /** Absent in a pass that an older version has begun. */
  young?: number
  accepted: number
  readonly events: UnaccountedEvent[]
  readonly unknown: Partial<Record<UnknownReason, number>>
  readonly skipped: Record<string, number>
  /** Always empty. After a rollback, the verifier of an older version needs it to go on. */
  readonly overtaken: never[]
  readonly unchecked: string[]
  readonly notes: string[]
}

export const MAX_EVENTS = 1000

export function emptyTally(): Tally {
  const lists = { events: [], overtaken: [], unchecked: [], notes: [] }
  return { checked: 0, unaccounted: 0, waiting: 0, accepted: 0, unknown: {}, skipped: {}, ...lists }
}

export function addUnaccounted(tally: Tally, event: UnaccountedEvent): void {
  tally.unaccounted += 1
  if (tally.events.length < MAX_EVENTS) tally.events.push(event)
}

export function addUnknown({ unknown }: Tally, why: UnknownReason): void {
  unknown[why] = (unknown[why] ?? 0) + 1
}

export function addUnchecked({ unchecked }: Tally, what: string): void {
  if (!unchecked.includes(what)) unchecked.push(what)
}

export function addNote({ notes }: Tally, note: string): void {
  if (!notes.includes(note)) notes.push(note)
}

export function findingsOf(tally: Tally): Findings {
  const { checked, unaccounted, waiting, young, accepted, events, skipped, unchecked } = tally
  const unknown = Object.values(tally.unknown).reduce((sum, some) => sum + some, 0)
  return {
    ok: unaccounted === 0 && unchecked.length === 0,
    checked,
    unaccounted,
    events: [...events],
    waiting,
    unknown,
    skipped: { ...skipped },
    ...omitUndefined({
      unknownBecause: unknown > 0 ? { ...tally.unknown } : undefined,
      accepted: accepted || undefined,
      young,
      notes: ifAny(tally.notes),
      unchecked: ifAny(unchecked),
    }),
  }
}
