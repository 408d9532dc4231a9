import { OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { isDone, isGivenUp, placeInHold, redrivenAt, wasHandled } from '../../ledger/format/state.ts'
import { identityOf } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { SkippedChecks } from '../unchecked.ts'
import { typesOfHandler, WHY_UNKNOWN } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { type ChooseHandlers, type HandlerChoice, subscriberOf } from './choose-handlers.ts'
import { readLedgerRetention } from './selection/ledger-retention.ts'
import { type HandlerRow, readHandlers, staysDiscarded } from './selection/read-handlers.ts'
import type { ReplayOptions } from './selection/replay-options.ts'
import { readHorizon } from './warnings/dynamo-horizon.ts'
import { watchLedgerAge } from './warnings/dynamo-ledger-age.ts'
import { formerNames } from './warnings/former-names.ts'
import { collectLossWarnings, type LossWarnings } from './warnings/loss-warnings.ts'

/**
 * Prepares `replay --missing`, and returns two functions:
 * - `choose` selects the handlers that have not finished an event. It skips the event as `too-old` if its ledger rows
 *   may have expired, or as `other-type` if no handler subscribes to its type.
 * - `doubts` is called after the replay, and returns warnings about lost events that could not be resent.
 *
 * Throws `INVALID_USE` if the ledger is empty.
 */
export async function chooseMissing(
  system: CheckedSystem,
  consumer: WiredConsumer,
  options: ReplayOptions,
  unchecked: SkippedChecks,
): Promise<{ readonly choose: ChooseHandlers; readonly doubts: () => LossWarnings }> {
  const isForgotten = await readLedgerRetention(consumer)
  if (isForgotten === undefined)
    throw new OutboxError(
      'INVALID_USE',
      `The ledger table ${consumer.ledgerTable} is empty, so it does not show which handlers have finished. Replay without --missing to run all of them, with --force unless they are \`replayable\`. Finished events then run again. A handler that is not idempotent, such as one that charges a card, applies its change twice. If the consumer had another ledger before, deploy it with that one instead.`,
    )

  const handlers = [...new Set(options.handlers)]
  const types = new Map(handlers.map((name) => [name, typesOfHandler(consumer, name)]))
  if (consumer.lastRun === undefined) {
    const aboutTypes = [...types.values()].includes(undefined)
      ? 'which types the handlers take, so all are sent, and whether one'
      : 'whether a handler'
    unchecked.add(`${aboutTypes} was renamed: ${WHY_UNKNOWN}`)
  }

  const formers = handlers.flatMap((name) => formerNames(consumer, name))
  const watch = collectLossWarnings(consumer, await readHorizon(system, consumer, options), unchecked)
  const ledgerAge = watchLedgerAge(consumer)

  const choose: ChooseHandlers = async (row) => {
    const { id, type } = identityOf(row)
    const subscribers = handlers.filter(
      (name) => options.type !== undefined || (types.get(name)?.includes(type) ?? true),
    )
    if (subscribers.length === 0) return { subscribers: [], discarded: [], because: 'other-type' }

    const read = await readHandlers(consumer.ledger, [...subscribers, ...formers.map(({ former }) => former)], row)
    const rows = read.slice(0, subscribers.length)
    const at = row.first
    const choice = decideMissing(rows, isForgotten(at))

    const handledBy = formers.filter(
      ({ name }, n) =>
        choice.subscribers.some((one) => one.name === name) && wasHandled(read[subscribers.length + n]?.own),
    )
    const redriven = rows.flatMap(({ own, row }) => (row && !isDone(own) && redrivenAt(row) !== undefined ? row : []))
    watch.notice({ id, type, at, rows, redriven, handledBy })
    if (choice.subscribers.length > 0) await ledgerAge.notice(at)
    return choice
  }

  const doubts = (): LossWarnings => {
    const { warnings, mayBeLost } = watch.doubts()
    return { warnings: [...ledgerAge.warnings(), ...warnings], mayBeLost }
  }

  return { choose, doubts }
}

function decideMissing(handlers: readonly HandlerRow[], isOld: boolean): HandlerChoice {
  const groups = Object.groupBy(handlers, (handler) => {
    const { own, row } = handler
    if (staysDiscarded(handler)) return 'discarded'
    if (isDone(own)) return 'done'
    if (isGivenUp(row) || placeInHold(row) !== undefined) return 'dead'
    return own === undefined && isOld ? 'too-old' : 'missing'
  })

  const { missing = [], discarded = [] } = groups
  const because =
    missing.length > 0 ? undefined : (['too-old', 'dead', 'discarded'] as const).find((why) => groups[why])
  return {
    subscribers: missing.map(subscriberOf),
    discarded: discarded.map(({ name }) => name),
    ...omitUndefined({ because }),
  }
}
