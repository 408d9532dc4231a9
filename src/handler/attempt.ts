import { permanentError } from '../base/errors.ts'
import { beginAttempt } from './begin-attempt.ts'
import { callHandler } from './call-handler.ts'
import { type Slot, waitForSlot } from './rate-limit.ts'
import { decideResult, failedResult } from './result/decide-result.ts'
import { endAttempt } from './result/end-attempt.ts'
import { releaseAtDeadline, releaseUnusedClaim } from './result/ledger-writes.ts'
import type { Attempt, AttemptDependencies, Task, TaskOutcome } from './task/task.ts'
import { isTooLateToStart } from './timeout/request-limit.ts'
import { evaluateWhen } from './when.ts'

/**
 * Runs one attempt: claims the event, calls the handler and stores the result. Consumers, workers and `processOnce` use
 * this. `createClaimer` calls `beginAttempt` and `endAttempt` directly, because the user's own code runs in between.
 */
export async function runAttempt(dependencies: AttemptDependencies, task: Task): Promise<TaskOutcome> {
  const attempt = await beginAttempt(dependencies, task)
  if (attempt.status !== 'begun') return attempt
  const { job } = attempt
  if (job.kind !== 'run') return giveUp(dependencies, attempt)

  // `answer` is undefined if the handler should run. Any value ends the attempt: `when` has declined, or has thrown.
  const answer = job.when && (await evaluateWhen(dependencies, attempt, job))
  if (answer !== undefined) return endAttempt(dependencies, attempt, answer)

  const slot = await waitForSlot(dependencies, attempt, job)
  if (slot.status !== 'free') return slot

  // Do not await anything between `mayStart` and `callHandler`. The handler could be paused, or miss its start time
  // under the rate limit, during that wait.
  if (isTooLateToStart(dependencies.clock, attempt)) return releaseAtDeadline(dependencies, attempt, attempt.claim)
  if (!mayStart(dependencies, attempt, slot)) return releaseBeforeStart(dependencies, attempt)
  const end = await callHandler(dependencies, attempt, job)
  return endAttempt(dependencies, attempt, decideResult(dependencies, attempt, end))
}

/**
 * Ends an attempt without calling a handler, for example because the event has none. The event becomes a dead letter.
 */
export function giveUp(dependencies: AttemptDependencies, attempt: Attempt): Promise<TaskOutcome> {
  const { reason = 'it has no handler', isRefusedReplay } = attempt.job
  const result = failedResult(dependencies, permanentError(reason))
  return endAttempt(dependencies, attempt, isRefusedReplay ? { ...result, isRefusedReplay } : result)
}

/**
 * Whether the handler may still start. While it waited for the claim or the rate limit, the process may have begun to
 * shut down, or the handler may have been paused. A blocked event loop can also make it miss `startBy`, the latest
 * start that the rate limit allows.
 */
function mayStart({ ledger, clock }: AttemptDependencies, { job, time }: Attempt, { startBy }: Slot): boolean {
  return !time.isStopped?.() && ledger.pauses.until(job.name) === 0 && clock.now() <= startBy
}

async function releaseBeforeStart(dependencies: AttemptDependencies, attempt: Attempt): Promise<TaskOutcome> {
  const reason = 'its handler was paused, or its process was busy or stopped, before it could start'
  await releaseUnusedClaim(dependencies, attempt, attempt.claim, reason)
  const because = dependencies.ledger.pauses.until(attempt.job.name) > 0 ? 'pause' : 'stored'
  return { status: 'retry', due: dependencies.clock.now(), because }
}
