import { roundFrom } from '../../event/hashed-id.ts'
import { isActive, isDone, isGivenUp, isSkipped, placeInHold, stateOf } from '../../ledger/format/state.ts'
import { anyOf } from '../one-or-many.ts'
import { type HandlerRow, readHandlers } from '../store/read-handlers.ts'
import { type DeliveredRow, eventIn, identityOf } from '../store/row-event.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { type ChooseHandlers, type HandlerChoice, subscriberOf } from './choose-handlers.ts'
import { isKept, type KeptReason, type NotSent } from './replay-summary.ts'
import { aboveClosed, NAMED_ROUND } from './rounds.ts'
import type { ReplayOptions } from './selection/replay-options.ts'

/*
 * Which handlers get an event that the operator has named for a replay? For each handler, the first rule that applies
 * decides. A handler *has started* the replay if its ledger row has reached the round that this replay sends.
 *
 *   1. The handler or the option `type` does not take the event's type.   other-type, not-selected
 *   2. With `missing`: `chooseMissing` picks the handler.                 send
 *   3. The event was erased with `forget`.                                forgotten
 *   4. It was discarded.                                                  discarded, or send with `withDiscarded`
 *   5. It is a dead letter, or is parked behind one.                      dead
 *   6. With `missing`: every other event.                                 finished, too-old, or why it is kept
 *   7. The handler is still working on it.                                retrying, with one exception (see below)
 *   8. The handler has started the replay, and has not skipped it.        replayed
 *   9. Otherwise.                                                         send
 */

/** An event that a handler gets, with the handler's ledger row. `wasReplayed`: some replay has run it before. */
export type ChosenDelivery = HandlerRow & { readonly event: DeliveredRow; readonly wasReplayed: boolean }

type ChooseOptions = {
  /** The round in the replay's record, if it has begun. It replaces `NAMED_ROUND` only with `again`. */
  readonly round?: number | undefined
  /** With `missing`: picks the handlers that have not finished the event, unless it is dead, discarded or too old. */
  readonly chooseMissing?: ChooseHandlers | undefined
  /** Called for each handler that gets the event. */
  readonly notice?: (chosen: ChosenDelivery) => void
}

/** What rules 2 to 9 need besides the handler's ledger rows. */
type Facts = {
  /** The handlers that `chooseMissing` has picked. Undefined without `missing`. */
  readonly missing: readonly string[] | undefined
  /** Why `chooseMissing` has kept the event, if it has. */
  readonly kept: KeptReason | undefined
  readonly withDiscarded: boolean | undefined
  /** This replay's round as the ledger stores it. Undefined if it is not chosen yet, so no handler has started it. */
  readonly replayRound: number | undefined
}

/** Returns a function that picks the handlers for a named event, and tells why the other handlers do not get it. */
export function chooseNamed(
  consumer: WiredConsumer,
  options: ReplayOptions,
  { round, chooseMissing, notice }: ChooseOptions,
): ChooseHandlers {
  const { again, withDiscarded } = options
  const handlers = [...new Set(options.handlers)]
  const roundToSend = again && round ? round : NAMED_ROUND

  return async (event) => {
    const { type } = identityOf(event)
    // The option `type` overrides the recorded subscriptions, which may be outdated.
    const subscribed = options.type === undefined ? handlers.filter((name) => mayTake(consumer, name, type)) : handlers
    if (subscribed.length === 0) return passOverAll(handlers, 'other-type')
    if (!anyOf(options.type, (selected) => selected === type)) return passOverAll(handlers, 'not-selected')

    const rows = await readHandlers(consumer.ledger, subscribed, event)
    const choice = await chooseMissing?.(event)
    const missing = choice?.subscribers.map(({ name }) => name)
    const kept = isKept(choice?.because) ? choice.because : undefined
    // For an event with a hashed id, the ledger adds the event's creation time to `NAMED_ROUND`.
    const storedNamedRound = roundFrom(eventIn(event.body)?.life, NAMED_ROUND)
    const facts: Facts = { missing, kept, withDiscarded, replayRound: again ? round : storedNamedRound }

    const subscribers: HandlerChoice['subscribers'][number][] = []
    const passedOver: { readonly name: string; readonly because: NotSent }[] = []
    for (const handler of rows) {
      const decision = decide(handler, facts)
      if (decision === 'send') {
        notice?.({ ...handler, event, wasReplayed: isDone(handler.own) && hasReached(handler, storedNamedRound) })
        const asMissing = choice?.subscribers.find(({ name }) => name === handler.name)
        subscribers.push(asMissing ?? { ...subscriberOf(handler), round: aboveClosed(handler, roundToSend) })
      } else passedOver.push({ name: handler.name, because: decision })
    }

    const discarded = passedOver.filter(({ because }) => because === 'discarded').map(({ name }) => name)
    return { subscribers, discarded, passedOver }
  }
}

/**
 * Rules 2 to 9. `own` is the handler's own ledger row. `row` is the same, but falls back to the consumer's row for a
 * message that reached no handler. An erasure, discard or dead letter in that row applies to all handlers.
 */
function decide(handler: HandlerRow, { missing, kept, withDiscarded, replayRound }: Facts): 'send' | NotSent {
  const { name, own, row } = handler
  if (missing?.includes(name)) return 'send'
  if (stateOf(row) === 'forgotten') return 'forgotten'
  if (stateOf(row) === 'discarded' && !withDiscarded) return 'discarded'
  if (stateOf(row) === 'discarded') return missing === undefined ? 'send' : (kept ?? 'finished')
  if (isGivenUp(row) || placeInHold(row) !== undefined) return 'dead'
  if (missing !== undefined) return isDone(own) && !isSkipped(own) ? 'finished' : (kept ?? 'too-old')

  if (isSkipped(own)) return 'send'

  const hasStarted = replayRound !== undefined && hasReached(handler, replayRound)
  if (isActive(own)) {
    // The event's queued message would finish it, and ours would then run it again. The exception: if the handler is
    // running or waiting in this replay's round, ours is only a duplicate, which helps if the other one was purged.
    return hasStarted && stateOf(own) !== 'retrying' ? 'send' : 'retrying'
  }
  return hasStarted ? 'replayed' : 'send'
}

/** Whether the handler subscribes to the type. Also true if its types are unknown. */
function mayTake(consumer: WiredConsumer, handler: string, type: string): boolean {
  return typesOfHandler(consumer, handler)?.includes(type) ?? true
}

function passOverAll(handlers: readonly string[], because: NotSent): HandlerChoice {
  return { subscribers: [], discarded: [], passedOver: handlers.map((name) => ({ name, because })) }
}

function hasReached({ own }: HandlerRow, round: number): boolean {
  return (own?.round ?? 0) >= round
}
