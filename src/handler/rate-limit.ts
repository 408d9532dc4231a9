import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import { omitUndefined } from '../base/members.ts'
import { invalidSetting } from '../base/options.ts'
import type { Rate, Turn } from '../ledger/format/ledger-row.ts'
import { extendSeries } from '../ledger/format/series.ts'
import { type KeyedRate, toleranceOf } from '../ledger/rate-limits/dynamo-limits.ts'
import { unavailable } from '../ledger/store/unavailable.ts'
import { dueWithJitter } from './define/retry-later.ts'
import { failedResult } from './result/decide-result.ts'
import { endAttempt } from './result/end-attempt.ts'
import { outcomeOfFailedWrite, releaseAfterFailedRead, retryUntilDeadline } from './result/ledger-writes.ts'
import { endOutage } from './result/waits.ts'
import type { HandlerJob } from './task/jobs.ts'
import type { Attempt, AttemptDependencies, Retry, Task, TaskOutcome } from './task/task.ts'
import { limitBeforeStart, waitUntil } from './timeout/request-limit.ts'

/** Adds the event's rate-limit key to `rate`. Rejects if the user's `key` function throws. */
async function keyedRate({ rateKey }: HandlerJob, rate: Rate): Promise<KeyedRate> {
  const key = (await rateKey?.()) ?? ''
  // Reject objects, because they would all stringify to the same key.
  if (typeof key === 'object' || typeof key === 'function')
    throw invalidSetting('rateLimit.key', 'must return text or a number')
  return { ...rate, key: String(key) }
}

/** Permission from the rate limiter to call the handler. It is valid until `startBy`, in epoch milliseconds. */
export type Slot = { readonly status: 'free'; readonly startBy: number }

const UNLIMITED: Slot = { status: 'free', startBy: Number.POSITIVE_INFINITY }

/**
 * Waits until the rate limit allows the handler to start. If the wait would be long, postpones the event instead. If
 * the user's `key` function throws, fails the attempt.
 */
export async function waitForSlot(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  job: HandlerJob,
): Promise<Slot | TaskOutcome> {
  if (job.rate === undefined) return UNLIMITED

  const rate = await keyedRate(job, job.rate).catch((error) => failedResult(dependencies, error))
  if ('status' in rate) return endAttempt(dependencies, attempt, rate)

  try {
    return await takeSlot(dependencies, attempt, rate)
  } catch (error) {
    return releaseAfterFailedRead(dependencies, attempt, attempt.claim, unavailable(error))
  }
}

/**
 * How many times in a row a process reserves a start time (slot) for one event under a rate limit. A busy process can
 * wake up too late for its reserved time, and then needs a new one. After this many misses, the event moves to the end
 * of the backlog.
 */
const MAX_SLOTS = 3
/** A turn that is further away than this, in ms, shows that the rate limit holds up the worker. */
const CROWDED_MS = 100
/**
 * The longest that a new event sleeps for its turn while other events wait to run, in ms. Otherwise one key's backlog
 * could fill a worker with sleeping events. Postponing an event and visiting it again take about this long too.
 */
const BRIEF_SLEEP_MS = 300

/**
 * Reserves a start time (slot) under the rate limit and sleeps until then, or postpones the event if none is available
 * soon. Rejects if the ledger is unavailable, or has not answered by the deadline.
 */
async function takeSlot(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  rate: KeyedRate,
): Promise<Slot | TaskOutcome> {
  const { ledger, clock } = dependencies
  const { claim, time } = attempt
  const { sleepMs = 0 } = time
  const inTime = <Answer>(request: Promise<Answer>): Promise<Answer> =>
    waitUntil(clock, attempt, limitBeforeStart(attempt), request)
  // The latest start time to accept. It leaves the handler half of the invocation's remaining time, even if ledger
  // requests are slow. It is never after the deadline.
  const latest = Math.min(time.deadline, clock.now() + Math.max(sleepMs, (time.deadline - clock.now()) / 2))

  // Every event first reserves a delivery time (`turn`) behind all events that already wait under this rate limit. New
  // events therefore cannot overtake a backlog.
  const turn = claim.turn?.at ?? (await inTime(ledger.limits.takeTurn(rate)))
  const isCrowded = turn > clock.now() + CROWDED_MS && time.isWanted?.()
  if (isCrowded) time.onTurn?.(turn)
  const newcomerMs = isCrowded ? Math.min(BRIEF_SLEEP_MS, sleepMs / 2) : sleepMs / 2
  if (turn > clock.now() + (claim.turn === undefined ? newcomerMs : sleepMs))
    return awaitTurn(dependencies, attempt, rate, { ...claim.turn, at: turn })

  for (let slots = 0, slept = 0; slots < MAX_SLOTS && slept <= sleepMs && clock.now() <= latest; slots++) {
    const slot = await inTime(ledger.limits.takeSlot(rate, clock.now() + sleepMs - slept))
    if (slot === undefined) warnOfFasterLimit(dependencies, attempt, rate)
    if (slot === undefined || slot > latest) break

    const answeredAt = clock.now()
    if (answeredAt < slot) attempt.onTimeUsed?.()
    // Sleep in a loop, because a timer can fire early.
    while (clock.now() < slot) await clock.sleep(Math.ceil(slot - clock.now()))

    // A handler may start slightly after its reserved time, by up to 3 % of the rate limit's period. With a long
    // period, that could be after the event's lease has expired, so cap it at the deadline.
    const startBy = Math.min(slot + toleranceOf(rate), time.deadline)
    if (clock.now() <= startBy) return { status: 'free', startBy }
    slept += clock.now() - answeredAt
  }

  // No start time was available, so the event moves to the end of the backlog. Its minimum delay grows with the receive
  // count, so that repeated moves do not push the message to the queue's `maxReceiveCount`.
  const least = Math.max(1, yieldSeconds(attempt.arrival.receiveCount ?? 1)) * 1000
  const missed = ledger.limits.fasterTaker(rate) && extendSeries(claim.turn?.missed, clock.now())
  const next = { at: await inTime(ledger.limits.takeTurn(rate)), ...omitUndefined({ missed }) }
  return awaitTurn(dependencies, attempt, rate, next, least)
}

/**
 * Warns if this handler is starved by another handler that uses the same rate limit name with a higher rate. For
 * example, this handler needs a gap of 1 s since the last call. The other handler starts a call every 100 ms, so that
 * gap never comes.
 */
function warnOfFasterLimit({ ledger }: AttemptDependencies, { logger }: Attempt, rate: KeyedRate): void {
  const faster = ledger.limits.fasterTaker(rate)
  if (faster === undefined) return

  const [limit, otherLimit] = [rate, faster].map(({ runs, perSeconds }) => `${runs} in ${perSeconds} s`)
  logger.warn(
    'the handler gets no slot, because another one has a higher rateLimit of the same name; give both the same runs and perSeconds',
    { rateLimit: rate.name, limit, otherLimit },
  )
}

/**
 * Postpones a rate-limited event until the time that it has reserved, `turn.at`. The delay is at least `leastMs`. SQS
 * visibility timeouts are whole seconds, so the message returns slightly early, and the consumer sleeps for the rest.
 */
async function awaitTurn(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  { key: _, ...rate }: KeyedRate,
  turn: Pick<Turn, 'at' | 'missed'>,
  leastMs = 0,
): Promise<TaskOutcome> {
  const { ledger, clock, telemetry } = dependencies
  const { claim, time } = attempt
  const at = Math.ceil(turn.at)
  const stored = { ...rate, at, ...omitUndefined({ missed: turn.missed }) }
  const due = Math.ceil(Math.max(clock.now() + leastMs, at - (time.sleepMs ?? 0) / 2))

  const written = await retryUntilDeadline(dependencies, time.deadline, () =>
    ledger.limits.awaitTurn(claim, stored, due),
  )
  if (written.status !== 'written') return outcomeOfFailedWrite(dependencies, attempt, claim, written)

  endOutage(dependencies)
  telemetry.count('deferred')
  return scheduleRecheck(dependencies, attempt, due)
}

/** The receive count at which the standard backoff reaches five minutes. */
const SLOW_RECEIVE = 7

/**
 * Schedules the redelivery of a rate-limited event. During a long wait, it is redelivered every five or six minutes, in
 * case the limit has changed.
 */
export function scheduleRecheck({ clock }: AttemptDependencies, { arrival }: Task, due: number): Retry {
  const next = dueWithJitter(waitSeconds(Math.max(SLOW_RECEIVE, arrival.receiveCount ?? 1)), clock)
  return { status: 'retry', due: Math.min(due, next), because: 'turn' }
}

/**
 * Whether a rate-limited event is waiting behind events that no longer exist, for example after a queue purge. We
 * assume so if no handler has been called under this rate limit for a while. Returns false if the check fails.
 */
export async function isTurnLost({ ledger }: AttemptDependencies, { job }: Task, givenAt: number): Promise<boolean> {
  try {
    const rate = job.kind === 'run' && job.rate !== undefined ? await keyedRate(job, job.rate) : undefined
    return rate !== undefined && (await ledger.limits.isTurnLost(rate, givenAt))
  } catch {
    return false
  }
}
