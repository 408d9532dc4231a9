import { cursorOf } from '../ledger/format/state.ts'
import { checkWhenResult } from './define/check-result.ts'
import { failedResult } from './result/decide-result.ts'
import type { AttemptResult } from './result/end-attempt.ts'
import type { HandlerJob } from './task/jobs.ts'
import type { Attempt, AttemptDependencies } from './task/task.ts'

/**
 * Evaluates the handler's `when` filter. Returns undefined if the handler should run, `declined` if the filter returns
 * false, and a failure if it throws.
 *
 * If the handler has already committed a `next` cursor, the filter is not called. A `false` at that point would mark a
 * half-finished event as handled.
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
    return failedResult(dependencies, error)
  }
}
