import { permanentError } from '../base/errors.ts'
import { beginAttempt } from './begin-attempt.ts'
import { callHandler } from './call-handler.ts'
import { decideResult, failure } from './decide-result.ts'
import { endAttempt } from './end-attempt.ts'
import { giveBack } from './ledger-writes.ts'
import { keyedRate, startWithinLimit } from './rate-limit.ts'
import type { Attempt, AttemptDependencies, Task, TaskOutcome } from './task.ts'

/**
 * One attempt, from its claim to its stored result. Consumer, worker and `processOnce` call this. A claimer calls the two
 * ends itself, because its user's loop stands between them.
 */
export async function runAttempt(dependencies: AttemptDependencies, task: Task): Promise<TaskOutcome> {
  const attempt = await beginAttempt(dependencies, task)
  if (attempt.status !== 'begun') return attempt
  const { job } = attempt
  if (job.kind !== 'run') return giveUp(dependencies, attempt)
  const start = async (): Promise<TaskOutcome> => {
    // That can change during the claim, and while the handler waits for its slot.
    if (attempt.time.isStopped?.() || dependencies.ledger.pauses?.until(job.name))
      return stepBack(dependencies, attempt)
    const end = await callHandler(dependencies, attempt, job)
    return endAttempt(dependencies, attempt, decideResult(dependencies, attempt, end))
  }
  const { limits } = dependencies.ledger
  if (job.rate === undefined || limits === undefined) return start()
  const rate = await keyedRate(job, job.rate).catch((error) => failure(dependencies, error))
  if ('status' in rate) return endAttempt(dependencies, attempt, rate)
  return startWithinLimit({ ...dependencies, limits }, attempt, rate, start)
}

/** Ends an attempt that has no handler to run. Its event becomes a dead letter. */
export function giveUp(dependencies: AttemptDependencies, attempt: Attempt): Promise<TaskOutcome> {
  const { reason = 'it has no handler' } = attempt.job
  return endAttempt(dependencies, attempt, failure(dependencies, permanentError(reason)))
}

async function stepBack(dependencies: AttemptDependencies, attempt: Attempt): Promise<TaskOutcome> {
  await giveBack(
    dependencies,
    attempt,
    attempt.claim,
    'its handler was paused, or its process stopped, before it could start',
  )
  return { status: 'retry', due: dependencies.clock.now(), because: 'stored' }
}
