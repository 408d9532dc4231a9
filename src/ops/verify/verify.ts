import { OutboxError } from '../../base/errors.ts'
import { checkOptions, given, inRange, invalidSetting } from '../../base/options.ts'
import { eachAtOnce } from '../../base/pool.ts'
import { PER_SECOND } from '../pace.ts'
import type { ProgressOptions } from '../progress.ts'
import { signature } from '../row-summary.ts'
import { readTableSize } from '../store/dynamo-outbox-rows.ts'
import { estimateScan, type ScanConsent, type ScanEstimate } from '../store/scan.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'
import { acceptLoss } from './accept.ts'
import { AFTER_SECONDS, type CheckOptions, type Loss, openCheck } from './check.ts'
import { openEarlierLosses } from './earlier-losses.ts'
import { addNote, addUnchecked, type Findings, findingsOf, MOST_EVENTS, type UnaccountedEvent } from './findings.ts'
import { eventOf, hasExpired, totalOf } from './kept-losses.ts'
import { READS_AT_ONCE } from './look-up.ts'
import { beginPass, continuePass } from './pass.ts'
import { createRepair, type UnrepairedReason } from './repair.ts'

type Signed = {
  /** Who does this. 1–64 printable ASCII characters. */
  readonly by: string
  /** Why. 1–128 bytes. */
  readonly reason?: string
}

export type VerifyOptions = ProgressOptions &
  ScanConsent &
  CheckOptions & {
    /** Sends each unaccounted event again, to the handlers that owe it: `{ by, reason }`. Default: nothing is sent. */
    readonly repair?: Signed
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
  accept: true,
  perSecond: true,
  onEstimate: true,
  signal: true,
  onProgress: true,
} satisfies Record<keyof VerifyOptions, true>
const SIGNED = { by: true, reason: true } satisfies Record<keyof Signed, true>

export type VerifyResult = Findings & {
  /** Only with `repair`: deliveries that were sent again. They are unaccounted until their handlers have run. */
  readonly repaired?: number
  /** Why others were not, with the number for each reason. Absent if there are none. */
  readonly unrepaired?: Readonly<Partial<Record<UnrepairedReason, number>>>
  /** Only with `accept`: what this call has accepted, and the first 1,000 events. They count as `accepted`. */
  readonly noted?: { readonly count: number; readonly events: readonly UnaccountedEvent[] }
}

const NEEDS_SCAN = '`verify` reads the whole table. Set `onEstimate`: it gets the price and can agree.'

/**
 * Checks whether each event has reached each handler that owes it, and names those that have not. It reads all rows that
 * the outbox table still keeps, if `onEstimate` agrees, and looks each up where the relay has sent it. It also finds
 * redriven and parked events whose message never came. It never asks SQS, so a long backlog looks the same as a loss.
 * With `verify: true` on the outbox, it includes the losses that the verifier has stored, also if their rows have expired.
 *
 * Without `repair` or `accept`, it writes nothing. You can stop it at any time, and run it twice at the same time. A
 * repair can run an event after later ones of its group: call it without `repair` first, and look at `overtaken`.
 *
 * Throws `INVALID_SETTING`, `INVALID_USE` without `onEstimate`, `UNAVAILABLE` if a queue does not answer, and errors of
 * the AWS SDK unchanged.
 */
export async function verify(outbox: OutboxSystem, options: VerifyOptions): Promise<VerifyResult> {
  const system = checkSystem('verify', outbox)
  checkVerify(system, options)
  const { repair, accept, perSecond = PER_SECOND.default, signal, onProgress, onEstimate } = options
  const pass = beginPass(system.clock.now())
  const { tally } = pass
  if (system.outboxTable !== undefined) {
    if (onEstimate === undefined) throw new OutboxError('INVALID_USE', NEEDS_SCAN)
    if (!(await onEstimate(await estimateVerify(system)))) {
      addUnchecked(tally, 'all events: `onEstimate` has not agreed to read the table')
      return findingsOf(tally)
    }
  }

  let repaired = 0
  const unrepaired: Partial<Record<UnrepairedReason, number>> = {}
  const report = (outcome: 'sent' | UnrepairedReason): void => {
    if (outcome === 'sent') repaired += 1
    else unrepaired[outcome] = (unrepaired[outcome] ?? 0) + 1
  }
  const noted = { count: 0, events: [] as UnaccountedEvent[] }
  const acceptAll = (who: Signed) => (losses: readonly Loss[]) =>
    eachAtOnce(losses, READS_AT_ONCE, async (loss) => {
      await acceptLoss(loss, signature({ ...who, at: system.clock.now() }))
      noted.count += 1
      if (noted.events.length < MOST_EVENTS) noted.events.push(loss.found)
    })
  const act = repair
    ? createRepair(system, { act: signature({ ...repair, at: pass.began }), perSecond, signal, report })
    : accept && acceptAll(accept)

  const check = await openCheck(system, options)
  const earlier = await openEarlierLosses(check)
  const onLosses = (losses: readonly Loss[]): unknown => {
    earlier?.note(losses)
    return act?.(losses)
  }
  await continuePass(check, pass, given({ signal, onProgress, onLosses }))
  if (!pass.whole) addUnchecked(tally, 'the rest of the table: the call was stopped')
  else if (earlier !== undefined) {
    const rest = await earlier.rest()
    const isGone = (one: { readonly expires?: number }): boolean => hasExpired(one, system.clock.now())
    const gone = totalOf({ listed: rest.listed.filter(isGone), counted: rest.counted.filter(isGone) })
    const events = rest.listed.map(eventOf)
    tally.checked += gone
    tally.unaccounted += totalOf(rest)
    tally.events.push(...events.slice(0, MOST_EVENTS - tally.events.length))
    for (const note of earlier.notes) addNote(tally, note)
    if (gone > 0 && !repair && !accept)
      addNote(tally, `A repair cannot send ${gone} of these events, because the outbox table no longer has them.`)
    if (repair && gone > 0) unrepaired.gone = (unrepaired.gone ?? 0) + gone
    if (accept) {
      await earlier.accept(signature({ ...accept, at: system.clock.now() }))
      noted.count += totalOf(rest)
      noted.events.push(...events.slice(0, MOST_EVENTS - noted.events.length))
    }
  }
  if (accept === undefined)
    return {
      ...findingsOf(tally),
      ...given({
        repaired: repair && repaired,
        unrepaired: Object.keys(unrepaired).length > 0 ? unrepaired : undefined,
      }),
    }
  const accepted = tally.accepted + noted.count
  return { ...findingsOf({ ...tally, unaccounted: 0, events: [], overtaken: [], accepted }), noted }
}

/** Throws `INVALID_SETTING` for wrong options, before the first request. */
export function checkVerify({ consumers }: CheckedSystem, options: VerifyOptions): void {
  checkOptions('verify', options, OPTIONS)
  const { except = [], repair, accept } = options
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
