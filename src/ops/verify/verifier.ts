import { VERIFIER } from '../../deployment/deployed-settings.ts'
import { checkSystem, type OutboxSystem } from '../system.ts'
import { type Check, openCheck } from './check.ts'
import {
  readVerifierState,
  readWholeState,
  type StoredState,
  type VerifierState,
  writeVerifierState,
} from './dynamo-verifier-state.ts'
import { findingsOf, MAX_EVENTS } from './findings.ts'
import { collectLosses, hasExpired, mergeLosses, noLosses, stillOpen, totalOf } from './kept-losses.ts'
import { beginPass, continuePass } from './pass.ts'
import { lookedUp } from './words.ts'

export type VerifierRun = {
  /** No step begins after this time, in ms since 1970. */
  readonly until: number
  /** The queues that the outbox sends to. The consumer of another queue is left out if its ledger may not be read. */
  readonly queueUrls: readonly string[]
}

export type VerifierReport = {
  readonly unaccounted: number
  readonly unchecked: readonly string[]
  /** How many rows and letters the pass in progress has read. Absent if none is in progress. */
  readonly seen?: number | undefined
  /** No pass was whole for two days. */
  readonly isLate: boolean
}

const DAY_MS = 86_400_000
/** A crash loses at most so much work, in ms. */
const STORE_EVERY_MS = 60_000

/**
 * One invocation of the verifier. It looks up the stored losses again, and goes on with the day's pass. Each write needs
 * the revision that was read. So of two invocations at once, one stops, and no row counts twice.
 *
 * Rejects with the errors of the AWS SDK, after it has stored how far it came.
 */
export async function runVerifier(outbox: OutboxSystem, { until, queueUrls }: VerifierRun): Promise<VerifierReport> {
  const system = checkSystem('runVerifier', outbox)
  const { clock } = system
  const read = (await readWholeState(system)) ?? { state: { since: clock.now(), losses: noLosses() }, revision: 0 }
  // SSM lists the consumers of the whole account. Those behind a bus may belong to a team that has granted no access.
  const check = await openCheck(system, {}, ({ queueUrl }) => queueUrls.includes(queueUrl))
  const state = await review(check, read.state)
  const isSame = JSON.stringify(state) === JSON.stringify(read.state)
  let stored = isSame ? read : await writeVerifierState(system, read, state)
  while (stored?.state.running !== undefined && clock.now() < until)
    stored = await advance(check, stored, stored.state.running, Math.min(until, clock.now() + STORE_EVERY_MS))
  return reportOf((stored ?? (await readVerifierState(system)) ?? read).state, clock.now())
}

export function isLate({ since, last }: VerifierState, now: number): boolean {
  return now - (last?.ended ?? since) >= VERIFIER.lateDays * DAY_MS
}

function reportOf(state: VerifierState, now: number): VerifierReport {
  const { losses, last, running } = state
  const unchecked = last?.unchecked ?? []
  return { unaccounted: totalOf(losses), unchecked, seen: running?.pass.seen, isLate: isLate(state, now) }
}

/** Drops the losses that are over, and begins a pass if one is due. */
async function review(check: Check, state: VerifierState): Promise<VerifierState> {
  const { losses, last } = state
  const { now } = check.times()
  const isNewDay = last === undefined || now - last.began >= DAY_MS
  // A long list is looked up whole once a day. In between, its first open losses keep the alarm on anyway.
  const listed = await stillOpen(check, losses.listed, isNewDay && !state.running ? undefined : MAX_EVENTS)
  // Only a pass can tell that the losses without an id were repaired too, or that a missing permission was granted.
  const wasRepaired = listed.length < losses.listed.length && losses.counted.some((some) => !hasExpired(some, now))
  const seesMore = last !== undefined && last.unchecked.length > 0 && last.sight !== accessFingerprint(check)
  const isDue = isNewDay || wasRepaired || seesMore
  const running = state.running ?? (isDue ? { pass: beginPass(now), found: noLosses() } : undefined)
  return { ...state, losses: { ...losses, listed }, running }
}

function accessFingerprint({ recipients }: Check): string {
  return recipients.all
    .map(({ name, unknown, manifests }) => `${name} ${unknown ?? manifests.length}`)
    .sort()
    .join()
}

/** Goes on until `end`, and stores the result. Undefined if another process has written in the meantime. */
async function advance(
  check: Check,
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
    // The first error says more than one of this write.
    await writeVerifierState(system, stored, state).catch(() => {})
    throw error
  }
  return writeVerifierState(system, stored, next)
}

async function conclude(
  check: Check,
  state: VerifierState,
  { pass, found }: NonNullable<VerifierState['running']>,
): Promise<VerifierState> {
  const findings = findingsOf(pass.tally)
  const { checked, waiting, unknown, unknownBecause, unchecked = [] } = findings
  const { listed, counted } = mergeLosses(check, state.losses, found, unchecked.length > 0 && !!unknownBecause?.denied)
  const consumers = check.recipients.all.map(({ name }) => name)
  const times = { began: pass.began, ended: check.times().now }
  return {
    ...state,
    losses: { listed: await stillOpen(check, listed, MAX_EVENTS), counted },
    last: {
      ...times,
      checked,
      lookedUp: lookedUp(findings),
      waiting,
      unknown,
      unchecked,
      consumers,
      sight: accessFingerprint(check),
    },
    running: undefined,
  }
}
