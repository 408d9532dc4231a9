import { omitUndefined } from '../../base/members.ts'
import { hasWritten, walkAllEffects } from '../find/effects.ts'
import type { ProgressOptions } from '../progress.ts'
import { stateNameInOutbox } from '../state-names.ts'
import type { StoredEvent } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import { addOne, createTally } from '../tally.ts'
import { undefinedIfEmpty } from '../unchecked.ts'
import type { FindProgress, HandlerProgress } from '../wiring/handler-progress.ts'
import type { Recipients } from '../wiring/recipients.ts'

/** The progress of an event's direct and indirect follow-up events. States have the names that `show` prints. */
export type EffectTotals = {
  /** The number of follow-up events counted. */
  readonly effects: number
  /** How many follow-up events are still unfinished in some handler, including unsent and dead ones. */
  readonly unfinished: number
  /** How many of the unfinished events are dead, in the outbox table or in a handler. */
  readonly dead: number
  /** Event counts by handler and state: `{ 'mail/send': { handled: 120, 'not started': 80 } }`. */
  readonly handlers: Readonly<Record<string, Readonly<Record<string, number>>>>
  /** Event counts by outbox state: `{ relayed: 150, scheduled: 50 }`. Expired rows are omitted. */
  readonly outbox: Readonly<Record<string, number>>
  /** Event counts by type. */
  readonly types: Readonly<Record<string, number>>
  /** The handlers that have written follow-up events and are not finished, so that the counts may still grow. */
  readonly writing?: readonly string[]
  /** Set if the counts are incomplete. Counting stops at 50,000 events, or when the signal aborts. */
  readonly more?: true
}

const MAX_COUNTED = 50_000

const FINAL: ReadonlySet<HandlerProgress['state']> = new Set(['handled', 'discarded', 'forgotten', 'moved', 'skipped'])
const UNSENT: ReadonlySet<string | undefined> = new Set(['scheduled', 'pending', 'dead'])

type TotalsOptions = ProgressOptions & { readonly recipients: Recipients; readonly findProgress: FindProgress }

/** Counts an event's follow-up events by state. Returns undefined if it has none. */
export async function readTotals(
  system: CheckedSystem,
  event: StoredEvent,
  { findProgress, ...counting }: TotalsOptions,
): Promise<EffectTotals | undefined> {
  const handlers = createTally()
  const outbox = new Map<string, number>()
  const types = new Map<string, number>()
  const writers = new Set<string>()
  const busy = new Set<string>()
  const counts = { unfinished: 0, dead: 0 }

  const progressOf = (one: StoredEvent): readonly HandlerProgress[] => {
    const progress = findProgress(one).handlers
    for (const { name } of one.ledgerEntries.filter(hasWritten)) writers.add(name)
    for (const { name, state } of progress) if (!FINAL.has(state) && state !== 'dead') busy.add(name)
    return progress
  }

  progressOf(event)
  const walk = { ...counting, system, withOwed: true, most: MAX_COUNTED }
  const { ids, isWhole } = await walkAllEffects(walk, event.ledgerEntries, (effects) =>
    effects.flatMap((effect) => {
      const progress = progressOf(effect)
      const where = effect.row && stateNameInOutbox(effect.row.summary)
      for (const { name, state } of progress) handlers.add(name, state)
      if (where !== undefined) addOne(outbox, where)
      addOne(types, effect.names.type)

      const isDead = where === 'dead' || progress.some(({ state }) => state === 'dead')
      // Decide from the handlers' states whether the event is unfinished, and use the outbox state only if no handler
      // is known. An unsent event that was discarded for all handlers will never run, so it counts as finished.
      const isOpen = progress.length === 0 ? UNSENT.has(where) : progress.some(({ state }) => !FINAL.has(state))
      if (isDead) counts.dead += 1
      if (isDead || isOpen) counts.unfinished += 1
      return effect.ledgerEntries
    }),
  )
  if (ids.size === 0) return undefined

  return {
    effects: ids.size,
    ...counts,
    handlers: handlers.counts(),
    outbox: Object.fromEntries(outbox),
    types: Object.fromEntries(types),
    ...omitUndefined({ writing: undefinedIfEmpty([...writers].filter((name) => busy.has(name)).sort()) }),
    ...(!isWhole && { more: true }),
  }
}
