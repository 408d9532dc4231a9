import { VERIFIER } from '../../deployment/deployed-settings.ts'
import { checkSystem, type OutboxSystem } from '../system.ts'
import { createVerifyContext, type VerifyContext } from './context.ts'
import {
  readVerifierState,
  readWholeState,
  type StoredState,
  type VerifierState,
  writeVerifierState,
} from './dynamo-verifier-state.ts'
import { findingsOf, MAX_EVENTS } from './findings.ts'
import { countLookedUp } from './format-findings.ts'
import { beginPass, continuePass } from './pass.ts'
import {
  collectLosses,
  hasExpired,
  mergeLosses,
  noLosses,
  type RecordedLosses,
  recheckLosses,
  totalOf,
} from './recorded-losses.ts'

export type VerifierRun = {
  /**
   * The invocation's deadline, in epoch milliseconds. After it, the verifier finishes its current step and stops.
   */
  readonly until: number
  /**
   * The queues that the outbox sends to directly. If IAM denies access to a consumer's ledger, the verifier reports
   * that only for these queues.
   */
  readonly queueUrls: readonly string[]
}

export type VerifierReport = {
  readonly unaccounted: number
  readonly unchecked: readonly string[]
  /** How many outbox rows and ledger GSI items the current scan has read. Absent if no scan is in progress. */
  readonly seen?: number | undefined
  /** True if the verifier has not completed a run for two days. */
  readonly isLate: boolean
}

const DAY_MS = 86_400_000
/** Interval between checkpoints, and so the most work that a crash can lose. */
const STORE_EVERY_MS = 60_000

/**
 * Runs one invocation of the verifier. It rechecks the lost events that it has recorded, and then starts or resumes the
 * daily scan. Its state is saved with optimistic locking. If two invocations overlap, one of them stops, so no row is
 * counted twice.
 *
 * On an AWS SDK error, it saves its checkpoint and rethrows.
 */
export async function runVerifier(outbox: OutboxSystem, { until, queueUrls }: VerifierRun): Promise<VerifierReport> {
  const system = checkSystem('runVerifier', outbox)
  const { clock } = system
  const read = (await readWholeState(system)) ?? { state: { since: clock.now(), losses: noLosses() }, revision: 0 }

  // Warn about a ledger that IAM denies access to only if the outbox sends directly to that consumer's queue. The list
  // of consumers comes from SSM and covers the whole account. A consumer behind an event bus may belong to another
  // team, which has granted no access.
  const opened = await createVerifyContext(system, {}, ({ queueUrl }) => queueUrls.includes(queueUrl))
  const check = { ...opened, until }

  const state = await review(check, read.state)
  const isSame = JSON.stringify(state) === JSON.stringify(read.state)
  let stored = isSame ? read : await writeVerifierState(system, read, state)

  while (stored?.state.running !== undefined && clock.now() < until)
    stored = await advance(check, stored, stored.state.running, Math.min(until, clock.now() + STORE_EVERY_MS))

  const latest = stored ?? (await readVerifierState(system)) ?? read
  return reportOf(latest.state, clock.now())
}

export function isLate({ since, last }: VerifierState, now: number): boolean {
  return now - (last?.ended ?? since) >= VERIFIER.lateDays * DAY_MS
}

function reportOf(state: VerifierState, now: number): VerifierReport {
  const { losses, last, running } = state
  const unchecked = last?.unchecked ?? []
  return { unaccounted: totalOf(losses), unchecked, seen: running?.pass.seen, isLate: isLate(state, now) }
}

/** Removes resolved losses from the verifier's state, and starts a new scan if one is due. */
async function review(check: VerifyContext, state: VerifierState): Promise<VerifierState> {
  const { losses, last } = state
  const { now } = check.times()
  const isNewDay = last === undefined || now - last.began >= DAY_MS
  // Recheck all recorded lost events once a day. On other invocations, stop once 1,000 are confirmed as still lost. The
  // alarm for lost events then stays on, whatever the rest would show.
  const { open: listed } = await recheckLosses(
    check,
    losses.listed,
    isNewDay && !state.running ? undefined : MAX_EVENTS,
  )

  // Besides the daily scan, start a scan in two cases:
  // - Some lost events were resolved, which suggests a repair. Others were only counted, without ids to recheck, so
  //   only a scan can show that they are resolved too.
  // - The last scan skipped checks, and the consumers or IAM permissions have changed since.
  const wasRepaired = listed.length < losses.listed.length && losses.counted.some((some) => !hasExpired(some, now))
  const seesMore = last !== undefined && last.unchecked.length > 0 && last.sight !== accessFingerprint(check)
  const isDue = isNewDay || wasRepaired || seesMore

  const running = state.running ?? (isDue ? { pass: beginPass(now), found: noLosses() } : undefined)
  return { ...state, losses: { ...losses, listed }, running }
}

function accessFingerprint({ recipients }: VerifyContext): string {
  return recipients.all
    .map(({ name, unknown, manifests }) => `${name} ${unknown ?? manifests.length}`)
    .sort()
    .join()
}

/**
 * Continues the scan until the time `end`, and saves the state. Returns undefined if another process has written the
 * state in the meantime.
 */
async function advance(
  check: VerifyContext,
  stored: StoredState,
  { pass, found }: NonNullable<VerifierState['running']>,
  end: number,
): Promise<StoredState | undefined> {
  const { system } = check
  const { state } = stored
  const stop = new AbortController()
  const onProgress = (): void => {
    if (system.clock.now() >= end) stop.abort()
  }
  const onLosses = collectLosses(check, state.losses, found)

  let next = state
  try {
    await continuePass(check, pass, { signal: stop.signal, onProgress, onLosses })
    if (pass.whole) next = await conclude(check, state, { pass, found })
  } catch (error) {
    // Try to save the checkpoint, but ignore a failure so that the original error is thrown.
    await writeVerifierState(system, stored, state).catch(() => {})
    throw error
  }

  return writeVerifierState(system, stored, next)
}

/** Rechecks the losses of a complete scan, and makes them the verifier's result. */
async function conclude(
  check: VerifyContext,
  state: VerifierState,
  { pass, found }: NonNullable<VerifierState['running']>,
): Promise<VerifierState> {
  const findings = findingsOf(pass.tally)
  const { checked, waiting, unknown, unknownBecause, unchecked = [] } = findings
  const wasDenied = unchecked.length > 0 && Boolean(unknownBecause?.denied)
  const { listed, counted } = mergeLosses(check, state.losses, found, wasDenied)
  const consumers = check.recipients.all.map(({ name }) => name)
  const times = { began: pass.began, ended: check.times().now }

  const { open, isUndecided } = await recheckLosses(check, listed, MAX_EVENTS)
  if (isUndecided) {
    // The scan may have seen only a backlog that has drained since, so its findings must not raise the alarm yet.
    const resolved = new Set(listed.slice(0, -open.length))
    const unresolved = (losses: RecordedLosses): RecordedLosses => ({
      ...losses,
      listed: losses.listed.filter((loss) => !resolved.has(loss)),
    })
    return { ...state, losses: unresolved(state.losses), running: { pass, found: unresolved(found) } }
  }

  return {
    ...state,
    losses: { listed: open, counted },
    last: {
      ...times,
      checked,
      lookedUp: countLookedUp(findings),
      waiting,
      unknown,
      unchecked,
      consumers,
      sight: accessFingerprint(check),
    },
    running: undefined,
  }
}
