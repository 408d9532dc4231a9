import { OutboxError } from '../../base/errors.ts'
import { withHidden } from '../../base/hidden-members.ts'
import { omitUndefined } from '../../base/options.ts'
import { createPace, PER_SECOND } from '../pace.ts'
import { historyEntry } from '../row-summary.ts'
import { readTableSize } from '../store/dynamo-outbox-rows.ts'
import { type DeliveredRow, identityOf, type LeftReason } from '../store/row-event.ts'
import { estimateScan, type ScanEstimate } from '../store/scan.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { ifAny, type MaybeUnchecked, type Unchecked } from '../unchecked.ts'
import { checkReceiver, type MaybeWarned, typesOfHandler } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { filterWarnings } from './bypassed-filters.ts'
import { type Choose, chooseUndiscarded, type HandlerChoice } from './choose-handlers.ts'
import { beginReplay, endReplay, findFormerReplay, noteProgress, type ReplayRecord } from './dynamo-replay-record.ts'
import { findConsumer } from './find-consumer.ts'
import { chooseMissing, renameWarnings } from './find-missing.ts'
import { type MayHaveExpired, readLedgerRetention } from './ledger-retention.ts'
import { watchRetention } from './lowered-retention.ts'
import { otherRegionWarning, wasSentElsewhere } from './other-regions.ts'
import { type Relays, readRelays } from './read-relays.ts'
import { refuseHeld } from './refuse-held.ts'
import { checkReplay, formerNameOf, nameOf, type ReplayedEvent, type ReplayOptions } from './replay-options.ts'
import { callHandle, openQueue } from './replay-target.ts'
import { commandOf } from './unfinished.ts'
import { type Unmatched, watchMatches } from './unmatched.ts'
import { type Position, walkTable } from './walk-table.ts'

export type { ReplayedEvent, ReplayOptions }

export type ReplaySummary = MaybeUnchecked &
  MaybeWarned & {
    /** When the replay began, in epoch milliseconds. Absent in a dry run. */
    readonly round?: number
    /** Events that this call has sent. In a dry run: events that would be sent. */
    readonly replayed: number
    /**
     * How many replayed events the consumer will drop because no selected handler subscribes to their type. Based on
     * the subscriptions when the consumer last ran.
     */
    readonly notTaken?: number
    /**
     * How many replayed events a handler will process a second time. Includes events for which the ledger does not show
     * whether they were handled. A handler that increments a counter will count such events twice. Absent if there are
     * none.
     */
    readonly repeated?: number
    /**
     * The number of events for which a paginated handler resumes from its saved cursor, instead of starting at its
     * first page. Absent if there are none.
     */
    readonly resumed?: number
    /** @deprecated Use `round`. */
    readonly life?: number | undefined
    /** @deprecated Always 0. Events that an earlier run also sent are included in `replayed`. */
    readonly before?: number
    /** The number of selected events that were not sent. `leftBecause` gives the reasons. */
    readonly left: number
    /** The number of unsent events for each reason. Absent if `left` is 0. */
    readonly leftBecause?: Readonly<Partial<Record<LeftReason, number>>>
    /**
     * For each handler, the number of events that were skipped because an operator had discarded them. Absent if there
     * are none. An event that was skipped for one handler but sent to another also counts in `replayed`.
     */
    readonly discarded?: Readonly<Record<string, number>>
    /**
     * Values of `source`, `type` or `group` that matched no event, and are probably typos. Only the entries of a list
     * are checked, and strings such as `'a,b'` that look like a list. Absent if every value matched, or if this call
     * did not read all selected events.
     */
    readonly unmatched?: Unmatched
    /**
     * Only with `missing`: the number of events that were skipped because their ledger rows may have expired, so it is
     * unknown which handlers finished them.
     */
    readonly tooOld?: number
    /**
     * Only with `missing`: event types that were skipped because the handlers did not subscribe to them when they last
     * ran. Set `type` to send them anyway. Absent if there are none.
     */
    readonly otherTypes?: readonly string[]
    /**
     * Only with `missing`: set if events may be lost that this replay cannot resend. Either a redriven dead letter has
     * not run for 5 minutes, or outbox rows expired while the consumer had a backlog. See `warnings` for details.
     */
    readonly mayBeLost?: true
    /**
     * How many replayed events are older than the ledger's retention. The ledger no longer shows that they were
     * handled, so handlers write their follow-up events again, even without `withEvents`. Absent if there are none.
     */
    readonly mayRepeatEvents?: number
    /**
     * Whether the replay is complete. If false, it was stopped or some events are still pending: run it again to
     * resume. In a dry run, whether all selected events were read.
     */
    readonly whole: boolean
    /** When an earlier replay with the same options finished, in epoch milliseconds. If set, this call sent nothing. */
    readonly ended?: number
  }

/**
 * Resends delivered events to one consumer's queue. The listed handlers run again, even for events that they have
 * already finished. The events' outbox rows do not change, and other consumers receive nothing. Discarded events are
 * skipped.
 *
 * Each group is sent in order up to its newest event, so a handler that stores the latest state ends up with current
 * data. TTL deletes expired rows in any order, so an old row can outlive newer ones of its group. Such rows are
 * skipped, because they could overwrite newer data.
 *
 * Without `group`, the replay scans the whole table, provided that `onEstimate` approves the cost. It is safe to stop
 * at any time, and to run twice concurrently. Calling it with the same options resumes an interrupted replay. Once the
 * replay has finished, such a call does nothing for 30 days, unless `again` is set. With `missing`, each call starts
 * from the beginning, because the queue may have been purged again.
 *
 * Throws `INVALID_SETTING`, and `UNAVAILABLE` if the queue does not respond. Throws `INVALID_USE` if a scan is needed
 * and `onEstimate` is missing, or if a selected group is blocked by a dead letter. AWS SDK errors are passed through.
 */
export async function replay(
  system: OutboxSystem,
  options: ReplayOptions,
): Promise<ReplaySummary & { readonly before: number }> {
  const summary = await runReplay(system, options)
  return withHidden(summary, { life: summary.round, before: 0 })
}

async function runReplay(system: OutboxSystem, options: ReplayOptions): Promise<ReplaySummary> {
  const checked = checkSystem('replay', system)
  checkReplay(checked, options)
  const { handlers = [], handle, missing, onWarning } = options
  const unchecked: Unchecked = new Set()
  const consumer = handle ? undefined : await findConsumer(checked, options, unchecked)
  const warnings = consumer ? [...new Set(handlers)].flatMap((name) => checkReceiver([consumer], name, unchecked)) : []
  if (consumer && missing) warnings.push(...renameWarnings(consumer, options))
  const relays = consumer && (await readRelays(checked))
  if (consumer && relays) warnings.push(...filterWarnings(consumer, relays, options))
  for (const warning of warnings) onWarning?.(warning)
  if (!(await mayRead(checked, options)))
    return { replayed: 0, left: 0, whole: false, ...omitUndefined({ warnings: ifAny(warnings) }) }
  if (consumer && !missing) await refuseHeld(checked, consumer, options)
  const repair = consumer && missing ? await chooseMissing(checked, consumer, options, unchecked) : undefined
  const choose = repair?.choose ?? (consumer && chooseUndiscarded(checked, consumer, options, unchecked))
  const sending = { consumer, relays, choose, unchecked }
  const summary = await (options.dryRun ? sendAll : sendRecorded)(checked, options, sending)
  const doubts = repair?.doubts()
  warnings.push(...(summary.warnings ?? []), ...(doubts?.warnings ?? []))
  return { ...summary, ...omitUndefined({ warnings: ifAny(warnings) }), ...(doubts?.mayBeLost && { mayBeLost: true }) }
}

async function sendRecorded(system: CheckedSystem, options: ReplayOptions, sending: Sending): Promise<ReplaySummary> {
  const { missing, by, reason, again = false } = options
  const entry = historyEntry('replay', { by, reason, at: system.clock.now() })
  const name = missing ? `${nameOf(options)} ${system.clock.id()}` : nameOf(options)
  const formerName = formerNameOf(options)
  const former = formerName === undefined ? undefined : await findFormerReplay(system, formerName)
  const record = await beginReplay(system, { name, entry, again, command: commandOf(options) }, former)
  const { round, ended } = record
  if (ended !== undefined) return { round, replayed: 0, left: 0, whole: true, ended }
  const start = record.position
  if (countsFirst(options)) {
    const dry = { ...options, dryRun: true, onSent: () => {} }
    const { repeated = 0, warnings = [] } = await sendAll(system, dry, { ...sending, start })
    for (const warning of warnings) options.onWarning?.(warning)
    if (!options.signal?.aborted) options.onCounted?.(repeated)
  }
  const summary = await sendAll(system, options, { ...sending, record, start })
  if (summary.whole) await endReplay(system, record)
  return { ...summary, round }
}

function countsFirst({ onCounted, missing, handle }: ReplayOptions): boolean {
  return onCounted !== undefined && !missing && handle === undefined
}

const NEEDS_SCAN = 'A replay without `group` reads the whole table. Set `onEstimate`: it gets the price and can agree.'

async function mayRead(system: CheckedSystem, options: ReplayOptions): Promise<boolean> {
  if (options.group !== undefined) return true
  if (options.onEstimate === undefined) throw new OutboxError('INVALID_USE', NEEDS_SCAN)
  return options.onEstimate(estimateReplay(estimateScan(await readTableSize(system)), options))
}

/**
 * Estimates the read units if every row is selected. In addition to the scan, each row can cost a strongly consistent
 * read, reads of its ledger rows, and (except with `missing`) a query for later events of its group.
 */
function estimateReplay(scan: ScanEstimate, options: ReplayOptions): ScanEstimate {
  const { missing, handlers = [] } = options
  const readAgain = scan.rows + 2 * scan.readUnits
  const ledgerRows = handlers.length === 0 ? 0 : scan.rows * (handlers.length + 1)
  const onePass = scan.readUnits + readAgain + ledgerRows + (missing ? 0 : scan.rows)
  return { ...scan, readUnits: countsFirst(options) ? 2 * onePass : onePass }
}

type Sending = {
  /** The consumer to replay into. Undefined if the events go to the `handle` callback. */
  readonly consumer: WiredConsumer | undefined
  /** Undefined with `handle`, which needs them only after the last event. */
  readonly relays: Relays | undefined
  readonly choose: Choose | undefined
  readonly unchecked: Unchecked
  /** The stored record of this replay, with its id (`round`) and checkpoint. Absent in a dry run. */
  readonly record?: ReplayRecord
  readonly start?: Position | undefined
}

async function sendAll(system: CheckedSystem, options: ReplayOptions, sending: Sending): Promise<ReplaySummary> {
  const { consumer, relays, choose, unchecked, record, start } = sending
  const { perSecond = PER_SECOND.default, missing, withEvents, onSent } = options
  const stop = new AbortController()
  const signal = AbortSignal.any([stop.signal, options.signal ?? stop.signal])
  const pace = createPace(system.clock, record && perSecond, signal)
  const send = record && (consumer ? openQueue(system, consumer.queueUrl, record, options) : callHandle(options, stop))
  const isForgotten = consumer && !missing ? await readRetentionOrMinimum(consumer) : undefined
  const counts = { replayed: 0, left: 0, tooOld: 0, mayRepeatEvents: 0, notTaken: 0, repeated: 0, resumed: 0 }
  const leftBecause: Partial<Record<LeftReason, number>> = {}
  const otherTypes = new Set<string>()
  const discarded: Record<string, number> = {}
  const matches = watchMatches(options)
  const retention = watchRetention()
  let sentElsewhere = 0

  /**
   * Whether the handler may subscribe to this event type. If it does not, the consumer drops the replayed event. If the
   * operator set the `type` option, assume that it does: a subscription that was just deployed is not recorded in the
   * ledger yet.
   */
  const mayTake = (name: string, type: string): boolean =>
    options.type !== undefined || ((consumer && typesOfHandler(consumer, name))?.includes(type) ?? true)
  const leave = (reason: LeftReason): void => {
    counts.left += 1
    leftBecause[reason] = (leftBecause[reason] ?? 0) + 1
  }
  const sendRow = async (row: DeliveredRow, subscribers: HandlerChoice['subscribers']): Promise<boolean> => {
    await pace()
    if (signal.aborted) return false
    if (
      (await send?.(
        row,
        subscribers.map(({ name }) => name),
      )) === false
    )
      leave('refused')
    else {
      counts.replayed += 1
      const { id, type } = identityOf(row)
      const running = subscribers.filter(({ name }) => mayTake(name, type))
      const isOld = isForgotten?.(row.first) === true
      const repeats = ({ state, hasFinished }: HandlerChoice['subscribers'][number]): boolean =>
        hasFinished || state === 'unknown' || (state === 'none' && isOld)
      if (running.length === 0 && subscribers.length > 0) counts.notTaken += 1
      else retention.notice(row)
      if (consumer && relays && running.length > 0 && wasSentElsewhere(row, relays, consumer)) sentElsewhere += 1
      if (!missing && running.some(repeats)) counts.repeated += 1
      if (running.some(({ hasCursor }) => hasCursor)) counts.resumed += 1
      if (isOld && !withEvents && running.length > 0) counts.mayRepeatEvents += 1
      for (const { name, state } of running) onSent?.({ id, handler: name, state })
    }
    return true
  }
  const visit = async (row: DeliveredRow): Promise<boolean> => {
    if (choose === undefined) return sendRow(row, [])
    const choice = await choose(row)
    if (choice.subscribers.length > 0 && !(await sendRow(row, choice.subscribers))) return false
    for (const name of choice.discarded) discarded[name] = (discarded[name] ?? 0) + 1
    if (choice.because === 'too-old') counts.tooOld += 1
    else if (choice.because === 'other-type') otherTypes.add(identityOf(row).type)
    else if (choice.because !== undefined) leave(choice.because)
    return true
  }

  const whole = await walkTable(system, options, {
    stop,
    visit,
    leave,
    notice: matches.notice,
    start,
    ...(record && { save: (position) => noteProgress(system, record, position) }),
  })
  const { replayed, left, tooOld, mayRepeatEvents, notTaken, repeated, resumed } = counts
  const warnings = [
    sentElsewhere > 0 ? otherRegionWarning(sentElsewhere) : undefined,
    await retention.warning(async () => relays ?? readRelays(system), system.clock.now()),
  ]
  const details = omitUndefined({
    warnings: ifAny(warnings.filter((text) => text !== undefined)),
    resumed: resumed || undefined,
    leftBecause: left > 0 ? leftBecause : undefined,
    discarded: Object.keys(discarded).length > 0 ? discarded : undefined,
    unmatched: whole && record?.position === undefined ? matches.unmatched() : undefined,
    unchecked: ifAny(unchecked),
    tooOld: missing ? tooOld : undefined,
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
