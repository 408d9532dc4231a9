import { cursorOf } from '../ledger/state.ts'
import { checkWhenResult } from './check-result.ts'
import { failure } from './decide-result.ts'
import type { AttemptResult } from './end-attempt.ts'
import type { HandlerJob } from './jobs.ts'
import type { Attempt, AttemptDependencies } from './task.ts'

/**
 * Asks the option `when`. Returns how the attempt ends, or undefined if the handler may run. Once pages have begun, it is
 * not asked: work that is half done would count as handled.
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
