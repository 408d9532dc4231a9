import { OutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { checkOptions, checkRange, invalidSetting, readOptions, withInherited } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { checkBooleans } from '../check-booleans.ts'
import { PER_SECOND } from '../pace.ts'
import { warnBeforeRepair } from '../pause/in-flight.ts'
import type { ProgressOptions } from '../progress.ts'
import { auditFields } from '../row-summary.ts'
import { readTableSize } from '../store/dynamo-outbox-rows.ts'
import { estimateScan, type ScanConsent, type ScanEstimate } from '../store/scan.ts'
import { readQueueDepth } from '../store/sqs-queues.ts'
import { foreseeAttributeWarnings } from '../stored-messages/send-again.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { ifAllowed, undefinedIfEmpty } from '../unchecked.ts'
import type { WithWarnings } from '../wiring/handler-names.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { acceptLoss } from './accept.ts'
import {
  AFTER_SECONDS,
  type CheckOptions,
  createVerifyContext,
  handlerRecordsOf,
  type Loss,
  type VerifyContext,
} from './context.ts'
import { type EarlierLosses, openEarlierLosses } from './earlier-losses.ts'
import { addNote, addUnchecked, type Findings, findingsOf, MAX_EVENTS, type UnaccountedEvent } from './findings.ts'
import { CONCURRENT_READS } from './look-up.ts'
import { createOrderWatch } from './overtaken-groups.ts'
import { beginPass, continuePass, type PassCallbacks, type VerifyPass } from './pass.ts'
import { watchRecentEvents } from './recent-losses.ts'
import { eventOf, hasExpired, noLosses, type RecordedLosses, totalOf } from './recorded-losses.ts'
import { createOutcomes, createRepair, type RepairCounts } from './repair.ts'
import { repairTargetsOf } from './repair-targets.ts'

type Signed = {
  /** The operator's name, for the audit trail. 1–64 printable ASCII characters. */
  readonly by: string
  /** The reason for the action, for the audit trail. 1–128 bytes. */
  readonly reason?: string
}

export type VerifyOptions = ProgressOptions &
  ScanConsent &
  CheckOptions & {
    /**
     * Pass `{ by, reason }` to resend each unfinished event that the check finds, to the handlers that have yet to
     * finish it. This includes events that seem to be only waiting, because their messages may be lost too. Default:
     * nothing is sent.
     */
    readonly repair?: Signed
    /** Makes `repair` a dry run: nothing is sent, and the expected counts are returned in `planned`. Default: false. */
    readonly dryRun?: boolean
    /**
     * Pass `{ by, reason }`, both required, to record that you will not recover the possibly lost events. `verify` then
     * no longer reports them. They are not discarded, so an event that is in fact still queued will run. Default:
     * nothing is written.
     */
    readonly accept?: Signed
    /** Maximum events per second that `repair` sends, 1–1000. Default: 100. */
    readonly perSecond?: number
  }

const OPTIONS = {
  afterSeconds: true,
  except: true,
  repair: true,
  dryRun: true,
  accept: true,
  perSecond: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof VerifyOptions, true>
const SIGNED = { by: true, reason: true } satisfies Record<keyof Signed, true>

/** The result of `verify`. The repair counts are present only if you pass `repair`. */
export type VerifyResult = Findings &
  WithWarnings &
  Partial<RepairCounts> & {
    /** Only with `dryRun`: what the repair would do. */
    readonly planned?: RepairCounts
    /**
     * Only with `accept`: how many lost events this call has marked as accepted, and the first 1,000 of them. The
     * `accepted` count includes them.
     */
    readonly noted?: { readonly count: number; readonly events: readonly UnaccountedEvent[] }
  }

const NEEDS_SCAN = '`verify` reads the whole table. Set `onEstimate`: it gets the price and can agree.'

/**
 * Checks that the events sent to a consumer's queue have reached its handlers, and lists those that have not. If
 * `onEstimate` approves the cost, it scans the outbox table and looks up each event in the ledgers of the consumers it
 * was sent to. It also finds events that were sent again from the ledger, as in a redrive, and never arrived. It cannot
 * inspect queued messages, so a long backlog looks the same as a loss. With `verify: true` on the outbox, the result
 * includes the lost events that the daily check has recorded, even if their outbox rows have expired.
 *
 * Without `repair` or `accept`, it writes nothing. It is safe to stop at any time, and to run twice concurrently. A
 * repair can run an event after later events of its group, so use `dryRun` first and check `overtaken` in the result.
 *
 * Throws `INVALID_SETTING`, `INVALID_USE` without `onEstimate`, and `UNAVAILABLE` if a queue does not respond. AWS SDK
 * errors are passed through.
 *
 * @example
 * import { type OutboxSystem, verify } from 'dynamodb-outbox/ops'
 *
 * declare const system: OutboxSystem
 * const { ok } = await verify(system, { onEstimate: ({ readUnits }) => readUnits < 100_000 })
 * if (!ok) process.exitCode = 1
 */
export async function verify(outbox: OutboxSystem, given: VerifyOptions): Promise<VerifyResult> {
  const system = checkSystem('verify', outbox)
  const options = withInherited(given, OPTIONS)
  checkVerify(system, options)

  const { accept, onEstimate } = options
  const pass = beginPass(system.clock.now())
  const { tally } = pass
  if (system.outboxTable !== undefined) {
    if (onEstimate === undefined) throw new OutboxError('INVALID_USE', NEEDS_SCAN)
    if (!(await onEstimate(await estimateVerify(system)))) {
      addUnchecked(tally, 'all events: the scan of the table was declined')
      return findingsOf(tally)
    }
  }

  const opened = await createVerifyContext(system, options)
  const earlier = await openEarlierLosses(opened)
  const run = { check: { ...opened, ...omitUndefined({ wasLost: earlier?.wasLost }) }, pass, earlier, options }
  return accept === undefined ? findAndRepair(run) : acceptAll(run, accept)
}

type Run = {
  readonly check: VerifyContext
  readonly pass: VerifyPass
  readonly earlier: EarlierLosses | undefined
  readonly options: VerifyOptions
}

/**
 * Runs one full scan for lost events. The daily verifier may have recorded lost events that this scan cannot find, for
 * example because their outbox rows have expired. Those are added to the totals, and returned.
 */
async function findLosses({ check, pass, earlier, options }: Run, visit: PassCallbacks): Promise<RecordedLosses> {
  const { signal, onProgress } = options
  const { tally } = pass
  const onLosses = (losses: readonly Loss[]): unknown => {
    earlier?.note(losses)
    addKeys(tally.events, losses)
    return visit.onLosses?.(losses)
  }

  await continuePass(check, pass, { ...visit, ...omitUndefined({ signal, onProgress }), onLosses })
  if (!pass.whole) addUnchecked(tally, 'the rest of the table: the call was stopped')
  if (!pass.whole || earlier === undefined) return noLosses()

  const rest = await earlier.rest()
  const { now } = check.times()
  tally.checked += countGone(rest, now)
  tally.unaccounted += totalOf(rest)
  tally.events.push(...rest.listed.slice(0, MAX_EVENTS - tally.events.length).map((loss) => eventOf(loss, now)))
  for (const note of earlier.notes) addNote(tally, note)
  return rest
}

/** Adds their keys to the listed events. The verifier shares the scan, but not this step, so it stores no key. */
function addKeys(events: UnaccountedEvent[], losses: readonly Loss[]): void {
  for (const { found, key } of losses) {
    const at = events.indexOf(found)
    if (at >= 0 && key !== undefined && key !== found.id) events[at] = { ...found, key }
  }
}

function countGone({ listed, counted }: RecordedLosses, now: number): number {
  const isGone = (one: { readonly expires?: number }): boolean => hasExpired(one, now)
  return totalOf({ listed: listed.filter(isGone), counted: counted.filter(isGone) })
}

/**
 * Finds lost events, and resends them if `repair` is set. Either way, it reports the groups whose order a repair would
 * break.
 */
async function findAndRepair(run: Run): Promise<VerifyResult> {
  const { check, pass, options } = run
  const { repair, dryRun, perSecond = PER_SECOND.default, signal } = options
  const outcomes = createOutcomes()
  const order = createOrderWatch(check)
  const messages = new Map<Recipient, number>()
  const warnings = new Set<string>()
  const signed = repair && !dryRun && auditFields({ ...withInherited(repair, SIGNED), at: pass.began })
  const send = signed && createRepair(check, { act: signed, perSecond, signal, report: outcomes.add })

  const onLosses = async (losses: readonly Loss[]): Promise<void> => {
    for (const loss of losses) {
      const { handlers, isSent, isWhole } = repairTargetsOf(check, loss)
      if (isSent) order.noteLate(loss, handlers)
      if (isSent) messages.set(loss.recipient, (messages.get(loss.recipient) ?? 0) + 1)
      for (const { ledgerEntry } of repair ? handlerRecordsOf(handlers, loss.handlerRecords) : [])
        for (const warning of ledgerEntry ? foreseeAttributeWarnings(ledgerEntry) : []) warnings.add(warning)
      if (!send) outcomes.add(isWhole ? 'sent' : 'removed', loss)
    }
    if (send) await send(losses)
  }

  const isDefault = repair === undefined && options.afterSeconds === undefined
  const recent = isDefault ? await watchRecentEvents(check) : undefined
  const onRows: PassCallbacks['onRows'] = (images) => {
    order.noteRows(images)
    return recent?.noteRows(images)
  }

  const rest = await findLosses(run, { onLosses, onRows })
  for (const note of recent?.notes() ?? []) addNote(pass.tally, note)

  const gone = countGone(rest, check.times().now)
  outcomes.add('gone', { amount: gone })
  outcomes.add('unknown', { amount: totalOf(rest) - gone })
  if (gone > 0 && repair === undefined)
    addNote(pass.tally, `A repair cannot send ${gone} of these events, because the outbox table no longer has them.`)

  const findings = {
    ...findingsOf(pass.tally),
    ...omitUndefined({ overtaken: undefinedIfEmpty(await order.groups()) }),
  }
  if (repair === undefined)
    return { ...findings, ...omitUndefined({ warnings: undefinedIfEmpty(recent?.warnings() ?? []) }) }
  if (!dryRun) return { ...findings, ...outcomes.counts(), ...omitUndefined({ warnings: undefinedIfEmpty(warnings) }) }

  const crowded = await Promise.all(
    Array.from(messages, async ([{ name, queueUrl }, more]) => {
      const depth = await ifAllowed(readQueueDepth(check.system.sqs, queueUrl), '', new Set())
      return depth && warnBeforeRepair(name, depth, more)
    }),
  )
  return {
    ...findings,
    planned: outcomes.counts(),
    ...omitUndefined({ warnings: undefinedIfEmpty([...crowded.flatMap((one) => one ?? []), ...warnings]) }),
  }
}

async function acceptAll(run: Run, who: Signed): Promise<VerifyResult> {
  const { check, pass, earlier } = run
  const sign = () => auditFields({ ...withInherited(who, SIGNED), at: check.times().now })
  const onLosses = (losses: readonly Loss[]): Promise<void> =>
    forEachConcurrently(
      losses.filter(({ isExcused }) => !isExcused),
      CONCURRENT_READS,
      (loss) => acceptLoss(loss, sign()),
    )
  await findLosses(run, { onLosses })
  if (pass.whole) await earlier?.accept(sign())

  const { unaccounted: count, events, accepted } = pass.tally
  const findings = findingsOf({ ...pass.tally, unaccounted: 0, events: [], accepted: accepted + count })
  return { ...findings, noted: { count, events } }
}

/** Throws `INVALID_SETTING` for wrong options, before the first request. */
export function checkVerify({ consumers }: CheckedSystem, options: VerifyOptions): void {
  checkOptions('verify', options, OPTIONS)
  const { except = [], repair, accept, dryRun } = options
  checkBooleans(options, ['dryRun'])
  if (dryRun && repair === undefined)
    throw invalidSetting('dryRun', 'needs `repair`. Without `accept`, nothing is accepted')

  checkRange('afterSeconds', options.afterSeconds, AFTER_SECONDS)
  checkRange('perSecond', options.perSecond, PER_SECOND)
  const names = consumers.map(({ name }) => name)
  if (!Array.isArray(except) || except.some((name) => !names.includes(name)))
    throw invalidSetting('except', `must be a list of the system's consumers: ${names.join(', ') || 'none'}`)

  if (repair !== undefined && accept !== undefined)
    throw invalidSetting('accept', 'cannot be combined with `repair`. Repair first, and accept what is left')
  for (const [path, who] of Object.entries({ repair, accept })) {
    if (who === undefined) continue
    auditFields({ ...readOptions(path, who, SIGNED), at: 0 })
  }
  if (accept !== undefined && accept.reason === undefined)
    throw invalidSetting('accept.reason', 'must be set: say why you accept these events as they are')
}

/**
 * Estimates the read units of a `verify` run: the outbox table scan, plus half a unit per ledger row. It assumes that
 * every event goes to every handler. A consumer whose handlers are not listed in the configuration counts as one
 * handler.
 */
async function estimateVerify(system: CheckedSystem): Promise<ScanEstimate> {
  const scan = estimateScan(await readTableSize(system))
  const handlers = system.consumers.reduce((sum, { handlers }) => sum + (handlers?.length ?? 1), 0)
  return { ...scan, readUnits: scan.readUnits + Math.ceil((scan.rows * handlers) / 2) }
}
