import { OutboxError } from '../../base/errors.ts'
import { checkOptions, inRange, invalidSetting, omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { PER_SECOND } from '../pace.ts'
import { warnBeforeRepair } from '../pause/in-flight.ts'
import type { ProgressOptions } from '../progress.ts'
import { signature } from '../row-summary.ts'
import { readTableSize } from '../store/dynamo-outbox-rows.ts'
import { estimateScan, type ScanConsent, type ScanEstimate } from '../store/scan.ts'
import { readQueueDepth } from '../store/sqs-queues.ts'
import { checkSwitches } from '../switches.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { ifAllowed, ifAny } from '../unchecked.ts'
import type { MaybeWarned } from '../wiring/handler-names.ts'
import type { Recipient } from '../wiring/recipients.ts'
import { acceptLoss } from './accept.ts'
import { AFTER_SECONDS, type Check, type CheckOptions, type Loss, openCheck } from './check.ts'
import { deployedFor } from './deployed.ts'
import { type EarlierLosses, openEarlierLosses } from './earlier-losses.ts'
import { addNote, addUnchecked, type Findings, findingsOf, MAX_EVENTS, type UnaccountedEvent } from './findings.ts'
import { eventOf, hasExpired, type KeptLosses, noLosses, totalOf } from './kept-losses.ts'
import { CONCURRENT_READS } from './look-up.ts'
import { createOrderWatch } from './overtaken-groups.ts'
import { beginPass, continuePass, type Pass, type Visit } from './pass.ts'
import { createOutcomes, createRepair, type RepairCounts } from './repair.ts'

type Signed = {
  /** Who does this. 1–64 printable ASCII characters. */
  readonly by: string
  /** Why. 1–128 bytes. */
  readonly reason?: string
}

export type VerifyOptions = ProgressOptions &
  ScanConsent &
  CheckOptions & {
    /**
     * Sends each event that was looked up and is still owed again, to the handlers that owe it: `{ by, reason }`. That
     * includes those in `waiting`. Default: nothing is sent.
     */
    readonly repair?: Signed
    /** With `repair`: sends nothing, and returns its numbers as `planned`. Default: false. */
    readonly dryRun?: boolean
    /**
     * Notes that each unaccounted event is accepted as it is: `{ by, reason }`, both required. It closes no row, so a
     * queued event still runs. Default: nothing is written.
     */
    readonly accept?: Signed
    /** Most events per second that `repair` sends, 1–1000. Default: 100. */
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

/** It has the numbers of a repair only with `repair`. */
export type VerifyResult = Findings &
  MaybeWarned &
  Partial<RepairCounts> & {
    /** Only with `dryRun`: what the repair would do. */
    readonly planned?: RepairCounts
    /** Only with `accept`: what this call has accepted, and the first 1,000 events. They count as `accepted`. */
    readonly noted?: { readonly count: number; readonly events: readonly UnaccountedEvent[] }
  }

const NEEDS_SCAN = '`verify` reads the whole table. Set `onEstimate`: it gets the price and can agree.'

/**
 * Checks whether each event has reached each handler that owes it, and names those that have not. It reads all rows that
 * the outbox table still keeps, if `onEstimate` agrees, and looks each up where the relay has sent it. It also finds
 * redriven and parked events whose message never came. It cannot see into a queue, so a long backlog looks the same as a loss.
 * With `verify: true` on the outbox, it includes the losses that the verifier has stored, also if their rows have expired.
 *
 * Without `repair` or `accept`, it writes nothing. You can stop it at any time, and run it twice at the same time. A
 * repair can run an event after later ones of its group: call it with `dryRun` first, and look at `overtaken`.
 *
 * Throws `INVALID_SETTING`, `INVALID_USE` without `onEstimate`, `UNAVAILABLE` if a queue does not answer, and errors of
 * the AWS SDK unchanged.
 */
export async function verify(outbox: OutboxSystem, options: VerifyOptions): Promise<VerifyResult> {
  const system = checkSystem('verify', outbox)
  checkVerify(system, options)
  const { accept, onEstimate } = options
  const pass = beginPass(system.clock.now())
  const { tally } = pass
  if (system.outboxTable !== undefined) {
    if (onEstimate === undefined) throw new OutboxError('INVALID_USE', NEEDS_SCAN)
    if (!(await onEstimate(await estimateVerify(system)))) {
      addUnchecked(tally, 'all events: `onEstimate` has not agreed to read the table')
      return findingsOf(tally)
    }
  }

  const opened = await openCheck(system, options)
  const earlier = await openEarlierLosses(opened)
  const run = { check: { ...opened, ...omitUndefined({ wasLost: earlier?.wasLost }) }, pass, earlier, options }
  return accept === undefined ? findAndRepair(run) : acceptAll(run, accept)
}

type Run = {
  readonly check: Check
  readonly pass: Pass
  readonly earlier: EarlierLosses | undefined
  readonly options: VerifyOptions
}

/** Makes one pass, and adds the stored losses that it has not found. Returns those. */
async function findLosses({ check, pass, earlier, options }: Run, visit: Visit): Promise<KeptLosses> {
  const { signal, onProgress } = options
  const { tally } = pass
  const onLosses = (losses: readonly Loss[]): unknown => {
    earlier?.note(losses)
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

function countGone({ listed, counted }: KeptLosses, now: number): number {
  const isGone = (one: { readonly expires?: number }): boolean => hasExpired(one, now)
  return totalOf({ listed: listed.filter(isGone), counted: counted.filter(isGone) })
}

/** Without `repair`, it only names the groups whose order one would change. */
async function findAndRepair(run: Run): Promise<VerifyResult> {
  const { check, pass, options } = run
  const { repair, dryRun, perSecond = PER_SECOND.default, signal } = options
  const [outcomes, order] = [createOutcomes(), createOrderWatch(check)]
  const messages = new Map<Recipient, number>()
  const signed = repair && !dryRun && signature({ ...repair, at: pass.began })
  const send = signed && createRepair(check, { act: signed, perSecond, signal, report: outcomes.add })
  const onLosses = async (losses: readonly Loss[]): Promise<void> => {
    for (const loss of losses) {
      const { handlers, isSent, isWhole } = deployedFor(check, loss)
      if (isSent) order.noteLate(loss, handlers)
      if (isSent) messages.set(loss.recipient, (messages.get(loss.recipient) ?? 0) + 1)
      if (!send) outcomes.add(isWhole ? 'sent' : 'removed', loss)
    }
    if (send) await send(losses)
  }
  const rest = await findLosses(run, { onLosses, onRows: order.noteRows })
  const gone = countGone(rest, check.times().now)
  outcomes.add('gone', { amount: gone })
  outcomes.add('unknown', { amount: totalOf(rest) - gone })
  if (gone > 0 && repair === undefined)
    addNote(pass.tally, `A repair cannot send ${gone} of these events, because the outbox table no longer has them.`)
  const findings = { ...findingsOf(pass.tally), ...omitUndefined({ overtaken: ifAny(await order.groups()) }) }
  if (repair === undefined) return findings
  if (!dryRun) return { ...findings, ...outcomes.counts() }
  const warnings = await Promise.all(
    Array.from(messages, async ([{ name, queueUrl }, more]) => {
      const depth = await ifAllowed(readQueueDepth(check.system.sqs, queueUrl), '', new Set())
      return depth && warnBeforeRepair(name, depth, more)
    }),
  )
  return {
    ...findings,
    planned: outcomes.counts(),
    ...omitUndefined({ warnings: ifAny(warnings.flatMap((one) => one ?? [])) }),
  }
}

async function acceptAll(run: Run, who: Signed): Promise<VerifyResult> {
  const { check, pass, earlier } = run
  const sign = () => signature({ ...who, at: check.times().now })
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
  checkSwitches(options, ['dryRun'])
  if (dryRun && repair === undefined)
    throw invalidSetting('dryRun', 'needs `repair`. Without `accept`, nothing is accepted')
  inRange('afterSeconds', options.afterSeconds, AFTER_SECONDS)
  inRange('perSecond', options.perSecond, PER_SECOND)
  const names = consumers.map(({ name }) => name)
  if (!Array.isArray(except) || except.some((name) => !names.includes(name)))
    throw invalidSetting('except', `must be a list of the system's consumers: ${names.join(', ') || 'none'}`)
  if (repair !== undefined && accept !== undefined)
    throw invalidSetting('accept', 'cannot be combined with `repair`. Repair first, and accept what is left')
  for (const [path, who] of Object.entries({ repair, accept })) {
    if (who === undefined) continue
    checkOptions(path, who, SIGNED)
    signature({ ...who, at: 0 })
  }
  if (accept !== undefined && accept.reason === undefined)
    throw invalidSetting('accept.reason', 'must be set: say why you accept these events as they are')
}

/** Beside the scan, half a unit for each ledger row, as if each row went to each handler that is declared, or to one. */
async function estimateVerify(system: CheckedSystem): Promise<ScanEstimate> {
  const scan = estimateScan(await readTableSize(system))
  const handlers = system.consumers.reduce((sum, { handlers }) => sum + (handlers?.length ?? 1), 0)
  return { ...scan, readUnits: scan.readUnits + Math.ceil((scan.rows * handlers) / 2) }
}
