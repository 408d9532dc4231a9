import { omitUndefined } from '../../base/options.ts'
import { hasWritten, walkAllEffects } from '../find/effects.ts'
import type { ProgressOptions } from '../progress.ts'
import { nameInOutbox } from '../state-names.ts'
import type { StoredEvent } from '../store/read-event.ts'
import type { CheckedSystem } from '../system.ts'
import { addOne, createTally } from '../tally.ts'
import { ifAny } from '../unchecked.ts'
import type { FindProgress, HandlerProgress } from '../wiring/owed.ts'
import type { Recipients } from '../wiring/recipients.ts'

/** How far the effects of an event are, and their effects in turn. States have the names that `show` prints. */
export type EffectTotals = {
  /** How many effects were counted. */
  readonly effects: number
  /** Those that a handler has neither handled nor closed, also if they are not sent yet, or dead. */
  readonly unfinished: number
  /** Those of them that are dead, in the outbox table or in a handler. */
  readonly dead: number
  /** By handler, and then by state: `{ 'mail/send': { handled: 120, 'not started': 80 } }`. */
  readonly handlers: Readonly<Record<string, Readonly<Record<string, number>>>>
  /** By their state in the outbox table: `{ relayed: 150, scheduled: 50 }`. Rows that have expired are left out. */
  readonly outbox: Readonly<Record<string, number>>
  /** By type. */
  readonly types: Readonly<Record<string, number>>
  /** Handlers that have written some of the effects, and have not finished. So the numbers can grow. */
  readonly writing?: readonly string[]
  /** There are more effects. It stops counting at 50,000, or when the signal aborts. */
  readonly more?: true
}

const MAX_COUNTED = 50_000

const FINAL: ReadonlySet<HandlerProgress['state']> = new Set(['handled', 'discarded', 'forgotten', 'moved', 'skipped'])
const UNSENT: ReadonlySet<string | undefined> = new Set(['scheduled', 'pending', 'dead'])

type Counting = ProgressOptions & { readonly recipients: Recipients; readonly findProgress: FindProgress }

/** Undefined if the event has no effects. */
export async function readTotals(
  system: CheckedSystem,
  event: StoredEvent,
  { findProgress, ...counting }: Counting,
): Promise<EffectTotals | undefined> {
  const handlers = createTally()
  const [outbox, types] = [new Map<string, number>(), new Map<string, number>()]
  const [writers, busy] = [new Set<string>(), new Set<string>()]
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
      const where = effect.row && nameInOutbox(effect.row.summary)
      for (const { name, state } of progress) handlers.add(name, state)
      if (where !== undefined) addOne(outbox, where)
      addOne(types, effect.names.type)
      const isDead = where === 'dead' || progress.some(({ state }) => state === 'dead')
      // An event whose handlers are all closed may still wait in the outbox table, but nothing will run.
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
    ...omitUndefined({ writing: ifAny([...writers].filter((name) => busy.has(name)).sort()) }),
    ...(!isWhole && { more: true }),
  }
}
