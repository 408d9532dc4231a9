import { omitUndefined } from '../../base/members.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerRow, Rate } from '../../ledger/format/ledger-row.ts'
import {
  deferralOf,
  hasWaited,
  isActive,
  isClaimed,
  isKeptForever,
  lastDue,
  stateOf,
} from '../../ledger/format/state.ts'
import { cursorAfterHandler, type OpenEntry } from '../../ledger/operations/list-open.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { failureKind } from '../failure-kind.ts'
import { failureBeforeTurn, headwayOf, plannedWait, rateOf } from '../planned-waits.ts'
import { NEEDS_ROWS } from '../show/list-retries.ts'
import { openEntries } from '../store/open-lists.ts'
import { ifAllowed, type SkippedChecks } from '../unchecked.ts'

/*
 * Reads a ledger's retrying and waiting events at a bounded cost. The ledger's GSI lists them cheaply, but lacks
 * details: whether an event waits for a rate limit or for its next page of work, and why it failed before. So this file
 * reads the full ledger rows of a sample, and extrapolates to the other events of the same handler.
 */

/**
 * The reason for an expected wait. If `limit` is set, the event waits for that rate limit. Otherwise a paginated
 * handler is between two pages.
 */
type Plan = { readonly limit?: Rate; readonly pages?: number }

export type OpenEvent = {
  readonly entry: OpenEntry
  /** The full ledger row if it was read, otherwise only the attributes projected into the GSI. */
  readonly row: LedgerRow
  /** Set if the wait is expected: for a rate limit, or for a paginated handler's next page. */
  readonly plan: Plan | undefined
  /** The error of the event's last call, if its retry is now waiting for a rate limit. */
  readonly error: string | undefined
  /** Whether a rate-limited handler has deferred the event once or twice with `retryLater`, and has not failed it. */
  readonly isPolled: boolean
}

/** An event needs attention once it has been failing for this long, or has used up this many attempts. */
export const FAILING_TOO_LONG_MS = 60_000
export const OVERDUE_ATTEMPTS = 3

/**
 * Maximum number of backlog events to list per handler and GSI shard. Each shard is sorted by a hash, so its first
 * entries are an unbiased sample.
 */
const MAX_PLANNED_IN_SHARD = 1000
/**
 * The maximum number of full ledger rows to read per handler and purpose. There are two purposes: finding out why
 * events wait, and reading their errors.
 */
const MAX_ROWS = 500
const CONCURRENT_ROWS = 100

/**
 * Whether `status` counts the event as part of a normal backlog, rather than as a failure. It must be waiting for a
 * rate limit or its next page of work, and have fewer than `OVERDUE_ATTEMPTS` failed attempts.
 */
export const isPlanned = ({ plan, row }: OpenEvent): boolean => plan !== undefined && row.attempts < OVERDUE_ATTEMPTS

/**
 * Whether the handler has thrown or crashed on an event that is now waiting for a rate limit. A crash leaves the ledger
 * row claimed, so a claimed row whose next call is still in the future indicates one.
 */
export const hasFailed = (row: LedgerRow, now: number): boolean =>
  row.attempts > 0 || (isClaimed(row) && lastDue(row) > now)

/**
 * Whether the handler ran and deferred the event without using up an attempt, as with `retryLater`. This is inferred:
 * the ledger row counts a run, but no failure. A redrive, a replay or a page of work also counts as a run, so this
 * returns false for those events.
 */
export const wasPostponed = (row: LedgerRow, now: number): boolean =>
  row.runs > 0 && row.round === 0 && !isKeptForever(row) && !isClaimed(row) && !hasFailed(row, now)

/**
 * Reads a ledger's retrying and waiting events. Per handler, it reads at most 1,000 full rows and lists about 8,000
 * backlog events. `capped` contains the handlers whose backlog is longer.
 */
export async function readOpenEvents(
  ledger: LedgerTable,
  unchecked: SkippedChecks,
): Promise<{ readonly events: readonly OpenEvent[]; readonly capped: ReadonlySet<string> }> {
  const events: OpenEvent[] = []
  const capped = new Set<string>()
  /**
   * Counts the backlog events that were listed for the current handler in the current GSI shard. The GSI items arrive
   * sorted by shard and then by handler, so the counter is simply reset when either changes.
   */
  let range = { end: '', planned: 0 }
  const sampler = createSampler(ledger, unchecked, (event) => {
    events.push(event)
    if (isPlanned(event)) range.planned += 1
  })

  /**
   * Reads the GSI from `after`. If a handler has too many backlog events in one shard, stops and returns a cursor that
   * skips the rest of them.
   */
  const readFrom = async (after: string | undefined): Promise<string | undefined> => {
    for await (const entry of openEntries(ledger, { list: 'retrying', after }, unchecked)) {
      const end = cursorAfterHandler(entry)
      if (end !== range.end) {
        await sampler.flush()
        range = { end, planned: 0 }
      }
      if (range.planned >= MAX_PLANNED_IN_SHARD) {
        capped.add(entry.name)
        return end
      }
      await sampler.add(entry)
    }
    return undefined
  }

  let cursor = await readFrom(undefined)
  while (cursor !== undefined) cursor = await readFrom(cursor)
  await sampler.flush()
  return { events, capped }
}

/**
 * Decides whether an event's GSI item is enough, or its full ledger row must be read. Returns `plan` to read it to
 * learn what the event waits for, `error` to learn why it failed, or undefined for no read. `known` is what an earlier,
 * similar event turned out to wait for.
 */
function purposeOfRead(
  row: LedgerRow,
  known: Plan | undefined,
  since: number,
  now: number,
): 'plan' | 'error' | undefined {
  if (known !== undefined)
    return known.limit !== undefined && (row.runs > 0 || hasFailed(row, now)) ? 'error' : undefined
  const mayHaveWaited = hasWaited(row) || (row.attempts < OVERDUE_ATTEMPTS && now - since > FAILING_TOO_LONG_MS)
  return mayHaveWaited ? 'plan' : undefined
}

type Sampler = {
  /**
   * Passes the event to `report`. If the event's full ledger row is needed, the event is buffered for a batch read
   * first.
   */
  readonly add: (entry: OpenEntry) => Promise<void>
  /** Reads the full ledger rows of the buffered events, and passes those events to `report`. */
  readonly flush: () => Promise<void>
}

function createSampler(ledger: LedgerTable, unchecked: SkippedChecks, report: (event: OpenEvent) => void): Sampler {
  const queued: OpenEntry[] = []
  const reads = new Map<string, number>()
  /**
   * Caches what events are waiting for. Events with the same handler and stored reason wait for the same thing, so one
   * full row is enough.
   */
  const plans = new Map<string, Plan>()
  const planKey = ({ name, failure }: LedgerRow): string => `${name} ${failure}`
  /**
   * The last error that was read for each handler. It is assumed to apply also to the events whose full ledger row is
   * not read. Failed attempts and deferrals (`retryLater`) have separate entries.
   */
  const errors = new Map<string, string>()
  const errorKey = (row: LedgerRow): string => `${row.name} ${hasFailed(row, ledger.clock.now())}`
  const polledReasons = new Set<string>()
  const reasonKey = ({ name, failure = '' }: LedgerRow): string => `${name} ${failureKind(failure)}`

  const reportRead = (entry: OpenEntry, row: LedgerRow): void => {
    const plan = planOf(row)
    const error = failureBeforeTurn(row)
    if (plan !== undefined && stateOf(row) === 'waiting')
      plans.set(planKey(row), plan.limit ? { limit: plan.limit } : plan)
    if (error !== undefined) errors.set(errorKey(row), error)
    const isPolled = isPolledRow(row)
    if (isPolled) polledReasons.add(reasonKey(row))
    report({ entry, row, plan, error, isPolled })
  }

  const flush = async (): Promise<void> => {
    const entries = queued.splice(0)
    if (entries.length === 0) return

    const rows = await ifAllowed(readRows(ledger, entries), NEEDS_ROWS, unchecked)
    for (const [n, entry] of entries.entries()) {
      const row = rows === undefined ? entry.row : rows[n]
      // The GSI is eventually consistent, so a listed event may have finished. Report it only if its ledger row
      // confirms that it has not.
      if (row !== undefined && isActive(row)) reportRead(entry, row)
    }
  }

  const add = async (entry: OpenEntry): Promise<void> => {
    const { name, row, since } = entry
    if (row === undefined) return

    const now = ledger.clock.now()
    const plan = hasWaited(row) ? plans.get(planKey(row)) : undefined
    const purpose = purposeOfRead(row, plan, since, now)
    const budget = `${name} ${purpose}`
    const used = reads.get(budget) ?? 0

    if (purpose === undefined || used === MAX_ROWS) {
      const hasError = purpose === 'error' && (hasFailed(row, now) || wasPostponed(row, now))
      const deferrals = isClaimed(row) ? row.runs - 1 : row.runs
      const isPolled = !plan && row.attempts === 0 && deferrals < OVERDUE_ATTEMPTS && polledReasons.has(reasonKey(row))
      return report({ entry, row, plan, error: hasError ? errors.get(errorKey(row)) : undefined, isPolled })
    }

    reads.set(budget, used + 1)
    queued.push(entry)
    if (queued.length === CONCURRENT_ROWS) await flush()
  }

  return { add, flush }
}

function isPolledRow(row: LedgerRow): boolean {
  const deferral = deferralOf(row)
  if (!deferral?.isRequested || row.attempts > 0 || stateOf(row) === 'alone') return false
  return deferral.count < OVERDUE_ATTEMPTS && deferral.reason === row.failure
}

function planOf(row: LedgerRow): Plan | undefined {
  const wait = plannedWait(row)
  const limit = wait === 'turn' && row.turn !== undefined ? rateOf(row.turn) : undefined
  return wait && omitUndefined({ limit, pages: headwayOf(row).pages })
}
