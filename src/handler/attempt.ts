import { permanentError } from '../base/errors.ts'
import { causeOf } from '../event/cause.ts'
import { sha256 } from '../event/event.ts'
import { beginAttempt } from './begin-attempt.ts'
import { createCommitContext } from './commit-context.ts'
import { decideResult, failure, type HandlerEnd } from './decide-result.ts'
import { endAttempt } from './end-attempt.ts'
import type { HandlerJob } from './jobs.ts'
import type { Attempt, AttemptDependencies, Task, TaskOutcome } from './task.ts'

/**
 * One attempt, from its claim to its stored result. Consumer, worker and `processOnce` call this. A claimer calls the two
 * ends itself, because its user's loop stands between them.
 *
 * It always waits until the handler has ended. A handler cannot be stopped, and the next one must not run beside it.
 */
export async function runAttempt(dependencies: AttemptDependencies, task: Task): Promise<TaskOutcome> {
  const attempt = await beginAttempt(dependencies, task)
  if (attempt.status !== 'begun') return attempt
  const { job } = attempt
  if (job.kind !== 'run') return giveUp(dependencies, attempt)
  const end = await callHandler(dependencies, attempt, job)
  return endAttempt(dependencies, attempt, decideResult(dependencies, attempt, end))
}

/** Ends an attempt that has no handler to run. Its event becomes a dead letter. */
export function giveUp(dependencies: AttemptDependencies, attempt: Attempt): Promise<TaskOutcome> {
  const { reason = 'it has no handler' } = attempt.job
  return endAttempt(dependencies, attempt, failure(dependencies, permanentError(reason)))
}

async function callHandler(dependencies: AttemptDependencies, attempt: Attempt, job: HandlerJob): Promise<HandlerEnd> {
  const { clock } = dependencies
  const { claim, logger, knownAs, arrival, time } = attempt
  const { commit, end } = createCommitContext(dependencies, attempt)
  // The key does not contain the round. So after a replay, other services recognize what they have already done.
  const idempotencyKey = sha256(`${knownAs} ${job.name}`)
  const { redriven } = arrival
  const begun = clock.now()
  let thrown: HandlerEnd['thrown']
  try {
    checkDepth(attempt, job)
    await job.run({ attempt: claim.attempts + 1, signal: time.signal, redriven, idempotencyKey, commit, logger })
  } catch (error) {
    thrown = { error }
  }
  if (clock.now() > begun) attempt.onTimeUsed?.()
  return { commit: await end(), thrown }
}

/** A deeper chain is probably a loop. Lambda does not detect loops that go through DynamoDB. */
const USUAL_DEPTH = 100

/** Throws if the event is too deep in its chain to run. A redrive lets it pass. */
function checkDepth({ arrival: { event, redriven }, logger }: Attempt, { maxDepth }: HandlerJob): void {
  const depth = event === undefined ? 0 : causeOf(event).depth
  if (depth <= (maxDepth ?? USUAL_DEPTH)) return
  logger.error('the chain of events is very deep; check whether handlers cause each other in a loop', { depth })
  if (maxDepth !== undefined && !redriven)
    throw permanentError(`the chain of events is deeper than maxDepth (${maxDepth})`)
}
