import { SLEEP_CANCELED } from '../base/clock.ts'
import { withinTime } from '../base/within-time.ts'
import { retryLater } from '../handler/define/retry-later.ts'
import { reportUnavailable } from '../handler/result/ledger-writes.ts'
import { LEASE_MARGIN_MS } from '../handler/task/invocation.ts'
import { type Attempt, type AttemptDependencies, rateOf } from '../handler/task/task.ts'
import { NO_SIGNAL_HINT, StillRunning } from '../handler/timeout/time-limit.ts'

/*
 * How long does a worker wait for a handler? No function timeout stops one that hangs, and JavaScript cannot end it.
 *
 *   1. The event has no group.          For one lease. The attempt then fails.
 *   2. The worker is shutting down.     Until the first lease ends. The event is retried a lease later, when this process
 *                                       has normally exited.
 *   3. Otherwise.                       For ten leases, during which it renews the claim. The event then becomes a dead
 *                                       letter, because a retry, and the group's next event, would run beside the handler.
 */

const MOST_LEASES = 10
const RENEWALS_PER_LEASE = 3

const OVERDUE = 'the handler still runs after leaseSeconds, and its group waits; use ctx.signal, or raise leaseSeconds'
const LEFT_RUNNING = 'the worker has stopped while the handler was still running after leaseSeconds'
const NEVER_ENDED = `the handler still runs after ${MOST_LEASES} times leaseSeconds. Restart its worker before you redrive the event`

type Worker = AttemptDependencies & { readonly leaseMs: number; readonly stop: AbortSignal }

/** Waits for the handler of an event without a group. Rejects with a `TimeoutError` after one lease. */
export function waitOneLease({ clock, leaseMs }: Worker, attempt: Attempt, running: Promise<void>): Promise<void> {
  // Time spent waiting for the rate limit counts against the lease.
  const ms = rateOf(attempt.job) === undefined ? leaseMs : leaseEndOf(attempt) - clock.now()
  return withinTime(clock, ms, running, () => {
    const late = `the handler has not ended after ${leaseMs / 1000} s`
    attempt.logger.error(`${late} and may still be running; use ctx.signal, or raise leaseSeconds`, {
      hint: NO_SIGNAL_HINT,
    })
    throw Object.assign(new Error(`${late} (leaseSeconds)`), { name: 'TimeoutError' })
  })
}

/** Waits for the handler of an event in a group, and keeps its claim. Calls `onOverdue` when the first lease ends. */
export async function waitAndRenew(
  worker: Worker,
  attempt: Attempt,
  running: Promise<void>,
  onOverdue: () => void,
): Promise<void> {
  const { clock, leaseMs, stop } = worker
  const waiting = new AbortController()
  renewClaim(worker, attempt, waiting.signal).catch(() => {})

  const outlast = async (): Promise<never> => {
    onOverdue()
    attempt.logger.error(OVERDUE, { hint: NO_SIGNAL_HINT })

    const signal = AbortSignal.any([stop, waiting.signal])
    for (let lease = 1; lease < MOST_LEASES && !signal.aborted; lease += 1)
      await clock.sleep(leaseMs, signal).catch(() => {})
    throw stop.aborted ? retryLater({ seconds: leaseMs / 1000, reason: LEFT_RUNNING }) : new StillRunning(NEVER_ENDED)
  }

  try {
    await withinTime(clock, Math.max(0, leaseEndOf(attempt) - clock.now()), running, outlast)
  } finally {
    waiting.abort(SLEEP_CANCELED)
  }
}

/** Extends the claim every third of a lease. Rejects when `signal` aborts. */
async function renewClaim(worker: Worker, attempt: Attempt, signal: AbortSignal): Promise<never> {
  const { clock, ledger, leaseMs } = worker
  const { claim } = attempt
  const everyMs = leaseMs / RENEWALS_PER_LEASE
  const renew = async (): Promise<void> => {
    const written = await ledger.renew(claim, clock.now() + leaseMs + LEASE_MARGIN_MS)
    if (written.status === 'unavailable') reportUnavailable(worker, written, { eventId: claim.id, handler: claim.name })
  }

  // Slow requests before the handler's start have used a part of the lease.
  await clock.sleep(Math.max(0, claim.lease - leaseMs + everyMs - clock.now()), signal)
  for (;;) {
    // A request that hangs must not hold up the next one.
    renew().catch(() => {})
    await clock.sleep(everyMs, signal)
  }
}

/** When `leaseSeconds` have passed since the attempt began, in epoch milliseconds. */
function leaseEndOf({ time }: Attempt): number {
  return time.lease - LEASE_MARGIN_MS
}
