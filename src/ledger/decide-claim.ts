import { type Backoff, retryBackoff } from '../base/backoff.ts'
import type { Thrown } from '../base/thrown.ts'
import { sourcedId } from '../event/event.ts'
import { isExpired, type LedgerKey, type LedgerRow, NEVER, type Rate, type Turn } from './ledger-row.ts'
import type { Ordered } from './open-index.ts'
import type { Series } from './series.ts'
import { turnOf } from './state.ts'

/** A request to run one handler for one event. */
export type ClaimRequest = LedgerKey & {
  /**
   * The message's round number, which a redrive or replay raises. If it is higher than the round of a done or dead row,
   * the event is handled again.
   */
  readonly round: number
  /** When the lease expires, in epoch milliseconds. The process must have stopped by then. */
  readonly lease: number
  /** Whether this process runs nothing else until the handler has ended. */
  readonly alone: boolean
  /** After this many attempts, the event becomes a dead letter. 1–100. */
  readonly maxAttempts: number
  readonly backoff: Backoff
  /**
   * Describes the event for the CLI's lists: its source, type and key, and the SQS group, send time and sequence number
   * that the lists are sorted by.
   */
  readonly about?: Ordered | undefined
  /** @deprecated This value is ignored. The consumer's manifest records each handler's event types. */
  readonly takes?: string | undefined
  /**
   * The consumer's version, to record in a new row. Absent for a replay, which runs only the handlers that it targets.
   */
  readonly version?: string | undefined
  /**
   * The creation time of a legacy event, in epoch milliseconds. Legacy ids are a hash of source and key, so reusing a
   * key repeats the id. A ledger row whose `round` is below this time belongs to the earlier event.
   */
  readonly life?: number | undefined
  /**
   * True if the handler has `onDeadLetter: 'hold'`. If the event is parked behind a dead letter, the claim is then
   * deferred unless the caller passes its row as `parked`. This keeps a duplicate message from jumping the line.
   */
  readonly holds?: boolean | undefined
  /** The ledger row that was read for this event, if it is the first event of a held group. */
  readonly parked?: LedgerRow | undefined
  /** Allows claiming a row before its retry is due, in order to dead-letter the event. */
  readonly early?: boolean | undefined
  /**
   * The handler's current rate limit. If the row was postponed under a different limit, it can be claimed immediately.
   */
  readonly rate?: Rate | undefined
}

/** The status and counters that a claim writes to the ledger row. */
export type ClaimedState = Pick<LedgerRow, 'attempts' | 'round' | 'runs'> & { readonly status: 'running' | 'alone' }

/** The exclusive right to run one handler for one event until `lease`, in epoch milliseconds. */
export type Claim = Pick<LedgerRow, 'id' | 'name' | 'token' | 'lease'> &
  ClaimedState & {
    readonly about?: Ordered
    /** The ledger row as this claim has updated it. Absent if the claim created the row. */
    readonly row?: LedgerRow
    /**
     * The time that the event reserved when a rate limit postponed it. Absent if it was not postponed, or if the limit
     * has changed since.
     */
    readonly turn?: Turn
  }

export type Failure = {
  /** The attempts so far, including this one. */
  readonly attempts: number
  /** When the event may be claimed again, in epoch milliseconds. `NEVER` means that this was the last attempt. */
  readonly due: number
  /** 1–512 bytes without control characters. */
  readonly reason: string
  /** The error that the handler threw. The ledger row keeps the errors of the most recent attempts. */
  readonly thrown?: Thrown
  /** Set if the handler has a rate limit. It is stored so that the `status` command can detect outages. */
  readonly limitedCall?: LimitedCall
}

/**
 * Describes a failed or postponed call of a rate-limited handler:
 *
 * - `streak`: how many calls in a row have not succeeded.
 * - `isRequested`: the handler threw `retryLater`.
 * - `mayBePoll`: it threw `retryLater({ seconds })` without `all`, so it may just be polling for a result.
 */
export type LimitedCall = { readonly streak: Series; readonly isRequested: boolean; readonly mayBePoll: boolean }

/**
 * A row whose attempts are used up. Its handler does not run again. The event is copied to the dead-letter queue, and
 * then the row is marked as dead.
 */
export type Exhausted = Pick<LedgerRow, 'id' | 'name' | 'token' | 'status' | 'attempts' | 'round'> & {
  readonly failure: string
}

/**
 * Why an expired claim was taken over. `lapsed`: its process may have been running other events too, so no attempt is
 * counted. `crashed`: the event crashed the process while running in isolation, which uses up an attempt.
 */
export type TakenOver = 'lapsed' | 'crashed'

/** Why a handler may not run now. */
export type Refusal =
  /**
   * The message is a duplicate, because the event is already done or dead. `letter` is set if the ledger still has a
   * stored message, which can now be deleted.
   */
  | { readonly status: 'done'; readonly letter?: LedgerKey }
  | { readonly status: 'dead' }
  /**
   * Another process is running the handler, or the next attempt is not due yet. No attempt is used up. `until` is in
   * epoch milliseconds. If the event is waiting for the rate limit, `turnGivenAt` is when it was scheduled.
   */
  | { readonly status: 'deferred'; readonly until: number; readonly turnGivenAt?: number }
  /**
   * A process crashed while this handler was running, so the event must be retried in isolation. A second crash then
   * proves that this handler is the cause.
   */
  | { readonly status: 'suspect' }
  /**
   * All attempts are used up: copy the event to the DLQ, then call `markDead`. `crashed` is set if this claim
   * discovered that the last attempt had crashed.
   */
  | { readonly status: 'exhausted'; readonly exhausted: Exhausted; readonly crashed?: true }

export type ClaimDecision =
  /** The handler may run, once `state` has been written on the condition that the row is unchanged. */
  { readonly status: 'free'; readonly state: ClaimedState; readonly takenOver?: TakenOver } | Refusal

const CRASHED = 'the process ended while only this handler was running'
const OUT_OF_TIME =
  "the function's time ran out while only this handler was running; give it `timeoutSeconds`, or raise the timeout"
const UNKNOWN_FAILURE = 'no reason stored'

/**
 * The maximum tolerated clock skew, in ms. If a row's write timestamp is further in the future, its lease and retry
 * time are ignored.
 */
export const MAX_SKEW_MS = 600_000

/**
 * Whether a write timestamp is so far in the future that the writer's clock must be wrong. Times are in epoch
 * milliseconds.
 */
export const isFromWrongClock = (writtenAt: number, now: number): boolean => writtenAt > now + MAX_SKEW_MS

/** How long an event waits after another process has changed its row, in ms. */
export const CONTENDED_MS = 1000

/**
 * Decides from a ledger row whether the handler may run. The caller then writes the claim on the condition that the
 * row's token and status are unchanged. See docs/internals/ledger.md for the state diagram.
 *
 * A redrive or replay (a higher `round`) restarts a done or dead row. An expired row counts as missing.
 */
export function decideClaim(row: LedgerRow | undefined, request: ClaimRequest, now: number): ClaimDecision {
  if (request.holds && row?.position !== request.parked?.position)
    return { status: 'deferred', until: now + CONTENDED_MS }
  const decision = decideByStatus(row, request, now)
  if (decision.status !== 'done' || row?.letter === undefined) return decision
  return { ...decision, letter: { id: row.id, name: row.name } }
}

/**
 * Handles two sources that use the same event id. If the row under this id belongs to the other source, returns an
 * alternative ledger id that includes a hash of this event's source. Returns undefined if there is no collision.
 */
export function idAfterCollision(
  row: LedgerRow | undefined,
  { id, about }: Pick<ClaimRequest, 'id' | 'about'>,
  now: number,
): string | undefined {
  const event = about?.event
  if (event === undefined || row?.event === undefined || row.event.source === event.source || isExpired(row, now))
    return undefined
  const beside = sourcedId({ id, ...event })
  return beside === id ? undefined : beside
}

function decideByStatus(row: LedgerRow | undefined, request: ClaimRequest, now: number): ClaimDecision {
  const { round } = request
  const runs = (row?.runs ?? 0) + 1
  const anew = { status: 'free', state: { status: 'running', attempts: 0, round, runs } } as const
  if (row === undefined || isExpired(row, now)) return anew
  const later = round > row.round
  // Ignore times from a wrong clock. Otherwise a clock that is a day ahead would block the event for a day.
  const wait = (until: number): Refusal | undefined =>
    until > now && !isFromWrongClock(row.changed, now) ? { status: 'deferred', until } : undefined
  // A message from an earlier redrive round is a duplicate, so it must never lower the row's round number.
  const state = { attempts: row.attempts, round: Math.max(row.round, round), runs }
  if (turnOf(row) !== undefined) {
    // A row that waits for a rate limit normally has the status `failed`. `running` means that a crash interrupted the
    // event earlier, so it still has to run in isolation.
    const isSuspect = row.status === 'running' && !request.early
    // Defer the event until its reserved time, unless the rate limit has changed. A claim that only dead-letters the
    // event passes no rate limit, so it never waits here.
    if (turnUnder(row, request, now) && wait(row.due))
      return { status: 'deferred', until: row.due, turnGivenAt: row.changed }
    if (isSuspect && !request.alone) return { status: 'suspect' }
    return { status: 'free', state: { ...state, status: isSuspect ? 'alone' : 'running' } }
  }
  switch (row.status) {
    case 'done':
    case 'dead':
      return later ? anew : { status: row.status }
    case 'failed':
      if (row.due === NEVER) return later ? anew : exhausted(row)
      return wait(request.early ? 0 : row.due) ?? { status: 'free', state: { ...state, status: 'running' } }
    case 'running':
      if (!request.alone) return wait(row.lease) ?? { status: 'suspect' }
      return wait(row.lease) ?? { status: 'free', state: { ...state, status: 'alone' }, takenOver: 'lapsed' }
    case 'alone': {
      // The handler ran in isolation, so it must have caused the crash. Count a failed attempt, and start the normal
      // backoff from the lease's expiry.
      const attempts = row.attempts + 1
      const atLimit = attempts >= request.maxAttempts
      const held = wait(row.lease)
      const failure = row.outOfTime === row.token ? OUT_OF_TIME : CRASHED
      if (held === undefined && atLimit) return later ? anew : exhausted({ ...row, attempts, failure })
      const early = held ?? wait(row.lease + retryBackoff(attempts, request.backoff) * 1000)
      if (early !== undefined || !request.alone) return early ?? { status: 'suspect' }
      return { status: 'free', state: { ...state, attempts, status: 'alone' }, takenOver: 'crashed' }
    }
  }
}

/**
 * Returns the row's rate-limit reservation (turn) if it is still valid: the limit is unchanged, and the row was not
 * written with a skewed clock.
 */
export function turnUnder(row: LedgerRow | undefined, { rate }: ClaimRequest, now: number): Turn | undefined {
  if (row === undefined || isFromWrongClock(row.changed, now)) return undefined
  const turn = turnOf(row)
  const isSame = turn?.name === rate?.name && turn?.runs === rate?.runs && turn?.perSeconds === rate?.perSeconds
  return isSame ? turn : undefined
}

function exhausted({ id, name, token, status, attempts, round, failure = UNKNOWN_FAILURE }: LedgerRow): Refusal {
  return { status: 'exhausted', exhausted: { id, name, token, status, attempts, round, failure } }
}
