import { omitUndefined } from '../../base/members.ts'
import { createPace, PER_SECOND } from '../pace.ts'
import { type DeliveredRow, identityOf } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import { type SkippedChecks, undefinedIfEmpty } from '../unchecked.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { ChooseHandlers, HandlerChoice } from './choose-handlers.ts'
import { runsElsewhere } from './choose-namesake.ts'
import { noteProgress, type ReplayRecord } from './dynamo-replay-record.ts'
import { createListing } from './listing.ts'
import { isLeftOut, type LeftOut, type ReplaySummary } from './replay-summary.ts'
import { createCallbackSender, createQueueSender } from './replay-target.ts'
import { type MayHaveExpired, readLedgerRetention } from './selection/ledger-retention.ts'
import type { ReplayOptions } from './selection/replay-options.ts'
import { type Position, type Walk, walkTable } from './walk-table.ts'
import { type FilterGaps, watchFilterGaps } from './warnings/filter-gaps.ts'
import { declaresEmits, writtenAgainWarning } from './warnings/follow-ups.ts'
import { watchRetention } from './warnings/lowered-retention.ts'
import { otherRegionWarning, wasSentElsewhere } from './warnings/other-regions.ts'
import { type Relays, readRelays } from './warnings/read-relays.ts'
import { watchMatches } from './warnings/unmatched.ts'

/**
 * How the CLI learns what its notices need. They stay out of the result, because a program may stop at any warning. A
 * replay that counts before it sends reports both passes.
 */
export type ReplayObserver = {
  /** Called before the replay reads its first event, also for an estimate. */
  readonly onStart: (consumer: WiredConsumer) => Promise<void>
  /** Called before an event is sent or counted, with the handlers that will run it, if all their states are known. */
  readonly onChosen: (handlers: HandlerChoice['subscribers']) => void
  /** Called after a pass that has read a source from start to end. */
  readonly onGaps: (gaps: FilterGaps) => void
  /** How many groups each warning about order names. Default: all. */
  readonly maxGroups?: number
}

export type SendContext = {
  /** The consumer to replay into. Undefined if the events go to the `handle` callback. */
  readonly consumer: WiredConsumer | undefined
  /** Undefined with `handle`, which needs them only after the last event. */
  readonly relays: Relays | undefined
  readonly choose: ChooseHandlers | undefined
  readonly unchecked: SkippedChecks
  /** The stored record of this replay, with its id (`round`) and checkpoint. Absent in a dry run. */
  readonly record?: ReplayRecord
  readonly start?: Position | undefined
  readonly observer: ReplayObserver | undefined
  /** Visits the rows. Default: those that the filters select. */
  readonly walk?: (system: CheckedSystem, options: ReplayOptions, walk: Walk) => Promise<boolean>
}

/** Sends each visited row to the chosen handlers, and counts what happened. Without `record`, it only counts. */
export async function sendAll(
  system: CheckedSystem,
  options: ReplayOptions,
  sending: SendContext,
): Promise<ReplaySummary> {
  const { consumer, relays, choose, unchecked, record, start, observer, walk = walkTable } = sending
  const { perSecond = PER_SECOND.default, missing, withEvents, onSent } = options
  const stop = new AbortController()
  const signal = AbortSignal.any([stop.signal, options.signal ?? stop.signal])
  const pace = createPace(system.clock, record && perSecond, signal)
  const send =
    record &&
    (consumer ? createQueueSender(system, consumer.queueUrl, record, options) : createCallbackSender(options, stop))
  const isForgotten = consumer && !missing ? await readRetentionOrMinimum(consumer) : undefined

  const counts = { replayed: 0, left: 0, tooOld: 0, mayRepeatEvents: 0, notTaken: 0, repeated: 0, resumed: 0 }
  const leftBecause: Partial<Record<LeftOut, number>> = {}
  const otherTypes = new Set<string>()
  const discarded: Record<string, number> = {}
  const matches = watchMatches(options)
  const listing = createListing(options)
  const isNamed = options.events !== undefined
  const retention = watchRetention(isNamed)
  let sentElsewhere = 0
  const writtenAgain = { known: 0, unknown: 0 }

  /**
   * Whether the handler may subscribe to this event type. If it does not, the consumer drops the replayed event. If the
   * operator set the `type` option, assume that it does: a subscription that was just deployed is not recorded in the
   * ledger yet.
   */
  const mayTake = (name: string, type: string): boolean => {
    if (consumer === undefined) return true
    if (options.type !== undefined) return !runsElsewhere(consumer, name, type)
    return typesOfHandler(consumer, name)?.includes(type) ?? true
  }
  const isTaken = (type: string): boolean => options.handlers?.some((name) => mayTake(name, type)) ?? true
  const filterGaps = observer && !isNamed && start === undefined ? watchFilterGaps(options, isTaken) : undefined

  const leave = (reason: LeftOut): void => {
    counts.left += 1
    leftBecause[reason] = (leftBecause[reason] ?? 0) + 1
  }

  /** A message has one round, so handlers with different rounds need a message each. `handle` has no subscribers. */
  const isAccepted = async (row: DeliveredRow, subscribers: HandlerChoice['subscribers']): Promise<boolean> => {
    for (const round of new Set(subscribers.length === 0 ? [undefined] : subscribers.map((one) => one.round))) {
      const handlers = subscribers.filter((one) => one.round === round).map(({ name }) => name)
      if ((await send?.(row, handlers, round)) === false) return false
    }
    return true
  }

  const sendRow = async (row: DeliveredRow, { subscribers }: HandlerChoice): Promise<boolean> => {
    const { id, type } = identityOf(row)
    const running = subscribers.filter(({ name }) => mayTake(name, type))
    const isOld = isForgotten?.(row.first) === true
    const isUnknown = running.some(({ state }) => state === 'unknown' || (state === 'none' && isOld))
    if (!isUnknown) observer?.onChosen(running)

    await pace()
    if (signal.aborted) return false

    const handlers = subscribers.map(({ name }) => name)
    if (!(await isAccepted(row, subscribers))) {
      leave('refused')
      listing.notSent(row, handlers, 'refused')
    } else {
      counts.replayed += 1
      if (running.length === 0 && subscribers.length > 0) counts.notTaken += 1
      else {
        retention.notice(row)
        listing.sent(
          row,
          running.map(({ name }) => name),
          running.some(({ name, followUps }) => followUps === 'none' && consumer && declaresEmits(consumer, name)),
        )
      }

      if (consumer && relays && running.length > 0 && wasSentElsewhere(row, relays, consumer)) sentElsewhere += 1
      if (!missing && (isUnknown || running.some(({ hasFinished }) => hasFinished))) counts.repeated += 1
      if (running.some(({ hasCursor }) => hasCursor)) counts.resumed += 1
      if (withEvents && running.some(({ followUps }) => followUps === 'written')) writtenAgain.known += 1
      else if (withEvents && (isUnknown || running.some(({ followUps }) => followUps === 'unknown')))
        writtenAgain.unknown += 1
      if (isOld && !withEvents && running.length > 0) counts.mayRepeatEvents += 1
      for (const { name, state } of running) onSent?.({ id, handler: name, state })
    }
    return true
  }

  const visit = async (row: DeliveredRow): Promise<boolean> => {
    if (choose === undefined) return sendRow(row, { subscribers: [], discarded: [] })

    const choice = await choose(row)
    if (choice.subscribers.length > 0 && !(await sendRow(row, choice))) return false

    for (const name of choice.discarded) discarded[name] = (discarded[name] ?? 0) + 1
    if (choice.because === 'too-old') counts.tooOld += 1
    else if (choice.because === 'other-type') otherTypes.add(identityOf(row).type)
    else if (choice.because !== undefined) leave(choice.because)

    const reasons = Map.groupBy(choice.passedOver ?? [], ({ because }) => because)
    for (const [because, handlers] of reasons)
      listing.notSent(
        row,
        handlers.map(({ name }) => name),
        because,
      )
    const reason = [...reasons.keys()].find(isLeftOut)
    if (reason !== undefined && choice.subscribers.length === 0) leave(reason)
    return true
  }

  const whole = await walk(system, options, {
    stop,
    visit,
    leave: (reason, image) => {
      leave(reason)
      listing.notDelivered(image, reason)
    },
    notice: matches.notice,
    onRead: filterGaps?.notice,
    start,
    ...(record && { save: (position) => noteProgress(system, record, position) }),
  })
  if (whole && filterGaps) observer?.onGaps(filterGaps.gaps())

  const { replayed, left, tooOld, mayRepeatEvents, notTaken, repeated, resumed } = counts
  const warnings = [
    writtenAgainWarning(writtenAgain),
    sentElsewhere > 0 ? otherRegionWarning(sentElsewhere, isNamed) : undefined,
    await retention.warning(async () => relays ?? readRelays(system), system.clock.now()),
  ]

  const details = omitUndefined({
    warnings: undefinedIfEmpty(warnings.filter((text) => text !== undefined)),
    resumed: resumed || undefined,
    leftBecause: left > 0 ? leftBecause : undefined,
    discarded: Object.keys(discarded).length > 0 ? discarded : undefined,
    events: listing.events(),
    unmatched: whole && !isNamed && record?.position === undefined ? matches.unmatched() : undefined,
    unchecked: undefinedIfEmpty(unchecked),
    tooOld: missing && !isNamed ? tooOld : undefined,
    otherTypes: otherTypes.size > 0 ? [...otherTypes].sort() : undefined,
    mayRepeatEvents: mayRepeatEvents || undefined,
    notTaken: notTaken || undefined,
    repeated: repeated || undefined,
  })
  return { replayed, left, ...details, whole }
}

/** Reads the ledger's retention. If the ledger is empty or unreadable, assumes the minimum retention of one day. */
async function readRetentionOrMinimum(consumer: WiredConsumer): Promise<MayHaveExpired> {
  const isForgotten = await readLedgerRetention(consumer).catch(() => undefined)
  return isForgotten ?? ((at) => at < consumer.ledger.clock.now() - MIN_RETENTION_MS)
}

/** The shortest ledger retention that `keepDays` allows: one day. */
const MIN_RETENTION_MS = 86_400_000
