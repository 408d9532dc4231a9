import { omitUndefined } from '../../base/members.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { deferralOf, hasWaited, isActive, isClaimed, stateOf } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { failureKind } from '../failure-kind.ts'
import { failureBeforeTurn, headwayOf, plannedWait, rateOf } from '../planned-waits.ts'
import { NEEDS_ROWS } from '../show/list-retries.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import {
  FAILING_TOO_LONG_MS,
  hasFailed,
  type OpenEvent,
  OVERDUE_ATTEMPTS,
  type Plan,
  wasPostponed,
} from './open-events.ts'

/*
 * Why is an event still open? Its entry in the ledger's GSI lacks three details, which only the full ledger row has:
 *
 *   plan      the rate limit or page of work that it waits for, if any
 *   error     why its last call failed, if the retry now waits for a rate limit
 *   isPolled  whether its handler only seems to be polling, with `retryLater`
 *
 * Reading every row would cost too much, so the sampler reads some and extrapolates:
 *
 *   1. If a read would tell something new, and the handler has reads left, the entry joins a batch.
 *   2. When the batch is read, its events get their exact details, and the sampler learns from them.
 *   3. Any other entry gets the details of similar events of its handler, as learned from the batches read so far.
 */

/** The maximum number of full ledger rows to read per handler and `Purpose`. */
const MAX_ROWS = 500
const CONCURRENT_ROWS = 100

/** The detail for which a full ledger row is read. */
type Purpose = 'plan' | 'error'

export type Sampler = {
  readonly ledger: LedgerTable
  readonly unchecked: Unchecked
  /** The entries whose full rows are still to be read. */
  readonly batch: OpenEntry[]
  /** How many entries have joined a batch, by purpose and handler. */
  readonly readsUsed: Record<Purpose, Map<string, number>>
  readonly learned: Learned
}

/** The details of the rows that were read. The keys say which events count as similar. */
type Learned = {
  /** By `planKey`. */
  readonly plans: Map<string, Plan>
  /** The last error that was read, by `errorKey`. */
  readonly errors: Map<string, string>
  /** The `pollKey` of each polled event. */
  readonly polls: Set<string>
}

/** Events with the same handler and stored reason wait for the same thing. */
const planKey = ({ name, failure }: LedgerRow): string => `${name} ${failure}`
/** A handler's failed events share one error, and its deferred events (`retryLater`) share another. */
const errorKey = (row: LedgerRow, now: number): string => `${row.name} ${hasFailed(row, now)}`
const pollKey = ({ name, failure = '' }: LedgerRow): string => `${name} ${failureKind(failure)}`

export function createSampler(ledger: LedgerTable, unchecked: Unchecked): Sampler {
  return {
    ledger,
    unchecked,
    batch: [],
    readsUsed: { plan: new Map(), error: new Map() },
    learned: { plans: new Map(), errors: new Map(), polls: new Set() },
  }
}

/**
 * Takes the next GSI entry, and returns the events that are now complete: this one if it is extrapolated, or those of
 * the batch if it fills the batch. Call `readBatch` after the last entry.
 */
export async function addEntry(sampler: Sampler, entry: OpenEntry): Promise<readonly OpenEvent[]> {
  const { ledger, batch, readsUsed, learned } = sampler
  const { name, row, since } = entry
  if (row === undefined) return []

  const now = ledger.clock.now()
  const plan = hasWaited(row) ? learned.plans.get(planKey(row)) : undefined
  const purpose = purposeOfRead(row, plan, since, now)
  const used = purpose === undefined ? 0 : (readsUsed[purpose].get(name) ?? 0)

  if (purpose === undefined || used === MAX_ROWS) {
    const error = purpose === 'error' ? likelyError(row, learned, now) : undefined
    return [{ entry, row, plan, error, isPolled: plan === undefined && isLikelyPolled(row, learned) }]
  }

  readsUsed[purpose].set(name, used + 1)
  batch.push(entry)
  return batch.length === CONCURRENT_ROWS ? readBatch(sampler) : []
}

/** Says what the full row would add to a GSI entry. Returns undefined if it is not worth a read. */
function purposeOfRead(row: LedgerRow, learnedPlan: Plan | undefined, since: number, now: number): Purpose | undefined {
  if (learnedPlan === undefined) {
    // An old event with few failed attempts would be reported as overdue, but planned waits may explain its age.
    const isOldWithFewAttempts = row.attempts < OVERDUE_ATTEMPTS && now - since > FAILING_TOO_LONG_MS
    return hasWaited(row) || isOldWithFewAttempts ? 'plan' : undefined
  }

  // Only a wait for a rate limit hides an error, and only if the handler has been called.
  const wasCalled = row.runs > 0 || hasFailed(row, now)
  return learnedPlan.limit !== undefined && wasCalled ? 'error' : undefined
}

/** Empties the batch, and returns its events. If IAM denies the read, the GSI entries stand in for the full rows. */
export async function readBatch(sampler: Sampler): Promise<readonly OpenEvent[]> {
  const { ledger, unchecked, batch, learned } = sampler
  const entries = batch.splice(0)
  if (entries.length === 0) return []

  const rows = await ifAllowed(readRows(ledger, entries), NEEDS_ROWS, unchecked)
  const events = entries.flatMap((entry, n) => {
    const row = rows === undefined ? entry.row : rows[n]
    // The GSI is eventually consistent, so a listed event may have finished.
    if (row === undefined || !isActive(row)) return []
    return { entry, row, plan: planOf(row), error: failureBeforeTurn(row), isPolled: isPolledRow(row) }
  })

  for (const event of events) learnFrom(event, learned, ledger.clock.now())
  return events
}

function learnFrom({ row, plan, error, isPolled }: OpenEvent, learned: Learned, now: number): void {
  // Events under one rate limit share that limit, but not their page counts.
  if (plan !== undefined && stateOf(row) === 'waiting')
    learned.plans.set(planKey(row), plan.limit ? { limit: plan.limit } : plan)
  if (error !== undefined) learned.errors.set(errorKey(row, now), error)
  if (isPolled) learned.polls.add(pollKey(row))
}

function planOf(row: LedgerRow): Plan | undefined {
  const wait = plannedWait(row)
  if (wait === undefined) return undefined
  const limit = wait === 'turn' && row.turn !== undefined ? rateOf(row.turn) : undefined
  return omitUndefined({ limit, pages: headwayOf(row).pages })
}

/** Whether a full row shows no failure, and only a few deferrals, of which the latest is a `retryLater`. */
function isPolledRow(row: LedgerRow): boolean {
  const deferral = deferralOf(row)
  if (!deferral?.isRequested || row.attempts > 0 || stateOf(row) === 'alone') return false
  const isLatestReason = deferral.reason === row.failure
  return isLatestReason && deferral.count < OVERDUE_ATTEMPTS
}

/** Estimates `isPolledRow` for a GSI entry, which lacks `deferral`. Each finished run is taken for a deferral. */
function isLikelyPolled(row: LedgerRow, learned: Learned): boolean {
  const finishedRuns = isClaimed(row) ? row.runs - 1 : row.runs
  return row.attempts === 0 && finishedRuns < OVERDUE_ATTEMPTS && learned.polls.has(pollKey(row))
}

function likelyError(row: LedgerRow, learned: Learned, now: number): string | undefined {
  return hasFailed(row, now) || wasPostponed(row, now) ? learned.errors.get(errorKey(row, now)) : undefined
}
