import { cursorOf } from '../ledger/state.ts'
import { checkWhenResult } from './check-result.ts'
import { failure } from './decide-result.ts'
import type { AttemptResult } from './end-attempt.ts'
import type { HandlerJob } from './jobs.ts'
import type { Attempt, AttemptDependencies } from './task.ts'

/**
 * Evaluates the handler's `when` filter. Returns undefined if the handler should run, and otherwise the attempt's
 * result. The filter is skipped once a page of work is committed, because `false` would mark a half-finished event as
 * handled.
 */
export async function evaluateWhen(
  dependencies: AttemptDependencies,
  { claim }: Attempt,
  { when }: HandlerJob,
): Promise<AttemptResult | undefined> {
  if (cursorOf(claim.row) !== undefined) return undefined
  try {
    return checkWhenResult(await when?.()) ? undefined : { status: 'declined' }
  } catch (error) {
    return failure(dependencies, error)
  }
}
