import { OutboxError } from '../../base/errors.ts'
import { withHidden } from '../../base/hidden-members.ts'
import { omitUndefined } from '../../base/options.ts'
import type { PendingRow } from '../../table/read-row.ts'
import { createPace, PER_SECOND } from '../pace.ts'
import { historyEntry } from '../row-summary.ts'
import { readTableSize } from '../store/dynamo-outbox-rows.ts'
import { firstDelivery, identityOf, type LeftReason } from '../store/row-event.ts'
import { estimateScan, type ScanEstimate } from '../store/scan.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { ifAny, type MaybeUnchecked, type Unchecked } from '../unchecked.ts'
import { checkReceiver, type MaybeWarned, typesOfHandler } from '../wiring/handler-names.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { type Choose, chooseUndiscarded, type HandlerChoice } from './choose-handlers.ts'
import { beginReplay, endReplay, findFormerReplay, noteProgress, type ReplayRecord } from './dynamo-replay-record.ts'
import { findConsumer } from './find-consumer.ts'
import { chooseMissing, renameWarnings } from './find-missing.ts'
import { type MayHaveExpired, readLedgerRetention } from './ledger-retention.ts'
import { refuseHeld } from './refuse-held.ts'
import { checkReplay, formerNameOf, nameOf, type ReplayedEvent, type ReplayOptions } from './replay-options.ts'
import { callHandle, openQueue } from './replay-target.ts'
import { commandOf } from './unfinished.ts'
import { type Unmatched, watchMatches } from './unmatched.ts'
import { type Position, walkTable } from './walk-table.ts'

export type { ReplayedEvent, ReplayOptions }

export type ReplaySummary = MaybeUnchecked &
  MaybeWarned & {
    /** When the replay began, in ms since 1970. Absent in a dry run. */
    readonly round?: number
    /** Events that this call has sent. In a dry run: events that would be sent. */
    readonly replayed: number
    /** Those of `replayed` whose types the handlers did not take when they last ran. The consumer drops them. */
    readonly notTaken?: number
    /**
     * Those of `replayed` that a handler commits again: it has finished them before, or the ledger cannot tell. A handler
     * that adds counts them twice. Absent if there are none.
     */
    readonly repeated?: number
    /** Those of `replayed` for which a handler goes on from its cursor, and not from the first page. Absent if there are none. */
    readonly resumed?: number
    /** @deprecated Use `round`. */
    readonly life?: number | undefined
    /** @deprecated Always 0: an event that an earlier run has sent too counts in `replayed`. */
    readonly before?: number
    /** Selected events that were not sent. */
    readonly left: number
    /** Why they were not sent, with the number for each reason. Absent if `left` is 0. */
    readonly leftBecause?: Readonly<Partial<Record<LeftReason, number>>>
    /**
     * For each handler, the events that it did not get because they were discarded for it. Absent if there are none. An
     * event that another handler got counts in `replayed` too.
     */
    readonly discarded?: Readonly<Record<string, number>>
    /**
     * Names in a list, and names with a comma, that no selected event has. Absent if there are none, and if this call did
     * not read the whole selection.
     */
    readonly unmatched?: Unmatched
    /**
     * Only with `missing`: events that were not sent, because the ledger may have forgotten which handlers have finished
     * them.
     */
    readonly tooOld?: number
    /**
     * Only with `missing`, and if there are some: types that were skipped, because the handlers did not take them when
     * they last ran. Set `type` to send them anyway.
     */
    readonly otherTypes?: readonly string[]
    /**
     * Only with `missing`: there are signs of lost events that it cannot send. These are redriven dead letters that have
     * not run for 5 minutes, and events whose rows have expired while the consumer was behind. `warnings` says which.
     */
    readonly mayBeLost?: true
    /**
     * Replayed events that are older than the ledger remembers, if there are some. Their handlers write their follow-up
     * events again, even without `withEvents`.
     */
    readonly mayRepeatEvents?: number
    /**
     * Whether nothing is left to do. If not, the replay was stopped, or events are pending: run it again to continue. In
     * a dry run: whether everything was read.
     */
    readonly whole: boolean
    /** When the same replay ended before, in ms. This call did nothing. */
    readonly ended?: number
  }

/**
 * Sends delivered events again to the queue of one consumer. There the named handlers run again, even if they have
 * finished these events before. No row changes, and other consumers get nothing. Events of a group come in order, and
 * the newest one comes last. So a handler that stores the latest state ends with the right one. For the same reason, a
 * group does not begin with events that are so old that later ones may be deleted. A discarded event stays discarded.
 *
 * Without `group`, it reads the whole table, if `onEstimate` agrees. You can stop it at any time, and run it twice at
 * the same time. The same options continue an interrupted replay. After its end they do nothing for 30 days, unless
 * `again` is set. With `missing`, each call starts from the beginning, because the queue may have been purged again.
 *
 * Throws `INVALID_SETTING`, `INVALID_USE` without `onEstimate` or for a held group, `UNAVAILABLE` if the queue does
 * not answer, and errors of the AWS SDK unchanged.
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
  for (const warning of warnings) onWarning?.(warning)
  if (!(await mayRead(checked, options)))
    return { replayed: 0, left: 0, whole: false, ...omitUndefined({ warnings: ifAny(warnings) }) }
  if (consumer && !missing) await refuseHeld(checked, consumer, options)
  const repair = consumer && missing ? await chooseMissing(checked, consumer, options, unchecked) : undefined
  const choose = repair?.choose ?? (consumer && chooseUndiscarded(checked, consumer, options, unchecked))
  const sending = { consumer, choose, unchecked }
  const summary = await (options.dryRun ? sendAll : sendRecorded)(checked, options, sending)
  const doubts = repair?.doubts()
  warnings.push(...(doubts?.warnings ?? []))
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
    const { repeated = 0 } = await sendAll(system, dry, { ...sending, start })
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
 * The price if every row is selected. Beside the scan, a row may be read again, consistently, and its ledger rows are
 * read. Then the end of its group is read. `missing` does not do that.
 */
function estimateReplay(scan: ScanEstimate, options: ReplayOptions): ScanEstimate {
  const { missing, handlers = [] } = options
  const readAgain = scan.rows + 2 * scan.readUnits
  const ledgerRows = handlers.length === 0 ? 0 : scan.rows * (handlers.length + 1)
  const onePass = scan.readUnits + readAgain + ledgerRows + (missing ? 0 : scan.rows)
  return { ...scan, readUnits: countsFirst(options) ? 2 * onePass : onePass }
}

type Sending = {
  /** Undefined if `handle` gets the events. */
  readonly consumer: WiredConsumer | undefined
  readonly choose: Choose | undefined
  readonly unchecked: Unchecked
  /** Absent in a dry run. */
  readonly record?: ReplayRecord
  readonly start?: Position | undefined
}

async function sendAll(system: CheckedSystem, options: ReplayOptions, sending: Sending): Promise<ReplaySummary> {
  const { consumer, choose, unchecked, record, start } = sending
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

  /** The consumer drops the others. A selected `type` may be one that the handler has only just gained. */
  const mayTake = (name: string, type: string): boolean =>
    options.type !== undefined || ((consumer && typesOfHandler(consumer, name))?.includes(type) ?? true)
  const leave = (reason: LeftReason): void => {
    counts.left += 1
    leftBecause[reason] = (leftBecause[reason] ?? 0) + 1
  }
  const sendRow = async (row: PendingRow, subscribers: HandlerChoice['subscribers']): Promise<boolean> => {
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
      const isOld = isForgotten?.(firstDelivery(row)) === true
      const repeats = ({ state, hasFinished }: HandlerChoice['subscribers'][number]): boolean =>
        hasFinished || state === 'unknown' || (state === 'none' && isOld)
      if (running.length === 0 && subscribers.length > 0) counts.notTaken += 1
      if (!missing && running.some(repeats)) counts.repeated += 1
      if (running.some(({ hasCursor }) => hasCursor)) counts.resumed += 1
      if (isOld && !withEvents && running.length > 0) counts.mayRepeatEvents += 1
      for (const { name, state } of running) onSent?.({ id, handler: name, state })
    }
    return true
  }
  const visit = async (row: PendingRow): Promise<boolean> => {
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
  const details = omitUndefined({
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

/** If the ledger is empty or cannot be read, it may have forgotten all events that are older than a day. */
async function readRetentionOrMinimum(consumer: WiredConsumer): Promise<MayHaveExpired> {
  const isForgotten = await readLedgerRetention(consumer).catch(() => undefined)
  return isForgotten ?? ((at) => at < consumer.ledger.clock.now() - MIN_RETENTION_MS)
}

/** The least `keepDays`. */
const MIN_RETENTION_MS = 86_400_000
