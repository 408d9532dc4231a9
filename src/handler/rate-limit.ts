import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import { invalidSetting, omitUndefined } from '../base/options.ts'
import { type KeyedRate, toleranceOf } from '../ledger/dynamo-limits.ts'
import type { Rate, Turn } from '../ledger/ledger-row.ts'
import { extendSeries } from '../ledger/series.ts'
import { unavailable } from '../ledger/unavailable.ts'
import { failure } from './decide-result.ts'
import { endAttempt } from './end-attempt.ts'
import type { HandlerJob } from './jobs.ts'
import { notWritten, releaseUnchecked, retryUntilDeadline } from './ledger-writes.ts'
import { dueWithJitter } from './retry-later.ts'
import type { Attempt, AttemptDependencies, Retry, Task, TaskOutcome } from './task.ts'
import { endOutage } from './waits.ts'

/** The limit of a job, for its event. Rejects with what the user's `key` throws. */
async function keyedRate({ rateKey }: HandlerJob, rate: Rate): Promise<KeyedRate> {
  const key = (await rateKey?.()) ?? ''
  // All objects would have the same text.
  if (typeof key === 'object' || typeof key === 'function')
    throw invalidSetting('rateLimit.key', 'must return text or a number')
  return { ...rate, key: String(key) }
}

/** The handler may start until `startBy`, in ms since 1970. */
export type Slot = { readonly status: 'free'; readonly startBy: number }

const UNLIMITED: Slot = { status: 'free', startBy: Number.POSITIVE_INFINITY }

/** Waits until the rate limit lets the handler start. If no slot is near, or `key` throws, it ends the attempt instead. */
export async function waitForSlot(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  job: HandlerJob,
): Promise<Slot | TaskOutcome> {
  if (job.rate === undefined) return UNLIMITED
  const rate = await keyedRate(job, job.rate).catch((error) => failure(dependencies, error))
  if ('status' in rate) return endAttempt(dependencies, attempt, rate)
  try {
    return await takeSlot(dependencies, attempt, rate)
  } catch (error) {
    return releaseUnchecked(dependencies, attempt, attempt.claim, unavailable(error))
  }
}

/** How many slots an attempt may miss before its event goes back into the line. */
const MAX_SLOTS = 3

/** Rejects if the ledger does not answer. */
async function takeSlot(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  rate: KeyedRate,
): Promise<Slot | TaskOutcome> {
  const { ledger, clock } = dependencies
  const { claim, time } = attempt
  const { sleepMs = 0 } = time
  // However slow the ledger is, the handler keeps half of the time that is left.
  const latest = clock.now() + Math.max(sleepMs, (time.deadline - clock.now()) / 2)
  // Every event takes a turn, so that a new one does not pass those that wait.
  const turn = claim.turn?.at ?? (await ledger.limits.takeTurn(rate))
  if (turn > clock.now() + (claim.turn === undefined ? sleepMs / 2 : sleepMs))
    return awaitTurn(dependencies, attempt, rate, { ...claim.turn, at: turn })
  for (let slots = 0, slept = 0; slots < MAX_SLOTS && slept <= sleepMs && clock.now() <= latest; slots++) {
    const slot = await ledger.limits.takeSlot(rate, clock.now() + sleepMs - slept)
    if (slot === undefined) warnOfFasterLimit(dependencies, attempt, rate)
    if (slot === undefined || slot > latest) break
    const answeredAt = clock.now()
    if (answeredAt < slot) attempt.onTimeUsed?.()
    // A timer can fire early.
    while (clock.now() < slot) await clock.sleep(Math.ceil(slot - clock.now()))
    // With a long period, the tolerance outlasts the lease.
    const startBy = Math.min(slot + toleranceOf(rate), time.deadline)
    if (clock.now() <= startBy) return { status: 'free', startBy }
    slept += clock.now() - answeredAt
  }
  // An event that keeps losing its turn must not use up the receives that SQS allows.
  const least = Math.max(1, yieldSeconds(attempt.arrival.receiveCount ?? 1)) * 1000
  const missed = ledger.limits.fasterTaker(rate) && extendSeries(claim.turn?.missed, clock.now())
  const next = { at: await ledger.limits.takeTurn(rate), ...omitUndefined({ missed }) }
  return awaitTurn(dependencies, attempt, rate, next, least)
}

/** A slot comes a whole step after the last one. So while a faster handler keeps taking them, a slower one gets none. */
function warnOfFasterLimit({ ledger }: AttemptDependencies, { logger }: Attempt, rate: KeyedRate): void {
  const faster = ledger.limits.fasterTaker(rate)
  if (faster === undefined) return
  const [limit, otherLimit] = [rate, faster].map(({ runs, perSeconds }) => `${runs} in ${perSeconds} s`)
  logger.warn(
    'the handler gets no slot, because another one has a higher rateLimit of the same name; give both the same runs and perSeconds',
    { rateLimit: rate.name, limit, otherLimit },
  )
}

/** The event comes back a little before its turn, because a queue counts in whole seconds. `leastMs`: its shortest wait. */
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
  if (written.status !== 'written') return notWritten(dependencies, attempt, claim, written)
  endOutage(dependencies)
  telemetry.count('deferred')
  return scheduleRecheck(dependencies, attempt, due)
}

/** From this receive on, the usual wait is five minutes. */
const SLOW_RECEIVE = 7

/** An event looks again every five or six minutes until it is due, because the limit may have changed. */
export function scheduleRecheck({ clock }: AttemptDependencies, { arrival }: Task, due: number): Retry {
  const next = dueWithJitter(waitSeconds(Math.max(SLOW_RECEIVE, arrival.receiveCount ?? 1)), clock)
  return { status: 'retry', due: Math.min(due, next), because: 'turn' }
}

/** Whether an event waits in a line that no longer moves, as after a purge. False if that is not known. */
export async function isTurnLost({ ledger }: AttemptDependencies, { job }: Task, givenAt: number): Promise<boolean> {
  try {
    const rate = job.kind === 'run' && job.rate !== undefined ? await keyedRate(job, job.rate) : undefined
    return rate !== undefined && (await ledger.limits.isTurnLost(rate, givenAt))
  } catch {
    return false
  }
}
