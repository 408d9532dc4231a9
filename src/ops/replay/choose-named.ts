import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isActive, isDone, isGivenUp, placeInHold, stateOf } from '../../ledger/format/state.ts'
import { roundFrom } from '../../old-formats/hashed-id.ts'
import { anyOf } from '../one-or-many.ts'
import { type DeliveredRow, eventIn, identityOf } from '../store/row-event.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { type ChooseHandlers, subscriberOf } from './choose-handlers.ts'
import type { NotSent } from './replay-summary.ts'
import { type HandlerRow, readHandlers } from './selection/read-handlers.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/**
 * The round of every replay of named events, except with `again`. It is above any count of redrives, and below the
 * round of any other replay, which is a time. So the consumer runs an event once, however many lists name it, and even
 * if they are all still queued. Stored in the ledger: never change it.
 */
export const NAMED_ROUND = 100_000

/** An event that a handler gets, with the handler's ledger row. */
export type ChosenDelivery = HandlerRow & { readonly event: DeliveredRow; readonly wasReplayed: boolean }

type ChooseOptions = {
  /** With `again`: the round of this replay, if it has begun. */
  readonly round?: number | undefined
  /** With `missing`: picks the handlers that have not finished the event. */
  readonly chooseMissing?: ChooseHandlers | undefined
  readonly notice?: (chosen: ChosenDelivery) => void
}

/** Returns a function that picks the handlers for a named event, and tells why the other handlers do not get it. */
export function chooseNamed(
  consumer: WiredConsumer,
  options: ReplayOptions,
  { round, chooseMissing, notice }: ChooseOptions,
): ChooseHandlers {
  const { again, withDiscarded } = options
  const handlers = [...new Set(options.handlers)]
  const takes = (name: string, type: string): boolean =>
    options.type !== undefined || (typesOfHandler(consumer, name)?.includes(type) ?? true)

  return async (event) => {
    const { type } = identityOf(event)
    const subscribed = handlers.filter((name) => takes(name, type))
    if (subscribed.length === 0 || !anyOf(options.type, (name) => name === type)) {
      const because = subscribed.length === 0 ? 'other-type' : 'not-selected'
      return { subscribers: [], discarded: [], passedOver: handlers.map((name) => ({ name, because })) }
    }

    const rows = await readHandlers(consumer.ledger, subscribed, event)
    const missing = (await chooseMissing?.(event))?.subscribers.map(({ name }) => name)
    const namedRound = roundFrom(eventIn(event.body)?.life, NAMED_ROUND)
    const hasReached = (own: LedgerRow | undefined, least = Infinity): boolean => (own?.round ?? 0) >= least

    const whyNot = ({ name, own, row }: HandlerRow): NotSent | undefined => {
      const state = stateOf(row)
      if (missing?.includes(name)) return undefined
      if (state === 'forgotten') return state
      if (state === 'discarded') return withDiscarded ? undefined : state
      if (isGivenUp(row) || placeInHold(row) !== undefined) return 'dead'
      if (missing !== undefined) return isDone(own) ? 'finished' : 'too-old'

      const hasStarted = hasReached(own, again ? round : namedRound)
      if (!isActive(own)) return hasStarted ? 'replayed' : undefined
      // The queued message of an unfinished event would finish it, and ours would run it again. Within one round ours
      // is only a duplicate, which helps if the other one was purged.
      return hasStarted && state !== 'retrying' ? undefined : 'retrying'
    }

    const decided = rows.map((one) => ({ ...one, because: whyNot(one) }))
    const chosen = decided.filter(({ because }) => because === undefined)
    for (const one of chosen)
      notice?.({ ...one, event, wasReplayed: isDone(one.own) && hasReached(one.own, namedRound) })

    // A discard can raise the row's round, in order to stop messages that are still queued.
    const roundOf = ({ own }: HandlerRow): number => {
      const wanted = again && round ? round : NAMED_ROUND
      const afterDiscard = own && stateOf(own) === 'discarded' ? own.round + 1 : 0
      return Math.max(wanted, afterDiscard)
    }
    const passedOver = decided.flatMap(({ name, because }) => (because === undefined ? [] : { name, because }))
    return {
      subscribers: chosen.map((one) => ({ ...subscriberOf(one), round: roundOf(one) })),
      discarded: passedOver.filter(({ because }) => because === 'discarded').map(({ name }) => name),
      passedOver,
    }
  }
}
