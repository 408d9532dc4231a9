import { permanentError } from '../base/errors.ts'
import { causeOf } from '../event/cause.ts'
import { sha256 } from '../event/event.ts'
import { cursorOf } from '../ledger/state.ts'
import { createCommitContext } from './commit-context.ts'
import { trackConcurrentHandlers } from './concurrent-handlers.ts'
import { parseCursor } from './cursor.ts'
import type { HandlerEnd } from './decide-result.ts'
import type { HandlerJob } from './jobs.ts'
import type { Attempt, AttemptDependencies } from './task.ts'
import { startTimeLimit } from './time-limit.ts'

const IGNORES = 'the handler still runs two seconds after its timeoutSeconds; pass ctx.signal to its calls'
const OUT_OF_TIME =
  "the function's time is running out, and the handler still runs; give it `timeoutSeconds`, or raise the timeout of the function"

/**
 * Calls a handler, and waits for the handler and its commit to finish. It keeps waiting even if the handler ignores its
 * timeout, because a handler cannot be killed and the next one must not overlap with it. If the task has `onIgnored`,
 * it calls that callback instead of waiting.
 */
export async function callHandler(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  job: HandlerJob,
): Promise<HandlerEnd> {
  const { clock, ledger, lambdaContext } = dependencies
  const { claim, logger, knownAs, arrival, time } = attempt
  const limit = job.timeoutSeconds === undefined ? undefined : startTimeLimit(clock, job.timeoutSeconds, time)
  const commits = createCommitContext(dependencies, attempt, limit)
  const cursor = cursorOf(claim.row)
  const run = async (): Promise<HandlerEnd['thrown']> => {
    try {
      checkDepth(attempt, job)
      await job.run({
        attempt: claim.attempts + 1,
        signal: (limit ?? time).signal,
        redriven: arrival.redriven,
        // The key stays the same across redrives and replays, so that downstream services can deduplicate the repeated
        // calls.
        idempotencyKey: sha256(`${knownAs} ${job.name}${cursor === undefined ? '' : ` ${cursor}`}`),
        commit: commits.commit,
        logger,
        ...(lambdaContext && { lambdaContext }),
        ...(cursor !== undefined && { cursor: parseCursor(cursor) }),
      })
      return undefined
    } catch (error) {
      return { error }
    }
  }
  let isOutOfTime = false
  const unwatch = time.onDeadline?.(() => {
    isOutOfTime = true
    logger.warn(OUT_OF_TIME, {})
    // Record the timeout only for a run in isolation. Only such a run counts as a crash, and so can become a dead
    // letter's failure reason.
    if (claim.status === 'alone') void ledger.noteOutOfTime(claim)
  })
  const begun = clock.now()
  const hadNeighbors = trackConcurrentHandlers(clock)
  const running = run()
  let thrown = await (limit === undefined ? running : Promise.race([running, limit.ignored(commits.running)]))
  if (thrown === 'ignored') {
    logger.error(IGNORES, {})
    attempt.onIgnored?.(running)
    thrown = attempt.onIgnored === undefined ? await running : undefined
  }
  const timeout = limit?.reached()
  const wasAlone = !hadNeighbors() || claim.status === 'alone'
  limit?.stop()
  unwatch?.()
  dependencies.report?.({ id: claim.id, handler: claim.name, ms: clock.now() - begun })
  if (clock.now() > begun) attempt.onTimeUsed?.()
  return {
    commit: await commits.end(),
    thrown,
    timeout,
    wasAlone,
    // A handler that blocks the event loop can return before the `onDeadline` timer fires, so check the timeout too.
    // `onDeadline` exists only for Lambda invocations.
    isOutOfTime: isOutOfTime || (unwatch !== undefined && timeout?.isCutShort === true),
    isPaging: cursor !== undefined || commits.hadNext(),
  }
}

/**
 * A chain of events causing other events is probably an infinite loop beyond this depth. Lambda's recursion detection
 * does not cover loops through DynamoDB.
 */
const USUAL_DEPTH = 100

/**
 * Throws a permanent error if the chain of events that caused this one is longer than `maxDepth`. Redriven events are
 * exempt.
 */
function checkDepth({ arrival: { event, redriven }, logger }: Attempt, { maxDepth }: HandlerJob): void {
  const depth = event === undefined ? 0 : causeOf(event).depth
  if (depth <= (maxDepth ?? USUAL_DEPTH)) return
  logger.error('the chain of events is very deep; check whether handlers cause each other in a loop', { depth })
  if (maxDepth !== undefined && !redriven)
    throw permanentError(`the chain of events is deeper than maxDepth (${maxDepth})`)
}
