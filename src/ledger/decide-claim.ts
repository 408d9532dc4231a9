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
   * The round of the message, in ms since 1970. If it is later than the round of a done or dead row, the event is
   * handled again.
   */
  readonly round: number
  /** When the lease ends, in ms since 1970. The process must have ended by then. */
  readonly lease: number
  /** Whether this process runs nothing else until the handler has ended. */
  readonly alone: boolean
  /** After this many attempts, the event becomes a dead letter. 1–100. */
  readonly maxAttempts: number
  readonly backoff: Backoff
  /** The event's names, and what orders it in listings. */
  readonly about?: Ordered | undefined
  /** @deprecated It is not stored. The manifests say which types a handler takes. */
  readonly takes?: string | undefined
  /** The version of the consumer, for a new row. A replay has none: it runs only the handlers that it names. */
  readonly version?: string | undefined
  /** Only for an event with a hashed id. Rounds before this one belong to an earlier event with the same id. */
  readonly life?: number | undefined
  /** The handler holds a group behind its dead letter. Then a row with a position only runs as `parked`. */
  readonly holds?: boolean | undefined
  /** The row, as it was read at the head of its hold. */
  readonly parked?: LedgerRow | undefined
  /** Claims a failed row before it is due, in order to give the event up. */
  readonly early?: boolean | undefined
  /** The rate limit of the handler. A row that waits for its turn under another one is claimed at once. */
  readonly rate?: Rate | undefined
}

/** What a claim writes, apart from its token, lease and times. */
export type ClaimedState = Pick<LedgerRow, 'attempts' | 'round' | 'runs'> & { readonly status: 'running' | 'alone' }

/** The right to run one handler for one event until `lease`, in ms since 1970. */
export type Claim = Pick<LedgerRow, 'id' | 'name' | 'token' | 'lease'> &
  ClaimedState & {
    readonly about?: Ordered
    /** The row after this claim. Only if there was a row before. */
    readonly row?: LedgerRow
    /** The turn for which the event has waited, under the rate limit of the request. */
    readonly turn?: Turn
  }

export type Failure = {
  /** The attempts so far, including this one. */
  readonly attempts: number
  /** When the event may be claimed again, in ms since 1970. `NEVER`: this was the last attempt. */
  readonly due: number
  /** 1–512 bytes without control characters. */
  readonly reason: string
  /** What the handler threw. The row keeps it for the last attempts. */
  readonly thrown?: Thrown
  /** Set if the handler was called under a rate limit. The row keeps this for `status`. */
  readonly limitedCall?: LimitedCall
}

/** `isRequested`: the handler threw `retryLater`. `mayBePoll`: it did so with `seconds`, and without `all`. */
export type LimitedCall = { readonly streak: Series; readonly isRequested: boolean; readonly mayBePoll: boolean }

/**
 * A row whose attempts are used up. Its handler does not run again. The event is copied to the dead-letter queue, and
 * then the row is marked as dead.
 */
export type Exhausted = Pick<LedgerRow, 'id' | 'name' | 'token' | 'status' | 'attempts' | 'round'> & {
  readonly failure: string
}

/**
 * How the claim before this one ended. `lapsed`: its lease ended, and other events may have run in the same process.
 * `crashed`: it ran alone and crashed the process, so one attempt is used up.
 */
export type TakenOver = 'lapsed' | 'crashed'

/** Why a handler may not run now. */
export type Refusal =
  /** The event was done or dead in this round or a later one. `letter`: it still has one, which can go. */
  | { readonly status: 'done'; readonly letter?: LedgerKey }
  | { readonly status: 'dead' }
  /**
   * Another process runs the handler, or the event waits for its next attempt. No attempt is used up. `until` is in ms
   * since 1970. `turnGivenAt`: only if it waits for its turn.
   */
  | { readonly status: 'deferred'; readonly until: number; readonly turnGivenAt?: number }
  /**
   * The process crashed while this handler ran, and this handler may be the cause. Now it may only run alone. If the
   * process crashes again, this handler was the cause.
   */
  | { readonly status: 'suspect' }
  /** Copy the event to the dead-letter queue, then call `markDead`. `crashed`: this claim found the last crash. */
  | { readonly status: 'exhausted'; readonly exhausted: Exhausted; readonly crashed?: true }

export type ClaimDecision =
  /** The handler may run. First write `state`, if the row has not changed since it was read. */
  { readonly status: 'free'; readonly state: ClaimedState; readonly takenOver?: TakenOver } | Refusal

const CRASHED = 'the process ended while only this handler was running'
const OUT_OF_TIME =
  "the function's time ran out while only this handler was running; give it `timeoutSeconds`, or raise the timeout"
const UNKNOWN_FAILURE = 'no reason stored'

/** If a row was changed more than this far in the future, a wrong clock wrote its times. In ms. */
export const MAX_SKEW_MS = 600_000

/** Whether something was written at a time that is too far in the future. Times are in ms since 1970. */
export const isFromWrongClock = (writtenAt: number, now: number): boolean => writtenAt > now + MAX_SKEW_MS

/** How long an event waits after another process has changed its row, in ms. */
export const CONTENDED_MS = 1000

/**
 * Decides from a ledger row whether the handler may run. The decision is then written under the condition that the row
 * still has the same token and status. docs/internals/ledger.md draws the states.
 *
 * A later round starts a done or dead row again. An expired row counts as missing.
 */
export function decideClaim(row: LedgerRow | undefined, request: ClaimRequest, now: number): ClaimDecision {
  if (request.holds && row?.position !== request.parked?.position)
    return { status: 'deferred', until: now + CONTENDED_MS }
  const decision = decideByStatus(row, request, now)
  if (decision.status !== 'done' || row?.letter === undefined) return decision
  return { ...decision, letter: { id: row.id, name: row.name } }
}

/** If the row belongs to an event of another source with the same id, returns the id that this event gets instead. */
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
  // A message of an older round is a second copy of the same work. It never sets the row back to the older round.
  const state = { attempts: row.attempts, round: Math.max(row.round, round), runs }
  if (turnOf(row) !== undefined) {
    // Nothing runs while a row waits for its turn, even if it is that of a suspect.
    const isSuspect = row.status === 'running' && !request.early
    // A request that gives the event up has no rate limit.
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
      // Only this handler can have caused the crash. This counts as a failed attempt at the end of the lease, and the
      // usual wait follows.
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

/** The turn of a row, if it is in the line of the request's rate limit, and no wrong clock has given it. */
export function turnUnder(row: LedgerRow | undefined, { rate }: ClaimRequest, now: number): Turn | undefined {
  if (row === undefined || isFromWrongClock(row.changed, now)) return undefined
  const turn = turnOf(row)
  const isSame = turn?.name === rate?.name && turn?.runs === rate?.runs && turn?.perSeconds === rate?.perSeconds
  return isSame ? turn : undefined
}

function exhausted({ id, name, token, status, attempts, round, failure = UNKNOWN_FAILURE }: LedgerRow): Refusal {
  return { status: 'exhausted', exhausted: { id, name, token, status, attempts, round, failure } }
}
