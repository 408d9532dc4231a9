/*
 * The circuit breaker of one destination. It lasts as long as its process, because otherwise every stream batch would
 * have to wait for its requests to a failing destination.
 *
 *             3 requests in a row fail,                 the pause ends,
 *             or a timeout follows a failure            or all breakers are open
 *   closed ─────────────────────────────────▶ open ───────────────────────────▶ half-open
 *     ▲                                        │  ◀───────────────────────────     │
 *     │                                        │        a probe fails              │
 *     └────────────────────────────────────────┴───────────────────────────────────┘
 *                          the destination accepts or rejects a message
 *
 * Unless the breaker is closed, the sender makes one request at a time, which is called a probe. In the relay, the
 * pause is one second during a brief fault (`Fault`). Otherwise it is 30 seconds.
 *
 * A destination can fail for some events only, such as a type that a bus denies. So an open breaker stops only the
 * classes of events that have failed (`classOf`), and lets any other class probe. After a timeout, it stops all
 * classes, because each probe would delay a batch.
 */
import type { Clock } from '../base/clock.ts'
import { FAST_FAILURE_MS } from '../base/time-budget.ts'
import type { PublishOutcome } from './destinations.ts'
import { createFaultHistory, type Fault } from './fault-history.ts'

/**
 * The breaker opens after this many failed requests in a row. The failures must also involve this many different
 * messages, so that retrying one bad message cannot open it.
 */
const OPEN_AFTER = 3
const PAUSE_MS = 30_000
const BRIEF_PAUSE_MS = 1_000
/** Once this many classes of events have failed, an open breaker stops all others too. */
const MAX_FAILING_CLASSES = 100
/** The name of the error that `TimeBudget` throws after a timeout. */
export const TIMEOUT = 'TimeoutError'

type BreakerState = 'closed' | 'open' | 'half-open'

type FinishedRequest = {
  readonly ids: readonly string[]
  readonly classes?: readonly string[]
  readonly outcomes: readonly PublishOutcome[]
  /** When the request started, in epoch milliseconds. */
  readonly begun: number
}

export type Breaker = {
  readonly state: () => BreakerState
  /** True while the breaker is open. With `eventClass`, true only if it stops that class. */
  readonly stops: (eventClass?: string) => boolean
  /** Whether more requests in a row have failed fast than would open the breaker if their messages differed. */
  readonly keepsFailing: () => boolean
  readonly fault: () => Fault
  /** How long the latest failure pauses the destination if the breaker is open. */
  readonly pauseMs: () => number
  readonly note: (request: FinishedRequest) => void
  /** Makes an open breaker half-open. */
  readonly endPause: () => void
}

/** The requests that have failed since the destination's last answer. Times are in epoch milliseconds. */
type Streak = {
  requests: number
  readonly ids: Set<string>
  /** Undefined while the breaker is closed. */
  openUntil?: number
  /** Until when an open breaker stops each class. */
  readonly stoppedUntil: Map<string, number>
  allStoppedUntil: number
}

/** Only the relay `probesEarly`. The sweeper's rows have already waited for longer than a brief fault lasts. */
export function createBreaker({ now }: Pick<Clock, 'now'>, { probesEarly = false } = {}): Breaker {
  const history = createFaultHistory({ now })
  let answeredAt = 0
  let streak: Streak | undefined

  const state = (): BreakerState => {
    if (streak?.openUntil === undefined) return 'closed'
    return streak.openUntil > now() ? 'open' : 'half-open'
  }
  const pauseMs = (): number => (probesEarly && history.fault() === 'brief' ? BRIEF_PAUSE_MS : PAUSE_MS)

  const extendStreak = ({ ids, classes = [], begun }: FinishedRequest, timedOut: boolean): void => {
    // If another request has succeeded meanwhile, the destination is probably just throttling.
    if (!timedOut && answeredAt > begun) return

    streak ??= { requests: 0, ids: new Set(), stoppedUntil: new Map(), allStoppedUntil: 0 }
    streak.requests += 1
    for (const id of ids) if (streak.ids.size < OPEN_AFTER) streak.ids.add(id)
    stopClasses(streak, timedOut ? 'all' : classes, now(), pauseMs())

    // A single timeout may just be a dropped connection. But the breaker does not wait for a third failure, because
    // each timeout delays the whole batch.
    const hangs = timedOut && streak.requests > 1 && answeredAt < begun
    const isAtThreshold = streak.requests >= OPEN_AFTER && streak.ids.size >= OPEN_AFTER
    // After a probe, a long pause counts from its start, so that probes are 30 seconds apart even if they time out.
    const from = pauseMs() === PAUSE_MS ? begun : now()
    if (streak.openUntil !== undefined) streak.openUntil = Math.max(streak.openUntil, from + pauseMs())
    else if (hangs || isAtThreshold) streak.openUntil = now() + pauseMs()
  }

  return {
    state,
    pauseMs,
    keepsFailing: () => history.fault() === 'brief' && (streak?.requests ?? 0) > OPEN_AFTER,
    fault: history.fault,
    stops: (eventClass) => {
      if (streak === undefined || state() !== 'open') return false
      if (eventClass === undefined) return true
      return Math.max(streak.allStoppedUntil, streak.stoppedUntil.get(eventClass) ?? 0) > now()
    },
    note: (request) => {
      const { classes = [], outcomes, begun } = request
      const timedOut = outcomes.every((outcome) => 'reason' in outcome && outcome.reason === TIMEOUT)
      const failing = classes.filter((_, n) => outcomes[n]?.status === 'failed')
      if (failing.length < classes.length) history.answered(classes.filter((_, n) => outcomes[n]?.status !== 'failed'))
      if (failing.length > 0) history.failed(failing, timedOut || now() - begun > FAST_FAILURE_MS)

      if (outcomes.every(({ status }) => status === 'failed')) return extendStreak(request, timedOut)
      answeredAt = now()
      streak = undefined
    },
    endPause: () => {
      if (streak?.openUntil !== undefined) streak.openUntil = Math.min(streak.openUntil, now())
    },
  }
}

function stopClasses(streak: Streak, classes: readonly string[] | 'all', now: number, pauseMs: number): void {
  const { stoppedUntil } = streak
  for (const [eventClass, end] of stoppedUntil) if (end <= now) stoppedUntil.delete(eventClass)
  if (classes === 'all' || stoppedUntil.size >= MAX_FAILING_CLASSES)
    streak.allStoppedUntil = Math.max(streak.allStoppedUntil, now + pauseMs)
  else for (const eventClass of classes) stoppedUntil.set(eventClass, now + pauseMs)
}

/**
 * Makes the breakers half-open if all of them are open. Each invocation begins with this: a breaker keeps a failing
 * destination from delaying healthy ones, and no healthy one is left.
 */
export function probeIfAllOpen(breakers: readonly Breaker[]): void {
  if (breakers.every((breaker) => breaker.stops())) for (const breaker of breakers) breaker.endPause()
}
